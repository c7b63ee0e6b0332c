"""Sends ledger messages at a changing rate, and judges them before retention deletes them.

    writer   | round 1 | round 2 | round 3 |
    reader             | 1       | 1, 2    | 2, 3

A round is judged twice, so that a failover just after it cannot take its last messages unnoticed.
Then its ledger is deleted.
"""

from itertools import count

import trio

from broker_trio import connect
from broker_trio.ops.ledger.file import load_paths
from broker_trio.ops.ledger.judge import judge
from broker_trio.ops.ledger.through_client import open_reader, open_writer, options_of
from broker_trio.ops.ledger.write import WritingPlan
from tests.bench.soak.record import SoakFailed
from tests.bench.soak.schedule import RATE_FACTORS, ROUND_S

MESSAGE_BYTES = 512
SEND_TIMEOUT_S = 5.0
READ_PATIENCE_S = 30.0


def ledger_topic(name):
    """Each set has a topic of its own, so that its sends cannot evade its faults."""
    return f"soak-ledger-{name}"


class LedgerLoad:
    """`roles_lock` keeps a failover out of a reading: a slave may report an earlier end."""

    def __init__(self, nameserver, name, directory, record, roles_lock):
        self._name = name
        self._topic = ledger_topic(name)
        self._nameserver = nameserver
        self._directory = directory
        self._record = record
        self._roles_lock = roles_lock
        directory.mkdir(parents=True)

    async def run(self, rate, ending):
        """Send until the event `ending` is set, and judge all that was sent."""
        options = options_of(WritingPlan(topic=self._topic), SEND_TIMEOUT_S)
        async with connect(self._nameserver, **options) as mq, trio.open_nursery() as nursery:
            # The writer waits for a reader that falls behind, since retention would not.
            written, to_judge = trio.open_memory_channel(0)
            nursery.start_soon(self._judge_rounds, mq, to_judge)
            async with written:
                for number in count():
                    factor = RATE_FACTORS[number % len(RATE_FACTORS)]
                    await written.send(await self._write(mq, number, rate * factor))
                    if ending.is_set():
                        return

    async def _write(self, mq, number, rate):
        path = self._directory / f"round-{number + 1}.ledger"
        plan = WritingPlan(topic=self._topic, rate=rate, size=MESSAGE_BYTES, seconds=ROUND_S)
        async with open_writer(mq, path, plan) as writer:
            await writer.run()
        self._record.count(self._name, "messages acknowledged", writer.tally.ok)
        self._record.client_errors.update(
            {f"send: {cause}": times for cause, times in writer.tally.causes.items()}
        )
        return path, writer.tally.ok

    async def _judge_rounds(self, mq, to_judge):
        earlier = []
        reading = self._directory / "read.ledger"
        async for path, acknowledged in to_judge:
            async with (
                self._roles_lock,
                open_reader(mq, reading, self._topic, READ_PATIENCE_S) as reader,
            ):
                await reader.run()
            report = await trio.to_thread.run_sync(_judge_files, [*earlier, path, reading])
            note_report(self._record, self._name, path.stem, report, acknowledged)
            for done in (*earlier, reading):
                done.unlink()
            earlier = [path]


def _judge_files(paths):
    return judge(load_paths(paths))


def note_report(record, name, round_name, report, acknowledged):
    """Count a round's messages as verified, or say why they are not. Raises `SoakFailed`."""
    reasons = "; ".join(report.reasons)
    ledger = f"{name}: the ledger of {round_name}"
    if report.verdict == "fail":
        examples = [found.examples[0] for _, found in report.broken() if found.count]
        raise SoakFailed(f"{ledger} fails: {reasons}, such as {'; '.join(examples)}")
    if report.verdict == "pass":
        record.count(name, "messages verified", acknowledged)
    else:
        record.doubts.append(f"{ledger} is inconclusive: {reasons}")
