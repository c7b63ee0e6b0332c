"""The console's pages of consumer groups: their list, one group's diagnosis, and dead letters."""

import re
import shlex
from collections import Counter
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

import msgspec
import trio
from msgspec.structs import replace
from starlette.responses import Response

from broker_trio.client.admin.dead_letters import cause_of, origin_topic, with_original_time
from broker_trio.client.admin.dead_queue import DeadQueue
from broker_trio.client.admin.partial import report_limit, report_problems
from broker_trio.client.admin.problems import listed
from broker_trio.console.charts import draw_charts
from broker_trio.console.pages.balance import draw_balance
from broker_trio.console.render import link
from broker_trio.console.scan import MessageRow, TopicScan, row_of
from broker_trio.console.visit import BadRequest, Visit
from broker_trio.model.message import MessageExt
from broker_trio.model.names import dlq_topic, is_retry
from broker_trio.model.parse.sizes import bytes_text
from broker_trio.model.plurals import counted
from broker_trio.ops.actions.dead_letters import LetterFilter, export_letters
from broker_trio.ops.diagnosis.causes import Diagnosis, GroupCause
from broker_trio.ops.diagnosis.diagnose import diagnose
from broker_trio.ops.diagnosis.facts import BEHIND_S
from broker_trio.ops.errors import Failure
from broker_trio.ops.views.balances import shown_balances
from broker_trio.ops.views.groups import lag_to_json
from broker_trio.ops.views.overview import group_rows
from broker_trio.wire.overview import GroupRow

COUNTED_MAX: Final = 1_000  # dead letters of one broker
COUNT_S_MAX: Final = 2.0
BALANCES_A_PAGE: Final = 32
CAUSES_A_PAGE: Final = 20
DEAD_LETTERS_MAX: Final = 20
EXPORT_BYTES_MAX: Final = 16 << 20
EXPORT_S_MAX: Final = 10.0
LEVELS: Final = ("fail", "warn", "ok", "dim")


class RankedGroup(NamedTuple):
    """A group with a first impression of it; its own page has the diagnosis."""

    row: GroupRow
    level: str
    status: str


def ranked(rows: Iterable[GroupRow]) -> list[RankedGroup]:
    """Give each group a status, and sort the worst first."""
    groups = [RankedGroup(row, *_status(row)) for row in rows]
    return sorted(groups, key=lambda g: (LEVELS.index(g.level), -g.row.lag, -g.row.dead_waiting))


def _status(row: GroupRow) -> tuple[str, str]:
    """Return a group's level and status, by the first condition that applies."""
    if row.is_paused:
        return "warn", "paused"
    if row.disagrees:  # Its members have different subscriptions.
        return "fail", "members disagree"
    # Members are online, but none of the group's topics exists.
    if row.members and row.topics and not row.has_topic:
        return "fail", "unknown topic"
    if row.lag and not row.members:
        return "fail", "nobody online"
    # At its present rate, the group needs more than `BEHIND_S` for its lag. Popped messages that
    # wait for a retry (`retrying`) are part of the lag, but cannot be consumed yet.
    if row.lag - row.retrying > row.out_per_s * BEHIND_S:
        return "warn", "behind"
    if row.retrying:
        return "warn", "retries"
    if row.dead_waiting:
        return "warn", "dead letters"
    if not row.members:
        return "dim", "offline"
    return "ok", "consuming" if row.lag else "up to date"


async def read_groups(visit: Visit) -> list[GroupRow]:
    """The groups that the account may inspect, each with the topics that it may inspect."""
    found = await group_rows(visit.cluster)
    report_problems(found.problems)
    await visit.note_hidden("the groups")
    hidden = await _hide_topics(visit, (topic for row in found.rows for topic in row.topics))
    return [
        replace(row, topics=tuple(topic for topic in row.topics if topic not in hidden))
        for row in found.rows
    ]


async def _hide_topics(visit: Visit, topics: Iterable[str]) -> set[str]:
    """Return the topics that the page must leave out, and have its frame count them."""
    hidden = await visit.find_hidden_topics(topics)
    if hidden:
        visit.hidden.append(f"{counted(len(hidden), 'topic')} that your account may not inspect")
    return hidden


async def group_list(visit: Visit) -> Response:
    rows = await read_groups(visit)
    groups = ranked(row for row in rows if visit.matches(row.name, *row.topics))
    return visit.render("groups", groups=visit.paged(groups))


async def group(visit: Visit) -> Response:
    cluster = visit.cluster
    name = visit.name
    diagnosis = await diagnose(cluster, visit.target, name, observe_s=0)
    lag = await cluster.admin.offsets.lag(name)
    report_problems(lag.problems)
    tree = lag_to_json({name: lag})["groups"][0]
    online = await visit.part("members", cluster.admin.connections.consumers(name))
    subscriptions = online.subscriptions if online else {}
    parents = [lag.lite_parent] if lag.lite_parent else []
    hidden = await _hide_topics(visit, {*lag.by_topic(), *lag.balances, *subscriptions, *parents})
    balances = [one for one in shown_balances(lag.balances) if one.topic not in hidden]
    queues = [
        {**row, "holder": diagnosis.holders.get(queue, "")}
        for queue, row in zip(lag.queues, tree["queues"], strict=True)
        if row["lag"] or not is_retry(queue.topic)
    ]
    held = Counter(row["holder"] for row in queues)
    queues = [row for row in queues if row["topic"] not in hidden]
    return visit.render(
        "group",
        hour=await draw_charts(visit, "group", name),
        diagnosis=_without_details(diagnosis) if hidden else diagnosis,
        hidden=hidden,
        is_paused=any(cause.kind == "paused" for cause in diagnosis.causes),
        lag=tree,
        balances=visit.paged([draw_balance(one) for one in balances], BALANCES_A_PAGE, "balances"),
        online=online,
        held=held,
        members=visit.paged(online.members if online else [], name="members"),
        queues=visit.paged(sorted(queues, key=lambda row: -row["lag"])),
        topics=[topic for topic in lag.by_topic() if not is_retry(topic) and topic not in hidden],
    )


def _without_details(diagnosis: Diagnosis) -> Diagnosis:
    """Keep only the kind of each cause, since its texts and commands may name any topic."""
    advice = "the details need the right Get on all topics of the group"
    causes = [
        GroupCause(cause.kind, cause.level, cause.kind.replace("_", " "), (), advice)
        for cause in diagnosis.causes
    ]
    unchecked = ("what needs more rights, or has failed",) if diagnosis.unchecked else ()
    return diagnosis._replace(causes=tuple(dict.fromkeys(causes)), unchecked=unchecked)


async def dead_letter_list(visit: Visit) -> Response:
    rows = [row for row in await read_groups(visit) if row.dead_total and visit.matches(row.name)]
    rows.sort(key=lambda row: -row.dead_waiting)
    return visit.render("dead_letter_list", groups=visit.paged(rows))


def _keep_newest(queue: DeadQueue) -> DeadQueue:
    """Cut the queue to its newest waiting letters, which may lie before many dismissed ones."""
    end = max((end for _, end in queue.waiting_runs), default=queue.high)
    return queue._replace(place=max(queue.first_waiting, end - COUNTED_MAX), high=end)


async def dead_letters(visit: Visit) -> Response:
    admin = visit.cluster.admin
    name = visit.name
    dead, attempts = await admin.dead_letters.of(name), await admin.dead_letters.attempts_max(name)
    await visit.read_bodies()
    newest = [_keep_newest(one) for one in dead.queues]
    causes = None
    with trio.move_on_after(COUNT_S_MAX):
        causes = await admin.dead_letters.count(dead._replace(queues=newest), "cause")
    if causes and any(
        new.place > one.first_waiting for new, one in zip(newest, dead.queues, strict=True)
    ):
        report_limit("causes", f"only the newest {COUNTED_MAX:,} letters of a broker are counted")
    queues = {(one.queue.broker_name, one.queue.queue_id): one for one in dead.queues}

    def select(letter: MessageExt, broker: str) -> MessageRow | None:
        if not queues[broker, letter.queue_id].is_waiting(letter.queue_offset):
            return None
        note = f"{origin_topic(letter)}: {cause_of(letter, attempts)}"
        return row_of(with_original_time(letter), broker, note)

    scan = TopicScan(
        admin.messages,
        {one.queue.broker_name: one.address for one in dead.queues},
        {one.queue: range(one.place, one.high) for one in newest},
        select,
        newest_first=True,
    )
    rows = await scan.step(DEAD_LETTERS_MAX, is_timed=False)
    report_problems({**dead.problems, **scan.problems})
    return visit.render(
        "dead_letters",
        running=visit.console.changes.find_running(link("dead-letters", name)),
        dead=dead,
        topic=dlq_topic(name),
        causes=visit.paged(causes.most_common() if causes else [], CAUSES_A_PAGE),
        counted=causes.total() if causes else 0,
        rows=rows,
    )


async def export_dead_letters(visit: Visit) -> Response:
    """The waiting letters with a cause or with some ids, as `dlq export` prints them."""
    name = visit.name
    ids = tuple(visit.request.query_params.getlist("id"))
    wanted = LetterFilter(visit.text("cause"), ids=ids, exact_cause=visit.text("exact_cause"))
    if visit.text("selected") and not wanted.ids:
        raise BadRequest("no dead letter is selected", "go back, and tick those to export")
    options = [f"--cause={wanted.cause}"] if wanted.cause else []
    options += [f"--exact-cause={wanted.exact_cause}"] if wanted.exact_cause else []
    options += [f"--id={one}" for one in wanted.ids]
    command = visit.command(shlex.join(["broker-trio", "dlq", "export", name, *options]))
    too_many = BadRequest(
        f"the console exports at most {bytes_text(EXPORT_BYTES_MAX)}, within {EXPORT_S_MAX:g} s",
        command,
    )
    lines = bytearray()

    def write(letter: dict[str, Any]) -> None:
        lines.extend(msgspec.json.encode(letter) + b"\n")
        if len(lines) > EXPORT_BYTES_MAX:
            raise too_many

    # Before the export too, since a silent broker would use up its time.
    report_problems((await visit.cluster.admin.dead_letters.of(name)).problems)
    _refuse_partial_file(visit, command)
    await visit.read_bodies()
    with trio.move_on_after(EXPORT_S_MAX) as reading:
        await export_letters(visit.cluster, name, wanted, write)
    if reading.cancelled_caught:
        raise too_many
    _refuse_partial_file(visit, command)
    file_name = f"dead-letters-{re.sub(r'[^A-Za-z0-9_-]', '_', name)}.jsonl"
    headers = {"content-disposition": f'attachment; filename="{file_name}"'}
    return Response(bytes(lines), headers=headers, media_type="application/jsonl")


def _refuse_partial_file(visit: Visit, command: str) -> None:
    """Raise `Failure` if anything is missing: a file has no frame that could say so."""
    if visit.missing:
        text = f"nothing is exported, because the file would lack {listed(visit.missing)}"
        raise Failure(f"{text}; this command exports the rest", command)
