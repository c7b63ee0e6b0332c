"""Lists the events that an account may see, and records the runs of playbooks and drills.

`broker-trio events` reads the timeline of a broker or nameserver page by page (LIST_EVENTS).
`broker-trio record-run` adds the run of a playbook or of a drill (RECORD_RUN).
"""

from typing import Any, Final, final

import msgspec

from broker_trio.access.change_audit import identify_sender
from broker_trio.access.gate import AccessGate, sender_of
from broker_trio.model.access.policy import Need
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.remoting.dispatch import Request, Response, Route
from broker_trio.timeline.recorder import EventRecorder
from broker_trio.wire.access import rights
from broker_trio.wire.events import (
    RUN_KINDS,
    EventPage,
    ListEventsRequestHeader,
    RecordRunRequestHeader,
    ServerEvent,
)

PAGE_BYTES: Final = 128 << 10  # A page ends once it has this size, to keep its task step short.
READERS: Final = rights.by_handler(
    "for each event, `Get` on the cluster or on all its topics and groups; an administrator "
    "where only one could make the change"
)


@final
class EventRequests:
    """Serves the requests that list events and record runs.

    `gate` is None while accounts are disabled.
    """

    def __init__(self, recorder: EventRecorder, gate: AccessGate | None, cluster: str) -> None:
        self._recorder = recorder
        self._gate = gate
        self._cluster = cluster

    def routes(self) -> tuple[Route[Any], ...]:
        return (
            Route(RequestCode.LIST_EVENTS, ListEventsRequestHeader, self._list_events, READERS,
                  "reads", note="ours: the server's timeline, for `events`"),
            Route(RequestCode.RECORD_RUN, RecordRunRequestHeader, self._record_run,
                  rights.UPDATE_CLUSTER, "local", note="ours: for `record-run`"),
        )  # fmt: skip

    def _list_events(self, request: Request, header: ListEventsRequestHeader) -> Response:
        files = self._recorder.files
        files.save()  # The disk may have room again.
        events = []
        next_after = None
        size = 0
        for line in files.lines:
            if line.number <= header.after or line.at_ms < header.since_ms:
                continue
            events.append(line.decode_event())
            size += len(line.data)
            if size >= PAGE_BYTES:
                next_after = line.number
                break
        visible = [event for event in events if self._may_see(request, event)]
        page = EventPage(
            server=self._recorder.server,
            events=visible,
            next_after=next_after,
            hidden=len(events) - len(visible),
            lost=files.lost_count + self._recorder.early_lost_count,
            unsaved=files.unsaved_count,
            dropped_before_ms=files.lines[0].at_ms if files.has_dropped else None,
        )
        return Response(body=msgspec.json.encode(page))

    def _may_see(self, request: Request, event: ServerEvent) -> bool:
        if self._gate is None:
            return True
        sender = sender_of(request)
        if event.is_for_administrators:  # Accounts are protected under `permissive` too.
            return self._gate.allows(sender, [rights.ADMINISTRATION])
        if sender.may(rights.on_cluster(rights.GET, self._cluster)):
            return True
        needs = [Need(rights.GET, resource) for resource in event.resources]
        return bool(needs) and all(map(sender.may, needs))

    def _record_run(self, request: Request, header: RecordRunRequestHeader) -> Response:
        if header.kind not in RUN_KINDS:
            text = f"a run of kind {header.kind[:20]!r}, allowed are {' and '.join(RUN_KINDS)}"
            raise Refused(ResponseCode.INVALID_PARAMETER, text)
        user, by_unproven = identify_sender(request)
        event = ServerEvent(
            kind=header.kind,
            text=header.text,
            user=user,
            by_unproven=header.operator or by_unproven,
            operation=header.operation_id or "",
            peer=request.session.peer_address,
        )
        self._recorder.record(event)
        return Response()
