"""A server stops when its address has left the host, and for no fault of DNS."""

import pytest
import trio

from broker_trio.runtime.addresses import moves
from broker_trio.runtime.notify import Notifier
from broker_trio.runtime.supervise import supervise

OLD, NEW = "192.0.2.1", "192.0.2.2"


class Host:
    def __init__(self) -> None:
        self.own = {OLD, "127.0.1.1"}
        self.dns = [OLD]

    async def list_ips(self, _name: str) -> list[str]:
        await trio.lowlevel.checkpoint()
        return self.dns


@pytest.fixture
def host(monkeypatch: pytest.MonkeyPatch) -> Host:
    made = Host()
    monkeypatch.setattr(moves, "list_ips", made.list_ips)
    monkeypatch.setattr(moves, "has_address", lambda ip: ip in made.own)
    return made


async def exit_code_after(host: Host, *changes: tuple[set[str], list[str]]) -> tuple[int, float]:
    """Make a change every 5 s. The server ends by itself after 100 s."""

    async def server(stopping: trio.Event, *, task_status: trio.TaskStatus[None]) -> None:
        task_status.started()
        for own, dns in changes:
            await trio.sleep(5)
            host.own, host.dns = own, dns
        with trio.move_on_at(100):
            await stopping.wait()

    code = await supervise("broker", server, grace_s=20, notifier=Notifier({}), listen="mq:1")
    return code, trio.current_time()


@pytest.mark.parametrize(
    ("own", "dns", "within_s"),
    [({NEW}, [NEW], 8), ({NEW}, [OLD], 16), ({NEW}, [], 16), ({OLD, NEW}, [NEW], 32)],
)
async def test_moved_server_exits_to_be_restarted(host, autojump_clock, own, dns, within_s) -> None:
    code, at = await exit_code_after(host, (own, dns))
    assert code == 1
    assert at <= within_s


@pytest.mark.parametrize("dns", [[], [NEW], ["127.0.1.1"], [NEW, OLD]])
async def test_wrong_dns_stops_no_server(host, autojump_clock, dns) -> None:
    assert await exit_code_after(host, (host.own, dns)) == (0, 100)


async def test_address_that_returns_stops_no_server(host, autojump_clock) -> None:
    assert await exit_code_after(host, *[(set(), [OLD]), ({OLD}, [OLD])] * 4) == (0, 100)


def test_kernel_tells_own_addresses_from_others() -> None:
    assert moves.has_address("127.0.0.1")
    assert not moves.has_address("198.51.100.77")
