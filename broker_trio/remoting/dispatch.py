"""Finds the handler of each request by its code, and defines the results that a handler may return.

A handler is a plain function. Handlers run on the event loop in the order in which requests
arrived, so that each one is atomic. It returns one of

    Response   the answer, now
    PARKED     the answer comes later, by `request.answer(response)`, and no task waits for it:
               a held pull, or a send that waits for its fsync
    Later      an async function that runs as a task and returns a Response or PARKED: a cold read

or raises `Refused`. A handler never sees the connection. One-way requests have the same handlers;
the connection drops their answers.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Final, Generic, Literal, Protocol, TypeVar, final

import msgspec
import structlog

from broker_trio.model.access.policy import Need
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused, RemoteProtocolError
from broker_trio.wire.access.rights import Rule
from broker_trio.wire.frames.command import Command, Ext
from broker_trio.wire.headers.base import from_ext


class Response(msgspec.Struct, gc=False):
    """An answer without its opaque. `body` may be several buffers, which are sent without joining.

    `frame`, if given, encodes the whole frame from the request: a faster way for the most frequent
    answers.
    """

    code: int = ResponseCode.SUCCESS
    remark: str | None = None
    ext: Ext | None = None
    body: bytes | list[bytes] = b""
    frame: Callable[[Command], list[bytes]] | None = None
    delay_s: float = 0.0  # for which the connection keeps it back


class Session(Protocol):
    """A connection as handlers see it: its id and address, and requests to the peer."""

    id: int  # higher for a connection that was accepted later
    peer_address: str
    is_tls: bool
    user: str  # the account of its last valid signature; empty for a stranger

    @property
    def closed(self) -> bool: ...

    @property
    def parked_full(self) -> bool:
        """Whether the limit of parked requests is reached; handlers check it before they park."""
        ...

    def send_oneway(self, command: Command) -> bool:
        """Queue a one-way request to the peer; False if the connection is closed or full."""
        ...

    async def call(self, command: Command) -> Command:
        """Send a request to the peer and return its answer. Raises `trio.ClosedResourceError`.

        It has no timeout.
        """
        ...

    def give_up(self) -> None:
        """Close the connection, and leave its open requests unanswered."""
        ...


class Caller(Protocol):
    """The sender of a request, with the rights that its account has now."""

    @property
    def name(self) -> str:
        """The account that the request is made for; empty if it names none that is proven."""
        ...

    def require(self, *needs: Need) -> None:
        """See `Request.require`."""
        ...

    def may(self, need: Need) -> bool:
        """Whether `require` would pass; counts and logs nothing."""
        ...

    @property
    def is_revoked(self) -> bool:
        """Whether its account was deleted or disabled, so that all its requests are refused."""
        ...


class Request(msgspec.Struct, eq=False):
    """A request that a handler answers, at most once and from any plain function."""

    session: Session
    command: Command
    received: float
    _answer: "Callable[[Request, Response], None] | None"
    caller: Caller | None = None  # None while accounts are disabled
    parked: bool = False  # counted against the connection's limit of waiting requests

    @property
    def answered(self) -> bool:
        return self._answer is None

    def answer(self, response: Response) -> None:
        """Encode and queue the answer; does nothing if the connection is closed."""
        answer, self._answer = self._answer, None
        assert answer is not None, f"request {self.command.code} answered twice"
        answer(self, response)

    def require(self, *needs: Need) -> None:
        """Raise `Refused` if the sender lacks a right; without any, those that let it in."""
        if self.caller is not None:
            self.caller.require(*needs)

    def watch(self, seen: Callable[[Response], None]) -> None:
        """Call `seen` with the answer, before it is sent."""
        deliver = self._answer
        assert deliver is not None, f"request {self.command.code} is answered already"

        def answer(request: Request, response: Response) -> None:
            seen(response)
            deliver(request, response)

        self._answer = answer

    def hold(self) -> "Hold":
        """Keep the answer back until `release` of the returned object is called."""
        assert self._answer is not None, f"request {self.command.code} is answered already"
        hold = self._answer = Hold(self._answer)
        return hold


class Hold:
    """Keeps the answer of one request back until it is released."""

    __slots__ = ("_answer", "_deliver", "_released")

    def __init__(self, deliver: Callable[[Request, Response], None]) -> None:
        self._deliver, self._released = deliver, False
        self._answer: tuple[Request, Response] | None = None

    def __call__(self, request: Request, response: Response) -> None:
        if self._released:
            self._deliver(request, response)
        else:
            self._answer = (request, response)

    def release(self) -> None:
        """Send the answer, now or as soon as the handler gives it."""
        self._released = True
        if self._answer is not None:
            self._deliver(*self._answer)


class Parked:
    """The type of `PARKED`."""


class Diverted(Refused):
    """A refusal instead of which the dispatcher lets `take` handle the request."""

    def __init__(self, refusal: Refused, take: Callable[[Request], Response | Parked]) -> None:
        super().__init__(refusal.code, refusal.remark)
        self.take = take


class Throttled(Refused):
    """A refusal that its sender gets only after `delay_s`, to slow it down."""

    def __init__(self, code: ResponseCode, remark: str, delay_s: float) -> None:
        super().__init__(code, remark)
        self.delay_s = delay_s


log = structlog.get_logger("remoting")
PARKED: Final = Parked()
Later = Callable[[], Awaitable[Response | Parked]]
H = TypeVar("H")
Effect = Literal[
    "reads",  # changes nothing
    "local",  # concerns the server that is asked: heartbeats, registrations, relayed requests
    "sends",  # appends to the commit log; a slave forwards it under automatic failover
    "repairs",  # as "sends", and audited
    "pulls",  # any replica serves it; a slave forwards the offset that it commits
    "commits",  # stores a consumer's offset; a slave forwards it too
    "coordinates",  # consumers must agree on the response, so a slave asks its master
    "changes",  # topics, groups or their offsets: audited, and refused by a slave
    "configures",  # settings, accounts or roles of any server: audited
]
AUDITED: Final[tuple[Effect, ...]] = ("repairs", "changes", "configures")


@dataclass(frozen=True, slots=True)
class Route(Generic[H]):
    """A request code with the struct of its header, its handler, its rights and its effect.

    `header` None: the handler reads `request.command` itself, and gets None. `support` ("full",
    "partial" or "refused") and `note` fill a row of docs/compatibility.md. `processor` names the
    family of requests in metrics and limits: send, pull, admin … `check` runs before the header is
    read; a result other than None takes the place of the handler's.
    """

    code: RequestCode
    header: type[H] | None
    handle: Callable[[Request, H], "Response | Parked | Later"]
    rights: Rule
    effect: Effect
    support: str = "full"
    note: str = ""
    processor: str = "admin"
    check: Callable[[Request], "Response | Parked | Later | None"] | None = None


@final
class Burst:
    """Frames that were handled together. Their answers come in the same order, at once or later.

    The handler calls `answer` until each frame has an answer; the connection sends them.
    """

    __slots__ = ("_deliver", "_early", "code", "frames", "parked", "received", "size", "waiting")

    def __init__(self, code: int, frames: int, size: int) -> None:
        """`size` counts the bytes of all frames."""
        self.code = code
        self.frames, self.size, self.waiting = frames, size, frames
        self.received, self.parked = 0.0, False
        self._early: list[tuple[int, list[bytes]]] = []
        self._deliver: Callable[[Burst, int, list[bytes]], None] | None = None

    def answer(self, code: int, answers: list[bytes]) -> None:
        """Give the next answers: whole frames with this code, one for each request."""
        self.waiting -= len(answers)
        assert self.waiting >= 0, "a burst answered twice"
        if self._deliver is None:
            self._early.append((code, answers))
        else:
            self._deliver(self, code, answers)

    def deliver_to(self, deliver: "Callable[[Burst, int, list[bytes]], None]") -> None:
        """Call `deliver` with the answers so far, and from now on with each further one."""
        self._deliver = deliver
        for code, answers in self._early:
            deliver(self, code, answers)
        self._early.clear()


ONE_BY_ONE: Final = Burst(0, 0, 0)
"""Instead of a burst: some frames are unusual or refused, so that each must go to its route."""

Take = Callable[[Session, bytes | bytearray, int], Burst | None]


class Dispatcher:
    """All routes of one program. Two routes for one code fail an assertion at start.

    A `Take` is called before each frame with the session, the bytes of the read and the frame's
    position in them. It handles that frame, perhaps together with following ones; or it returns
    None if the frame must go to its route, and `ONE_BY_ONE` if all frames of the read must.

    A request is most likely of the same kind as the one before. So the code of a connection's last
    routed request chooses its next `Take`, if `take_after` has one.
    """

    def __init__(self, routes: Iterable[Route[Any]], take_after: Mapping[int, Take] = {}) -> None:
        self.take_after = take_after
        self.routes: dict[int, Route[Any]] = {}
        for route in routes:
            assert route.code not in self.routes, f"two handlers for {route.code.name}"
            self.routes[route.code] = route
        self.long = frozenset(code for code, one in self.routes.items() if one.processor == "admin")
        """Codes whose handlers may walk a whole table: a connection gets one at a time."""

    def processor_of(self, code: int) -> str:
        """The family of a code that has a route."""
        return self.routes[code].processor

    def dispatch(self, request: Request) -> Response | Parked | Later:
        """Call the request's handler. No bytes of a peer make it raise: an exception is a bug."""
        command = request.command
        route = self.routes.get(command.code)
        if route is None:
            remark = f" request type {command.code} not supported"
            return Response(ResponseCode.REQUEST_CODE_NOT_SUPPORTED, remark)
        try:
            if route.check is not None and (instead := route.check(request)) is not None:
                return instead
            header = None if route.header is None else from_ext(command.ext, route.header)
            return route.handle(request, header)
        except Diverted as diverted:
            return diverted.take(request)
        except (Refused, msgspec.ValidationError, RemoteProtocolError) as error:
            return answer_to(error)


def answer_to(error: Refused | msgspec.ValidationError | RemoteProtocolError) -> Response:
    """The answer for a refusal or a malformed request."""
    if isinstance(error, Throttled):
        return Response(error.code, error.remark, delay_s=error.delay_s)
    if isinstance(error, Refused):
        return Response(error.code, error.remark, dict(error.fields or {}))
    return Response(ResponseCode.SYSTEM_ERROR, f"{type(error).__name__}: {error}")


async def settle(later: Later) -> Response | Parked:
    """Await a `Later`, and turn its errors into answers, so that no request ends the process.

    After an `OSError` the disk could not read the requested data; other requests are served as
    before.
    """
    try:
        return await later()
    except (Refused, RemoteProtocolError) as error:
        return answer_to(error)
    except OSError as error:
        log.exception("request.read_failed", path=error.filename)
        return Response(ResponseCode.SYSTEM_ERROR, f"the store cannot read: {error}")
