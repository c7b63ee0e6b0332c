"""Writes each administrative request to the audit log and the timeline, with or without accounts.

A `Route` ties a request code to its handler, and its `Effect` says whether the request changes
something and so comes here. This module finds the sender, the names and the outcome itself. The
handler only adds the values before and after the change to `request.notes`.

`by_unproven` is the operator for whom a sender claims to act. Nothing verifies that name.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any, Final, final

import structlog

from broker_trio.access.gate import sender_of
from broker_trio.access.judge import RESOURCE_CHARS_MAX
from broker_trio.model.access.policy import Need
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.remoting.dispatch import Request, Response, Route, Session
from broker_trio.timeline.lines import limit_event
from broker_trio.timeline.recorder import EventRecorder
from broker_trio.wire.events import OPERATION, ServerEvent

NAMES_MAX: Final = 20  # names in one log line
NAMING_FIELDS: Final[tuple[str, ...]] = (
    "username",
    "subject",
    "resource",
    "topic",
    "brokerName",
    "namespace",
    "key",
    "msgId",
)
VERBS: Final = {
    RequestCode.UPDATE_AND_CREATE_TOPIC: "create or update",
    RequestCode.UPDATE_AND_CREATE_TOPIC_LIST: "create or update",
    RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP: "create or update",
    RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST: "create or update",
    RequestCode.DELETE_TOPIC_IN_BROKER: "delete",
    RequestCode.DELETE_TOPIC_IN_BROKER_LIST: "delete",
    RequestCode.DELETE_TOPIC_IN_NAMESRV: "delete the route of",
    RequestCode.DELETE_SUBSCRIPTIONGROUP: "delete",
    RequestCode.DELETE_SUBSCRIPTION_GROUP_LIST: "delete",
    RequestCode.INVOKE_BROKER_TO_RESET_OFFSET: "reset offsets of",
    RequestCode.PAUSE_GROUP: "pause",
    RequestCode.RESUME_GROUP: "resume",
}
"""The verb for each request in the timeline. Other requests use the name of their code."""
SETTERS: Final = frozenset(
    {
        RequestCode.UPDATE_AND_CREATE_TOPIC,
        RequestCode.UPDATE_AND_CREATE_TOPIC_LIST,
        RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP,
        RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST,
        RequestCode.UPDATE_AND_GET_GROUP_FORBIDDEN,
        RequestCode.PAUSE_GROUP,
        RequestCode.RESUME_GROUP,
        RequestCode.SET_MESSAGE_REQUEST_MODE,
        RequestCode.UPDATE_BROKER_CONFIG,
        RequestCode.RELOAD_SETTINGS,
        RequestCode.UPDATE_NAMESRV_CONFIG,
        RequestCode.PUT_KV_CONFIG,
        RequestCode.DELETE_KV_CONFIG,
        RequestCode.AUTH_UPDATE_USER,
        RequestCode.AUTH_CREATE_ACL,
        RequestCode.AUTH_UPDATE_ACL,
    }
)
"""Requests that enter the timeline only if they change something or fail.

Applications and playbooks repeat them, and the repetitions would push real changes out of the
timeline. The audit log gets them all. Their handlers must note every change.
"""

log = structlog.get_logger("audit")


@final
class ChangeAudit:
    """Records a request with its response, or when its connection ends before that."""

    def __init__(self, recorder: EventRecorder, cluster: str) -> None:
        self._recorder = recorder
        self._cluster = cluster
        self._awaiting_response: dict[int, dict[Request, partial[None]]] = {}  # by connection

    def watch_request(self, request: Request, route: Route[Any]) -> None:
        session_id = request.session.id
        # The request may delete its own account, so the name is taken now.
        user, by_unproven = identify_sender(request)
        needs = self._find_needs(request, route)
        record = partial(self._record_change, request, needs, user=user, by_unproven=by_unproven)
        self._awaiting_response.setdefault(session_id, {})[request] = record

        def record_response(response: Response) -> None:
            if self._awaiting_response.get(session_id, {}).pop(request, None):
                record(outcome=ResponseCode(response.code).name)

        request.watch(record_response)

    def closed(self, session: Session) -> None:
        for record in self._awaiting_response.pop(session.id, {}).values():
            record(outcome="unknown")

    def _find_needs(self, request: Request, route: Route[Any]) -> Sequence[Need]:
        if request.caller is not None:
            return sender_of(request).needs
        try:
            return route.rights.needs(request.command, self._cluster)
        except RemoteProtocolError:  # The handler refuses this body too, which is the outcome.
            return ()

    def _record_change(
        self, request: Request, needs: Sequence[Need], *, user: str, by_unproven: str, outcome: str
    ) -> None:
        ext = request.command.ext
        code = RequestCode(request.command.code)
        notes = request.notes
        resources = [need.resource for need in needs if need.actions]
        fields = {field: ext[field] for field in NAMING_FIELDS if field in ext}
        subjects = [change.subject for change in notes.changes]
        event = ServerEvent(
            kind="change",
            text=notes.action or _describe_request(code, resources, fields),
            user=user,
            by_unproven=by_unproven,
            peer=request.session.peer_address,
            request=code.name,
            outcome=outcome,
            operation=str(ext.get(OPERATION, "")),
            resources=tuple(dict.fromkeys([*resources, *subjects])),
            is_for_administrators=any(not need.actions for need in needs),
            changes=tuple(notes.changes),
            changes_omitted=notes.omitted_count,
        )
        if notes.changes or code not in SETTERS or outcome != ResponseCode.SUCCESS.name:
            self._recorder.record(event)
        names = [*resources, *(f"{field}={value}" for field, value in fields.items())]
        names = names or list(event.resources)
        _log_change(limit_event(event), names, is_tls=request.session.is_tls)


def identify_sender(request: Request) -> tuple[str, str]:
    """Return the sender's authenticated account, and the operator for whom it claims to act.

    Only a sender with the cluster secret can name an operator. An unknown name is "".
    """
    if request.caller is None:
        return "", ""
    sender = sender_of(request)
    if sender.account is None:
        return "", ""
    return sender.account.name, sender.by


def _describe_request(code: RequestCode, resources: list[str], fields: dict[str, Any]) -> str:
    names = [name for name in resources if not name.startswith("Cluster:")]
    names += [
        f"{field}={value}"
        for field, value in fields.items()
        if f"{field.title()}:{value}" not in resources
    ]
    verb = VERBS.get(code, code.name.lower().replace("_", " "))
    return f"{verb} {_join_names(names)}".rstrip()


def _join_names(names: list[str], *, omitted_count: int = 0) -> str:
    shown = [name[:RESOURCE_CHARS_MAX] for name in names[:NAMES_MAX]]
    omitted_count += len(names) - len(shown)
    if omitted_count:
        shown.append(f"and {omitted_count} more")
    return " ".join(shown)


def _log_change(event: ServerEvent, names: list[str], *, is_tls: bool) -> None:
    optional = {}
    if event.by_unproven:
        optional["by_unproven"] = event.by_unproven
    if event.changes:
        before = [f"{one.name}={one.before}" for one in event.changes if one.before is not None]
        after = [f"{one.name}={one.after}" for one in event.changes if one.after is not None]
        optional["before"] = _join_names(before, omitted_count=event.changes_omitted)
        optional["after"] = _join_names(after, omitted_count=event.changes_omitted)
    log.info(
        "audit.changed",
        user=event.user,
        peer=event.peer,
        tls=is_tls,
        request=event.request,
        action=event.text,
        names=_join_names(names),
        outcome=event.outcome,
        **optional,
    )
