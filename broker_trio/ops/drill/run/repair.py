"""Watches the drill `corrupt_disk`: chooses its message, verifies both copies, proves the repair.

That drill flips a bit of one stored message on the disk of a running master, which must then repair
it from its slave. `prove_repair` runs in the process that observes the drill. POSITION below is the
message's offset in the commit log.

The conductor, which damages the message, requests this work with marks. The replies are marks too.

request               reply
verify                verified POSITION, or not_verified
repair                repaired, or not_repaired
"""

from typing import Final

from broker_trio.client.admin.admin import Admin
from broker_trio.client.admin.integrity.damage import describe_remaining_damage
from broker_trio.client.errors import ClientError
from broker_trio.ops.drill.conductor.marks import MarkFile
from broker_trio.ops.drill.records import DrillRun
from broker_trio.ops.drill.run.polling import until
from broker_trio.ops.drill.wording import replica_text
from broker_trio.ops.errors import Failure
from broker_trio.wire.integrity import IntegrityReport, VerifyRequest

BYTES_PER_S: Final = 64 << 20


async def prove_repair(admin: Admin, run: DrillRun, marks: MarkFile) -> None:
    """Reply to the request `verify` before the damage, and to `repair` after it."""
    await until(lambda: marks.latest("verify"))
    try:
        record = await _choose_message(admin, run)
        await _verify_copy(admin, run, run.slave, record)
        before = await _verify_copy(admin, run, run.master, record)
    except (ClientError, Failure) as error:
        marks.add("not_verified", str(error))
        return
    marks.add("verified", str(record.start))
    await until(lambda: marks.latest("repair"))
    try:
        after = await _verify_copy(admin, run, run.master, record)
        marks.add(
            "repaired", f"{replica_text(run.master, run)} {describe_repair(before, after, record)}"
        )
    except (ClientError, Failure) as error:
        marks.add("not_repaired", str(error))


async def _choose_message(admin: Admin, run: DrillRun) -> range:
    """Return the log offsets of a message of this run, which is read back at the end."""
    address = run.replicas[run.master]
    for queue in await admin.offsets.queues(run.topic):
        if queue.broker_name == run.pair:
            begin, end = await admin.offsets.bounds(queue, address)
            page = await admin.messages.read(queue, address, max(begin, end - 2), 1)
            for message in page.messages:
                return range(message.physical_offset, message.physical_offset + message.size)
    raise Failure(f"{run.master} has no message of {run.topic}")


async def _verify_copy(admin: Admin, run: DrillRun, who: str, record: range) -> IntegrityReport:
    """Have a replica verify its log from this record on.

    Raises `Failure` unless the replica's copy is good, and equals the other one.
    """
    request = VerifyRequest(bytes_per_s=BYTES_PER_S, from_offset=record.start)
    report = await admin.stores.verify(run.replicas[who], request)
    # The figures of the verification that was just requested.
    last = report.last
    assert last is not None
    if problem := describe_remaining_damage(report):
        raise Failure(f"{who} {problem}")
    if last.compare_problem or last.from_offset + last.compared_bytes < record.stop:
        reason = last.compare_problem or f"only {last.compared_bytes} bytes are known to be equal"
        raise Failure(f"{who} has not compared the message with the other replica: {reason}")
    return report


def describe_repair(before: IntegrityReport, after: IntegrityReport, record: range) -> str:
    """Say how the record was repaired.

    Raises `Failure` unless the store reports a new repair of this record, and no loss.
    """
    if after.lost_count != before.lost_count:
        raise Failure(f"{after.lost_count - before.lost_count} messages were given up")
    for finding in after.findings:
        overlaps = finding.position < record.stop and record.start < finding.position + finding.size
        if finding.outcome == "repaired" and overlaps and finding not in before.findings:
            return f"repaired {finding.size} bytes at {finding.position} of {finding.path}"
    raise Failure(f"no repair at offset {record.start} was reported")
