"""`cluster forget-proxy` drops dead proxies at every nameserver, and never a running one."""

import pytest
import trio

from broker_trio.client.admin.cluster import Cluster
from broker_trio.model.access.account import CLUSTER_USER
from broker_trio.ops.actions.forget_proxies import forget_proxies
from broker_trio.ops.errors import Failure
from broker_trio.testing.options import read_cluster_secret
from broker_trio.wire.bodies.facts import PROXY_SILENT_S
from tests.unit.cli.commands import invoke
from tests.unit.cli.listed_proxies import DEAD, OTHER, open_with_dead_proxies

pytestmark = pytest.mark.medium


def test_every_nameserver_forgets_the_named_proxy_and_a_repetition_succeeds():
    with open_with_dead_proxies() as cluster:
        for forgotten in ([DEAD], []):
            found = cluster.json("cluster", "forget-proxy", DEAD, "unknown:8081")
            assert found == {"forgotten": forgotten}
            assert cluster.list_proxies() == [[OTHER], [OTHER]]


def test_status_advises_the_command_after_which_it_is_healthy():
    with open_with_dead_proxies() as cluster:
        concerns = cluster.json("status", code=1)["concerns"]
        for advice in (one["command"] for one in concerns if one["kind"] == "proxy"):
            words = advice.rpartition("broker-trio ")[2].replace("'", "").split()
            assert "forgotten" in cluster.run(*words).stdout
        assert cluster.json("status")["is_healthy"]


@pytest.mark.parametrize("nameserver", [0, 1])
def test_none_is_forgotten_while_any_nameserver_hears_one_of_them(nameserver):
    with open_with_dead_proxies() as cluster:
        cluster.send_heartbeat(OTHER, nameserver)
        refusal = cluster.run("cluster", "forget-proxy", DEAD, OTHER, code=3).stderr
        assert f"heartbeats still come from {OTHER}, so" in refusal
        assert cluster.list_proxies() == [[DEAD, OTHER], [DEAD, OTHER]]


@pytest.mark.parametrize("words", [[], [""], ["host:port"]])
def test_what_is_no_address_is_not_taken_for_an_unlisted_proxy(words):
    invoke("cluster", "forget-proxy", *words, code=2)


@pytest.mark.rocketmq(proxies=1, accounts=[{"name": "admin", "secret": "a" * 16, "type": "Super"}])
async def test_enforced_accounts_need_the_cluster_secret(autojump_clock, rocketmq):
    async def forget(**account):
        async with rocketmq.connect(**account) as mq:
            cluster = Cluster(mq.session.calls, mq.session.nameservers)
            return await forget_proxies(cluster, [rocketmq.proxy])

    await trio.sleep(PROXY_SILENT_S)
    await rocketmq.kill_proxy(0)
    await trio.sleep(PROXY_SILENT_S + 1)
    with pytest.raises(Failure) as refused:
        await forget(user="admin")
    assert "sudo" in refused.value.advice
    secret = read_cluster_secret("").decode()
    assert await forget(user=CLUSTER_USER, secret=secret) == [rocketmq.proxy]
