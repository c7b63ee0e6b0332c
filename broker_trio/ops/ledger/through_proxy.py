"""Sends the numbered messages of `ledger` and of drills by gRPC, rotating through the proxies.

Such messages are read back later, to prove that a fault lost none. through_client.py uses a
`ProxySender` in place of the Python client for `ledger write --proxy`, and for the drill that kills
a proxy.

It calls the proxies as the official clients do. Each send is recorded with one of three outcomes:
`ok` must be read back later, `fail` must not, and `unknown` may be.

    status 20000                                     ok         the proxy names no queue
    no proxy accepts a connection, status 4xxxx      fail
    the connection ends, no response, status 5xxxx   unknown

A proxy that accepts no connection is left out for a second, and the message goes to the next one.
"""

from collections import deque
from typing import Final, final

import anyio
import trio

from broker_trio.client.access.credentials import Credentials
from broker_trio.model.addresses import host_of, port_of
from broker_trio.ops.ledger.write import SendResult, WritingPlan
from broker_trio.proxy.grpc.client import BROKEN, ProxyConnection, build_metadata
from broker_trio.proxy.grpc.schema import Proto, pb
from broker_trio.proxy.status import StatusCode
from broker_trio.remoting.client import Connect

AVOIDED_S: Final = 1.0


@final
class ProxySender:
    """Sends through the plan's proxies. It keeps a connection for each send in flight."""

    def __init__(
        self, plan: WritingPlan, connect: Connect, account: Credentials | None, timeout_s: float
    ) -> None:
        self._topic = pb.Resource(name=plan.topic)
        self._connect = connect
        self._account = account
        self._timeout_s = timeout_s
        # the proxies, in the order in which the next send tries them
        self._turns = deque(plan.proxies)
        self._idle: dict[str, list[ProxyConnection]] = {address: [] for address in plan.proxies}
        self._avoided_until = dict.fromkeys(plan.proxies, 0.0)

    async def send(self, body: bytes, key: str) -> SendResult:
        """Send one message, through the next proxy that accepts a connection."""
        request = pb.SendMessageRequest()
        system = request.messages.add(topic=self._topic, body=body).system_properties
        system.message_id = key
        system.message_type = pb.MessageType.NORMAL
        system.keys.append(key)
        self._turns.rotate()
        now = trio.current_time()
        *firsts, last = sorted(self._turns, key=lambda one: self._avoided_until[one] > now)
        for address in firsts:
            if (result := await self._call(address, "SendMessage", request)).tries:
                return result
        return await self._call(last, "SendMessage", request)

    async def find_route(self, address: str) -> SendResult:
        """Whether this proxy knows the topic and the account; it stores nothing."""
        request = pb.QueryRouteRequest(topic=self._topic)
        request.endpoints.addresses.add(host=host_of(address), port=int(port_of(address)))
        return await self._call(address, "QueryRoute", request)

    async def aclose(self) -> None:
        for address in self._idle:
            await self._drop(address)

    async def _call(self, address: str, method: str, request: Proto) -> SendResult:
        """Make one call. The result's `tries` is 0 if no connection could be made."""
        idle = self._idle[address]
        connection = None
        try:
            with anyio.fail_after(self._timeout_s):
                connection = (
                    idle.pop() if idle else ProxyConnection(await self._connect(address), address)
                )
                metadata = build_metadata("broker-trio-ledger", self._account, self._timeout_s)
                responses = await connection.call(method, metadata, request)
                status = responses[0].status
        except BROKEN as error:  # a timeout is an OSError
            self._avoided_until[address] = trio.current_time() + AVOIDED_S
            why = f"{address}: {str(error) or type(error).__name__}"
            if connection is None:
                return SendResult("fail", tries=0, cause="unreachable", why=why)
            # The connection broke during the call. Close it together with the idle connections to
            # that proxy, which have most likely ended too.
            idle.append(connection)
            await self._drop(address)
            return SendResult("unknown", cause="no answer", why=why)
        idle.append(connection)
        if status.code == StatusCode.OK:
            return SendResult("ok", proxy=address)
        return SendResult(
            "fail" if 40_000 <= status.code < 50_000 else "unknown",
            cause=f"status {status.code}",
            why=f"{address}: {status.message}",
        )

    async def _drop(self, address: str) -> None:
        connections = self._idle[address].copy()
        self._idle[address].clear()
        with anyio.move_on_after(1, shield=True):
            for connection in connections:
                await connection.stream.aclose()
