"""Compares the numbered messages that were sent with those read back, for `ledger check`. Pure.

`ledger write` and `ledger read` record these messages in ledgers, to prove that a fault lost none.
Drills are judged here too. `judge` takes the ledgers' records (`Evidence`) and the user's limits
(`Demands`), and classifies each message by its send's outcome ("ok", "fail" or "unknown") and by
whether it was found:

                        read back                   not read back
    acknowledged        fine                        lost
    refused             stored though refused       fine
    unknown outcome     fine, counted apart         fine, counted apart
    never sent          phantom                     –

A message that was read back at two offsets is duplicated, and one whose bytes changed is damaged.
A message is out of order if its queue has it behind one that was sent only after it was
acknowledged. Two messages at one offset, by receipts or readings, are a conflict: two brokers
assigned the same offset. The exception is a loss that `Demands.lost_max` allows, because a new
master assigns the offsets of the messages that it lacks again.

A loss is claimed only where it is proved. A missing message is not judged if its queue was not read
to its end, if it is older than the queue's first, or if it was acknowledged after the reading
began. The verdict is then *inconclusive*, unless another violation makes it *fail*.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final, final

from broker_trio.ops.ledger.evidence import Evidence, Name, ReadingRun, StoredPosition, Writer
from broker_trio.ops.ledger.gaps import gaps_of, long_enough, recovery_of
from broker_trio.ops.ledger.records import QueueRead, SendOutcome
from broker_trio.ops.ledger.report import Demands, Report

GAPS_MAX: Final = 50

Queue = tuple[str, str, int]  # topic, broker, number


def judge(evidence: Evidence, demands: Demands | None = None) -> Report:
    """The verdict. The same evidence gives the same report, whatever the order of its files."""
    return _Case(evidence, demands or Demands()).judged()


@final
class _Case:
    """One judgement: the evidence, tables over it, and the report so far."""

    def __init__(self, evidence: Evidence, demands: Demands) -> None:
        self.report = Report(writers=len(evidence.writers), notes=list(evidence.notes))
        self._doubts = list(evidence.flaws)  # reasons for the verdict "inconclusive"
        self._demands = demands
        self._writers = evidence.writers
        self._readers = sorted(
            evidence.readers.values(), key=lambda r: (r.heading.wall_ms, r.heading.reader)
        )
        self._queues: dict[Queue, tuple[QueueRead, ReadingRun]] = {}
        self._positions: dict[Name, list[StoredPosition]] = {}  # where each message was found
        self._lost_at: dict[Name, int] = {}  # when each lost message was acknowledged
        self._why_open: Counter[str] = Counter()  # messages that cannot be judged, by reason

    def judged(self) -> Report:
        self._choose_queues()
        self._collect_found()
        for writer in self._sort_writers():
            self._count(writer)
            self._judge_writer(writer)
            self._judge_time(writer)
        self._judge_found()
        self._judge_order()
        self._judge_positions()
        self._conclude()
        return self.report

    def _sort_writers(self) -> Iterable[Writer]:
        return [self._writers[key] for key in sorted(self._writers)]

    # -- readings ------------------------------------------------------------------------------

    def _choose_queues(self) -> None:
        """Choose the latest complete reading of each queue, or an incomplete one."""
        for reader in self._readers:
            for (broker, number), queue in reader.queues.items():
                key = (reader.heading.topic, broker, number)
                known = self._queues.get(key)
                if known is None or queue.complete or not known[0].complete:
                    self._queues[key] = (queue, reader)
        for topic, broker, number in sorted(self._queues):
            queue, _ = self._queues[topic, broker, number]
            self.report.foreign += queue.foreign
            if queue.holes:
                self.report.notes.append(
                    f"queue {topic} {broker}/{number}: {queue.holes} of its offsets gave no message"
                )
            if not queue.complete:
                self._doubts.append(
                    f"queue {topic} {broker}/{number} was not read to its end: {queue.why}"
                )

    def _collect_found(self) -> None:
        damaged: dict[StoredPosition, str] = {}
        for reader in self._readers:
            positions = {
                reader.position(found): found
                for found in reader.found
                if self._counts(reader, reader.position(found))
            }
            for position, found in sorted(positions.items()):
                self._positions.setdefault(Name(found.writer, found.n), []).append(position)
            for bad in reader.damaged:
                damaged[reader.position(bad)] = bad.why
        self.report.read_back = sum(map(len, self._positions.values()))
        for position, why in sorted(damaged.items()):
            self.report.damaged.add(f"{position}: {why}")

    def _counts(self, reader: ReadingRun, position: StoredPosition) -> bool:
        """Whether this reader's reading of this queue is the chosen one."""
        chosen = self._queues.get((position.topic, position.broker, position.queue))
        return chosen is None or chosen[1] is reader

    # -- sends ---------------------------------------------------------------------------------

    def _count(self, writer: Writer) -> None:
        """Count a writer's sends by outcome, and the unacknowledged ones by cause.

        A send has no outcome if the writer ended while it was in flight. It counts as "unknown".
        """
        report = self.report
        report.attempts += len(writer.attempts)
        for n in writer.attempts:
            outcome = writer.outcomes.get(n)
            how = "unknown" if outcome is None else outcome.how
            if outcome is not None and how == "ok":
                report.acknowledged += 1
                durability = outcome.durability or "not told"
                report.durability[durability] = report.durability.get(durability, 0) + 1
                continue
            if how == "fail":
                report.failed += 1
            else:
                report.unknown += 1
                report.unknown_stored += Name(writer.heading.writer, n) in self._positions
            cause = "the writer ended first" if outcome is None else outcome.cause or how
            report.causes[cause] = report.causes.get(cause, 0) + 1
        if writer.ended is None:
            report.notes.append(
                f"writer {writer.heading.writer} did not finish: it was killed or is still running"
            )

    def _judge_writer(self, writer: Writer) -> None:
        """Judge each send of a writer, first those with an outcome and then those without.

        A message that is stored twice is a violation (`duplicated`), unless the client may have
        sent it twice (`repeated`). That is so if the writer allowed resends, and the outcome does
        not show exactly one try: `tries` is higher, or 0 for unknown, or there is no outcome.
        """
        for n in sorted(writer.outcomes):
            outcome = writer.outcomes[n]
            name = Name(writer.heading.writer, n)
            positions = self._positions.get(name, [])
            if outcome.how == "fail" and positions:
                self.report.refused_but_stored.add(
                    f"{name} ({outcome.why}) is stored at {positions[0]}"
                )
            elif outcome.how == "ok":
                self._judge_acknowledged(writer, name, outcome, positions)
            if len(positions) > 1 and writer.heading.resend and outcome.tries != 1:
                self.report.repeated += 1
            else:
                self._judge_single(name, positions)
        for n in sorted(writer.attempts.keys() - writer.outcomes.keys()):
            name = Name(writer.heading.writer, n)
            if len(self._positions.get(name, ())) > 1 and writer.heading.resend:
                self.report.repeated += 1
            else:
                self._judge_single(name, self._positions.get(name, []))

    def _judge_single(self, name: Name, positions: list[StoredPosition]) -> None:
        if len(positions) > 1:
            self.report.duplicated.add(f"{name} is stored at {', '.join(map(str, positions))}")

    def _judge_acknowledged(
        self, writer: Writer, name: Name, outcome: SendOutcome, positions: list[StoredPosition]
    ) -> None:
        position = writer.position(outcome)
        if positions:
            if outcome.offset >= 0 and position not in positions:
                self.report.misplaced.add(
                    f"{name} has a receipt for {position} but is stored at {positions[0]}"
                )
            return
        doubt = self._explain_unjudged(outcome, position)
        if doubt:
            self._open(f"{name} at {position}", doubt)
            return
        reported_as = f" as {outcome.durability}" if outcome.durability else ""
        self.report.lost.add(f"{name}, acknowledged{reported_as} at {position}")
        self._lost_at[name] = writer.wall_ms(outcome.t)

    def _explain_unjudged(self, outcome: SendOutcome, position: StoredPosition) -> str:
        """Why a missing message proves no loss; empty where the reading must have found it."""
        # The message was sent through a proxy, whose receipt names no queue. So it is lost only if
        # it would be lost at both ends of every queue of the topic.
        if position.queue < 0:
            positions = [
                StoredPosition(*key, offset)
                for key, (queue, _) in self._queues.items()
                for offset in (0, queue.high)
                if key[0] == position.topic
            ]
            doubts = (self._explain_unjudged(outcome, one) for one in positions)
            return next(filter(None, doubts), "") if positions else "its topic was never read"
        chosen = self._queues.get((position.topic, position.broker, position.queue))
        if chosen is None:
            return "its queue was never read"
        queue, reader = chosen
        if not queue.complete:
            return "its queue was not read to its end"
        # The queue had the offsets from `low` up to `high` when its reading began. Retention may
        # have deleted a message below them, and one above them may have been stored later.
        if 0 <= position.offset < queue.low:
            return "its queue begins behind it by now"
        if position.offset >= queue.high and outcome.wall_ms >= reader.heading.wall_ms:
            return "it was acknowledged after the last reading began"
        return ""

    def _open(self, what: str, why: str) -> None:
        """Record a message that cannot be judged, with the reason."""
        self._why_open[why] += 1
        self.report.not_judged.add(f"{what}: {why}")

    def _judge_time(self, writer: Writer) -> None:
        """Measure the times in which no send was acknowledged, and the recovery from the fault."""
        report = self.report
        demands = self._demands
        if not writer.attempts:
            return
        gaps = gaps_of(writer)
        report.rto_s = max(report.rto_s or 0.0, gaps[0].seconds)
        report.gaps.extend(long_enough(gaps, writer, demands.gap_s))
        brokers = {o.broker for o in writer.outcomes.values() if o.how == "ok"}
        for broker in sorted(brokers):
            longest = gaps_of(writer, broker)[0].seconds
            known = report.rto_by_broker.get(broker, 0.0)
            report.rto_by_broker[broker] = max(known, longest)
        fault = demands.fault_wall_ms
        if fault is not None and writer.heading.t <= writer.at(fault) <= writer.ends_at():
            report.recoveries.append(recovery_of(writer, fault, demands.quiet_s))

    # -- stored messages -----------------------------------------------------------------------

    def _judge_found(self) -> None:
        """Find messages that were never sent, and those of writers without a ledger here."""
        for name in sorted(self._positions):
            writer = self._writers.get(name.writer)
            if writer is None:
                self.report.other_writers += len(self._positions[name])
            elif name.n not in writer.attempts:
                where = f"{name} at {self._positions[name][0]}"
                if writer.cut:
                    self._open(where, "its ledger is damaged")
                else:
                    self.report.phantom.add(f"{where}: its ledger has no such attempt")

    def _judge_order(self) -> None:
        """Find messages that are stored before one that was acknowledged before they were sent.

        Only messages of one writer and queue are compared. For example, if #1 was acknowledged at
        1.0 s and #2 was sent at 1.1 s, then #2 must have the higher offset. Sends that overlap in
        time may be stored in either order.
        """
        lines: dict[tuple[str, Queue], list[tuple[int, int]]] = {}
        for name, positions in self._positions.items():
            if name.writer in self._writers:
                topic, broker, number, offset = min(positions)
                key = (name.writer, (topic, broker, number))
                lines.setdefault(key, []).append((offset, name.n))
        for (by, queue), line in sorted(lines.items()):
            self._judge_line(self._writers[by], queue, sorted(line))

    def _judge_line(self, writer: Writer, queue: Queue, line: list[tuple[int, int]]) -> None:
        """Check the order of one writer's (offset, message number) pairs in one queue."""
        latest = float("-inf")
        ahead = 0
        for offset, n in line:
            outcome = writer.outcomes.get(n)
            attempt = writer.attempts.get(n)
            if outcome is not None and outcome.how == "ok" and latest > outcome.t:
                position = StoredPosition(*queue, offset)
                self.report.out_of_order.add(
                    f"{Name(writer.heading.writer, n)} at {position} is stored after #{ahead}, "
                    f"sent {latest - outcome.t:.3f} s after it was acknowledged"
                )
            if attempt is not None and attempt.t > latest:
                latest = attempt.t
                ahead = n

    def _judge_positions(self) -> None:
        """Find offsets with two messages: by receipts, and by all readings."""
        names: dict[StoredPosition, Name] = {}
        counted: set[tuple[StoredPosition, Name]] = set()  # A reading repeats what a receipt says.
        for position, name in self._list_reported_positions():
            known = names.setdefault(position, name)
            if known == name or self._is_replaced(name, by=known):
                continue
            if self._is_replaced(known, by=name):
                names[position] = name
            elif (position, name) not in counted:
                counted.add((position, name))
                self.report.conflicts.add(f"{position} is {known} and {name}")

    def _is_replaced(self, name: Name, *, by: Name) -> bool:
        """Whether a message is a loss that is allowed, and the other one may have come after it.

        If the other one was acknowledged first, two masters were writing at the same time.
        """
        if name not in self._lost_at or len(self._lost_at) > self._demands.lost_max:
            return False
        writer = self._writers.get(by.writer)
        outcome = None if writer is None else writer.outcomes.get(by.n)
        if writer is None or outcome is None or outcome.how != "ok":
            return True
        return self._lost_at[name] < writer.wall_ms(outcome.t)

    def _list_reported_positions(self) -> Iterator[tuple[StoredPosition, Name]]:
        for writer in self._sort_writers():
            for n in sorted(writer.outcomes):
                outcome = writer.outcomes[n]
                if outcome.how == "ok" and outcome.offset >= 0:
                    yield writer.position(outcome), Name(writer.heading.writer, n)
        for reader in self._readers:
            for found in reader.found:
                yield reader.position(found), Name(found.writer, found.n)

    # -- the verdict ---------------------------------------------------------------------------

    def _conclude(self) -> None:
        report = self.report
        demands = self._demands
        report.rpo_messages = report.lost.count
        if self._lost_at:
            report.rpo_s = (max(self._lost_at.values()) - min(self._lost_at.values())) / 1_000
        report.gaps.sort(key=lambda gap: (-gap.seconds, gap.writer))
        del report.gaps[GAPS_MAX:]
        broken = self._list_violations()
        self._doubt()
        report.reasons = [*broken, *self._doubts]
        if broken:
            report.verdict = "fail"
        else:
            report.verdict = "inconclusive" if self._doubts else "pass"
        assert not (report.verdict == "pass" and report.lost.count > demands.lost_max)

    def _list_violations(self) -> list[str]:
        report = self.report
        demands = self._demands
        broken = []
        for name, found in report.broken():
            allowed = demands.lost_max if name == "lost" else 0
            if found.count > allowed:
                limit = f", allowed {allowed}" if allowed else ""
                broken.append(f"{found.count} {name}{limit}")
        limit_s = demands.rto_max_s
        if limit_s is not None and report.rto_s is not None and report.rto_s > limit_s:
            broken.append(f"no send acknowledged for {report.rto_s:.3f} s, allowed {limit_s:g} s")
        for recovery in report.recoveries:
            if recovery.seconds is None:
                text = f"writer {recovery.writer}: sends never recovered after the fault"
                broken.append(text)
        return broken

    def _doubt(self) -> None:
        """Add the reasons why the evidence as a whole cannot prove a pass."""
        report = self.report
        doubts = self._doubts
        if not self._writers:
            doubts.append("no writer's ledger was given")
        elif not report.acknowledged:
            doubts.append("nothing was acknowledged, so nothing could be lost")
        if not self._readers:
            doubts.append("nothing was read back: run `broker-trio ledger read`")
        elif all(reader.ended is None for reader in self._readers):
            doubts.append("no read was completed")
        if self._demands.fault_wall_ms is not None and not report.recoveries:
            doubts.append("no writer was running at the time of the fault")
        for why, count in self._why_open.most_common():
            doubts.append(f"{count} messages could not be verified: {why}")
