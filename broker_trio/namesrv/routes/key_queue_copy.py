"""Copies the drains and key queues from the other nameservers to one that started without them.

    26191 GET_KEY_QUEUES   responds with what key_queue_file.py saves, in the same JSON

Brokers do not register these, so a new nameserver would route producers to a drained broker, and
ordering keys to other queues. It asks all others once before it listens. Then it serves in any
case, and keeps asking until one has given a complete copy, or all have said that they have none.

Where the others differ, a drain at any of them counts.
"""

from typing import Any, Final, final

import msgspec
import structlog
import trio

from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.namesrv.routes.key_queue_file import KeyQueueFile
from broker_trio.namesrv.routes.key_queues import SavedKeyQueues
from broker_trio.namesrv.routes.requests import make_response
from broker_trio.namesrv.routes.table import RouteTable
from broker_trio.remoting.client import RemotingClient, Unreachable
from broker_trio.remoting.dispatch import Later, Request, Response, Route
from broker_trio.runtime.address_list import AddressList
from broker_trio.wire.access.rights import SERVERS
from broker_trio.wire.frames.command import Command

log = structlog.get_logger("namesrv")

ASK_S: Final = 3.0  # A silent nameserver delays the start by this long.
RETRY_S: Final = 1.0


@final
class KeyQueueCopy:
    """Gives this nameserver's drains and key queues to the `others`, and fetches theirs."""

    def __init__(self, file: KeyQueueFile, table: RouteTable, others: AddressList) -> None:
        self._file = file
        self._table = table
        self._others = others
        self._responded: set[str] = set()
        self._warned: set[str] = set()

    def routes(self) -> tuple[Route[Any], ...]:
        note = "ours: a new nameserver copies drains and key queues"
        return (Route(RequestCode.GET_KEY_QUEUES, None, self._give, SERVERS, "reads", note=note),)

    def _give(self, _request: Request, _header: object) -> Later:
        async def later() -> Response:
            return make_response(msgspec.json.encode(await self._file.build()))

        return later

    async def run(
        self,
        client: RemotingClient,
        *,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Ask the others while the file awaits a copy. Calls `started` after the first round."""
        if not self._file.awaits_copy:
            task_status.started()
            return
        async with client:
            await self._ask_all(client)
            task_status.started()
            while self._file.awaits_copy:
                await trio.sleep(RETRY_S)
                await self._ask_all(client)

    async def _ask_all(self, client: RemotingClient) -> None:
        async with trio.open_nursery() as nursery:
            for address in self._others.addresses:
                nursery.start_soon(self._ask, client, address)
        if self._responded.issuperset(self._others.addresses):
            self._file.awaits_copy = False

    async def _ask(self, client: RemotingClient, address: str) -> None:
        try:
            theirs = await fetch_key_queues(client, address)
        except (Unreachable, RemoteProtocolError) as error:
            if address not in self._warned:
                log.warning("key_queues.not_copied", peer=address, problem=str(error))
            self._warned.add(address)
            return
        # One that awaits a copy itself has little to add, and need not add it in every round.
        if not theirs.awaits_copy or address not in self._responded:
            self._table.merge(theirs)
        self._responded.add(address)
        if not theirs.awaits_copy:
            self._file.awaits_copy = False
            log.info("key_queues.copied", peer=address, drained=len(theirs.drained))


async def fetch_key_queues(client: RemotingClient, address: str) -> SavedKeyQueues:
    """Ask another nameserver. One that lacks the request, as Apache's does, has nothing to give.

    Raises `Unreachable`, or `RemoteProtocolError` for a refusal or a malformed response.
    """
    with trio.move_on_after(ASK_S) as waiting:
        response = await client.call(address, Command(RequestCode.GET_KEY_QUEUES))
    if waiting.cancelled_caught:
        await client.drop(address)
        raise Unreachable(address, f"no response within {ASK_S:g} s", sent=True)
    if response.code == ResponseCode.REQUEST_CODE_NOT_SUPPORTED:
        return SavedKeyQueues(awaits_copy=True)
    if response.code != ResponseCode.SUCCESS:
        raise RemoteProtocolError(f"refused with code {response.code}: {response.remark}")
    try:
        return msgspec.json.decode(response.body, type=SavedKeyQueues)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise RemoteProtocolError(f"malformed key queues: {error}") from error
