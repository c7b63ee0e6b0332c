"""Apache's dashboard 2.1.0 and exporter 0.0.2 at a cluster with accounts and TLS.

Neither is published as a jar. BROKER_TRIO_SOURCES names a folder with their checkouts,
`rocketmq-dashboard` and `rocketmq-exporter`; without it these tests are skipped.
"""

import json
import re
import time
import urllib.request
from contextlib import contextmanager
from pathlib import Path

import pytest

from broker_trio.client import blocking
from tests.interop import cache
from tests.interop.clusters import Program, listens
from tests.interop.secured.site import (
    CLUSTER,
    JAVA,
    SECRET,
    SOURCES,
    TLS,
    jars_of,
    running,
    secured_site,
)
from tests.interop.waiting import wait_for
from tests.ports import take_port

MAIN = {"dashboard": "App", "exporter": "RocketMQExporterApplication"}
COLLECTED = (
    "TopicOffset", "Producer", "ConsumerOffset", "BrokerStatsTopic", "BrokerStats",
    "BrokerRuntimeStats",
)  # fmt: skip

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not SOURCES, reason="BROKER_TRIO_SOURCES is not set"),
]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with secured_site(tmp_path_factory.mktemp("consoles")) as found:
        yield found


@contextmanager
def console(name, home, *properties, **config):
    """Compiles and runs the program, and yields its URL."""
    root, port = Path(SOURCES, f"rocketmq-{name}"), take_port()
    jars, sources = f"{jars_of(root / 'pom.xml')}/*", sorted(root.glob("src/main/**/*.java"))
    javac = ["javac", "-nowarn", "-parameters", "-encoding", "UTF-8", "-cp", jars, *sources, "-d"]
    classes = cache.built(name, sources, lambda to: cache.run([*map(str, javac), str(to)]))
    command = [
        *JAVA, f"-Duser.home={home}", "-Dserver.address=127.0.0.1", f"-Dserver.port={port}",
        *properties, *(f"-Drocketmq.config.{key}={value}" for key, value in config.items()),
        "-cp", f"{classes}:{root}/src/main/resources:{jars}",
        f"org.apache.rocketmq.{name}.{MAIN[name]}",
    ]  # fmt: skip
    with running(Program(command, f"127.0.0.1:{port}", home, {}, listens)):
        yield f"http://127.0.0.1:{port}"


@contextmanager
def dashboard(site, home, user):
    """Yields a function that sends one request as a browser does, and returns the answer."""
    browser = urllib.request.build_opener(urllib.request.HTTPCookieProcessor())
    with console(
        "dashboard", home, TLS, namesrvAddrs=site.nameserver, useTLS="true", isVIPChannel="false",
        accessKey=user, secretKey=SECRET, loginRequired="true", authMode="acl", dataPath=home,
        enableDashBoardCollect="false", proxyAddr="", proxyAddrs="", timeoutMillis=30_000,
    ) as url:  # fmt: skip

        def ask(method, path, **body):
            headers = {"Content-Type": "application/json"}
            data = json.dumps(body).encode() if body else None
            request = urllib.request.Request(url + path, data, headers, method=method)
            with browser.open(request, timeout=120) as answer:
                return json.load(answer)

        yield ask


def logs_in(ask, user, password):
    ask("POST", f"/login/login.do?username={user}&password={password}")
    return ask("GET", "/login/check.query")["data"]["logined"]


def test_the_dashboard_lists_creates_and_deletes_accounts(site, tmp_path):
    """With an account that sees secrets it checks its logins against ours."""
    with dashboard(site, tmp_path, "seeing") as ask:
        assert [logs_in(ask, "tool", password) for password in ("", SECRET)] == [False, True]
        ada = {"username": "ada", "password": SECRET, "userType": "Normal", "userStatus": "enable"}
        assert ask("POST", "/acl/createUser.do", clusterName=CLUSTER, userInfo=ada)["status"] == 0
        site.run("account", "show", "ada")
        assert "'ada'" in str(ask("GET", f"/acl/users.query?clusterName={CLUSTER}"))
        assert "Topic:Topic-*" in str(ask("GET", f"/acl/acls.query?clusterName={CLUSTER}"))
        ask("DELETE", f"/acl/deleteUser.do?clusterName={CLUSTER}&username=ada")
        site.run("account", "show", "ada", code=1)


def test_dashboard_without_secrets_accepts_no_login(site, tmp_path):
    """An empty or masked password in our answer would be the one to type."""
    with dashboard(site, tmp_path, "tool") as ask:
        assert not any(logs_in(ask, "admin", password) for password in ("", "***", "null"))
    assert 'getPassword()" is null' in (tmp_path / "out.log").read_text(), "it found the account"


@contextmanager
def exporter(nameserver, home, client_options, *properties, **config):
    """Yields a function that sends and consumes a message, and returns the exporter's families."""
    often = [f"-Dtask.collect{name}.cron=0/3 * * * * ?" for name in COLLECTED]
    with blocking.connect(nameserver, **client_options) as mq:
        mq.send("exported", "first")
        with (
            mq.subscribe("exported", group="exported", start="first") as messages,
            console("exporter", home, *often, *properties, namesrvAddr=nameserver, **config) as url,
        ):

            def families():
                mq.send("exported", "next")
                with messages.handling(next(iter(messages))):
                    time.sleep(1)
                with urllib.request.urlopen(f"{url}/metrics", timeout=60) as page:
                    return set(re.findall(r"^rocketmq_\w+", page.read().decode(), re.MULTILINE))

            yield families


def test_exporter_shows_the_same_metrics_as_on_an_open_cluster(site, rocketmq_threaded, tmp_path):
    """Its account is no administrator; it reads messages to tell their age."""
    with exporter(rocketmq_threaded.nameserver, tmp_path, {}) as families:
        wait_for(lambda: "rocketmq_group_get_latency_by_storetime" in families(), "a collection")
        expected = set().union(*(families() for _ in range(10)))
    assert len(expected) > 50
    site.run("account", "allow", "viewer", "*", "Sub")
    account = {"enableACL": "true", "accessKey": "viewer", "secretKey": SECRET}
    with exporter(site.nameserver, tmp_path, site.files.admin, TLS, **account) as families:
        wait_for(lambda: families() >= expected, "every family", 120)
    assert site.gaps(user="viewer") == []
