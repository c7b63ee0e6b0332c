"""Merges this server's accounts with those of every nameserver that it knows: ACCOUNTS (26201).

    asker                                   nameserver
    digests                          ──▶
                                     ◀──    digests, the rows of some buckets that differ
    digests, the rows that it lacked ──▶    and so on, until the digests are equal

Each bucket of rows has a digest, so that only the buckets that differ are sent.

A change reaches the nameservers at once, and every other server at its next request. A new server
does not know whether its table has all the cluster's accounts. The table becomes *complete*
(`AccountFile.met`) once it equals a complete one. If no nameserver can give one, because all are
new or keep no accounts, the server's own table counts as complete.
"""

from collections import deque
from collections.abc import Iterable
from functools import partial
from typing import Any, Final, final

import structlog
import trio

from broker_trio.access.table_file import AccountFile
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused, RemoteProtocolError
from broker_trio.remoting.client import RemotingClient, Unreachable
from broker_trio.remoting.dispatch import Later, Request, Response, Route
from broker_trio.runtime.address_list import AddressList
from broker_trio.wire.access.rights import SERVERS
from broker_trio.wire.access.rows import (
    BUCKETS,
    TableExchange,
    decode_exchange,
    decode_row,
    encode_exchange,
)
from broker_trio.wire.frames.command import Command

INTERVAL_S: Final = 4.0  # two hops then take less than ten seconds
RETRY_S: Final = 1.0
CALL_S: Final = 3.0
WAIT_S: Final = 1.0  # A change waits this long for the nameservers, before and after it is made.
# A response with this many rows gets no further bucket, to merge quickly.
ROWS_AT_ONCE: Final = 500

log = structlog.get_logger("access")


@final
class TablePeer:
    """The state of the exchanges with one nameserver.

    `done` is set at the end of the next exchange that begins.
    """

    def __init__(self, address: str) -> None:
        self.address = address
        self.problem = ""
        self.has_no_table = False
        self.wake = trio.Event()
        self.done = trio.Event()


@final
class Spreading:
    """Exchanges accounts with the nameservers. On a nameserver it also serves exchanges."""

    def __init__(self, file: AccountFile, peers: Iterable[str], *, is_nameserver: bool) -> None:
        self._file = file
        self._table = file.table
        self._is_nameserver = is_nameserver
        self._addresses = AddressList(peers)
        self._peers = {address: TablePeer(address) for address in self._addresses.addresses}
        self._order = deque(range(BUCKETS))

    def routes(self) -> tuple[Route[Any], ...]:
        note = "ours: servers merge their tables of accounts"
        route = Route(RequestCode.ACCOUNTS, None, self._serve_exchange, SERVERS, "local", note=note)
        return (route,) if self._is_nameserver else ()

    async def run(self, client: RemotingClient) -> None:
        """Keep exchanging the accounts with every peer.

        `client` must not be shared with the registrar. An exchange that times out drops its
        connection, and a nameserver forgets a broker whose connection closes.
        """
        async with client:
            await self._addresses.run_for_each(partial(self._follow, client), client.drop)

    def replace_peers(self, addresses: Iterable[str]) -> None:
        """Exchange with these nameservers from now on."""
        self._addresses.replace(addresses)
        self._peers = {
            address: self._peers.get(address) or TablePeer(address)
            for address in self._addresses.addresses
        }

    async def exchange_now(self) -> None:
        """Ask all nameservers, and wait briefly for those that responded the last time."""
        expected = [peer.done for peer in self._peers.values() if not peer.problem]
        for peer in self._peers.values():
            peer.wake.set()
        with trio.move_on_after(WAIT_S):
            for done in expected:
                await done.wait()

    def note_if_alone(self) -> None:
        """Let this table count as the cluster's if no nameserver has one to give."""
        if all(peer.has_no_table for peer in self._peers.values()):
            self._file.met()

    async def _follow(self, client: RemotingClient, address: str) -> None:
        while peer := self._peers.get(address):
            done = peer.done
            peer.done = trio.Event()
            peer.wake = trio.Event()
            try:
                await self._exchange(client, peer)
                peer.problem = ""
            except (Unreachable, RemoteProtocolError, Refused) as error:
                if str(error) != peer.problem:
                    log.warning("accounts.exchange_failed", peer=peer.address, problem=str(error))
                peer.problem = str(error)
                peer.has_no_table = False
            self.note_if_alone()
            done.set()
            await self._file.save()
            is_spread = self._file.is_complete and not peer.problem
            with trio.move_on_after(INTERVAL_S if is_spread else RETRY_S):
                await peer.wake.wait()

    async def _exchange(self, client: RemotingClient, peer: TablePeer) -> None:
        lacking: list[bytes] = []
        for _ in range(2 * BUCKETS):
            request = TableExchange(self._table.digests, self._file.is_complete, lacking)
            response = await _ask(client, peer.address, request)
            if response is None:
                peer.has_no_table = True
                return
            has_learnt = self._take(response)
            theirs = set(response.entries)
            sent = lacking
            ours = self._table.rows(response.whole)
            lacking = [row.data for row in ours if row.data not in theirs]
            # Stop as well when a round makes no progress. The tables cannot become equal while only
            # one server's clock says that a deletion has expired.
            if response.buckets == self._table.digests or not (has_learnt or lacking != sent):
                peer.has_no_table = self._is_nameserver and not response.is_complete
                return

    def _take(self, theirs: TableExchange) -> bool:
        has_learnt = self._table.merge([decode_row(row) for row in theirs.entries])
        if theirs.is_complete and theirs.buckets == self._table.digests:
            self._file.met()
        return has_learnt

    def _serve_exchange(self, request: Request, _header: None) -> Response | Later:
        query = decode_exchange(request.command.body)
        table = self._table
        has_learnt = self._take(query)
        whole = set()
        count = 0
        self._order.rotate()  # buckets that stay different must not keep the others waiting
        for index in self._order:
            if query.buckets[index] != table.digests[index] and count < ROWS_AT_ONCE:
                whole.add(index)
                # Even empty buckets count, because those of the asker may be full.
                count += max(len(table.buckets[index]), ROWS_AT_ONCE // 4)
        rows = [row.data for row in table.rows(whole)]
        reply = TableExchange(table.digests, self._file.is_complete, rows, frozenset(whole))
        response = Response(body=encode_exchange(reply))

        async def once_saved() -> Response:
            await self._file.save()
            return response

        return once_saved if has_learnt and not whole else response


async def _ask(
    client: RemotingClient, address: str, request: TableExchange
) -> TableExchange | None:
    """Send one ACCOUNTS request. Return None if the nameserver does not support accounts.

    The header is JSON, so that Apache's nameserver can read it.
    """
    command = Command(RequestCode.ACCOUNTS, body=encode_exchange(request))
    with trio.move_on_after(CALL_S):
        response = await client.call(address, command)
        if response.code == ResponseCode.REQUEST_CODE_NOT_SUPPORTED:
            return None
        if response.code == ResponseCode.NO_PERMISSION:
            raise Refused(ResponseCode.NO_PERMISSION, f"{response.remark}; compare auth.inner_file")
        if response.code != ResponseCode.SUCCESS:
            raise RemoteProtocolError(f"code {response.code}: {response.remark}")
        return decode_exchange(response.body)
    await client.drop(address)
    raise Unreachable(address, f"no response within {CALL_S:g} s", sent=True)
