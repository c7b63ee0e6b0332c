"""`broker-trio topic replay`: sends a topic's messages from backups to the running cluster.

`check_backups` serves `topic delete`: it tells the user how many of the topic's messages a replay
could bring back.
"""

import os
import shlex
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from hashlib import sha256
from pathlib import Path

import click
import msgspec

from broker_trio.cli.backup.options import backups_option, require_backups
from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.names import BrokerName, TopicName
from broker_trio.cli.common.output import print_result
from broker_trio.cli.common.progress import PacedProgress, moving_line
from broker_trio.cli.common.times import Rate, When
from broker_trio.model.names import group_of, is_system_topic
from broker_trio.ops.backup.locations import SHORT_PATIENCE_S, open_backups
from broker_trio.ops.connection.advice import next_command
from broker_trio.ops.connection.run import ClusterTarget, run
from broker_trio.ops.errors import Failure, SafetyRefusal
from broker_trio.ops.replay.coverage import measure_coverage
from broker_trio.ops.replay.run import replay_topic
from broker_trio.ops.replay.survey import ReplayRequest
from broker_trio.ops.user_directories import user_directory
from broker_trio.runtime.disk import RealDisk


@click.command()
@click.argument("name", type=TopicName())
@backups_option
@click.option("--to", "to_topic", type=TopicName(), help="Send to this topic instead of NAME.")
@click.option("--since", type=When(), help="Only messages stored at or after this time.")
@click.option(
    "--until", type=When(is_end=True), help="Only messages stored at or before this time."
)
@click.option("--taken-before", type=When(), help="Ignore backups that are newer than this time.")
@click.option("--broker", type=BrokerName(), default="", help="Only this broker's backups.")
@click.option("--to-broker", type=BrokerName(), default="", help="Send to this broker instead.")
@click.option("--cluster", default="", help="Read this cluster's backups, not the running one's.")
@click.option(
    "--resume-groups",
    is_flag=True,
    help="Let stopped consumer groups skip the replayed messages that they had already consumed.",
)
@click.option("--rate", type=Rate(), help="Maximum send rate, such as 500/s.")
@click.option("--dry-run", is_flag=True, help="Only count what would be sent.")
@cluster_command
def replay(
    *,
    name: str,
    backups: Path | None,
    to_topic: str | None,
    since: int | None,
    until: int | None,
    taken_before: int | None,
    broker: str,
    to_broker: str,
    cluster: str,
    resume_groups: bool,
    rate: float | None,
    dry_run: bool,
    target: ClusterTarget,
    as_json: bool,
) -> None:
    """Send a topic's messages from backups again.

    Each message keeps its id, keys, tag, properties and queue, and each queue keeps its order. A
    missing topic is created. Messages that the topic already has are skipped, so running the
    command again resumes an interrupted replay.
    """
    to_topic = to_topic or name
    if since is not None and until is not None and since > until:
        raise click.UsageError("--since is later than --until")
    if is_system_topic(name):
        raise click.UsageError(f"{name} is a system topic, which cannot be replayed")
    if is_system_topic(to_topic) or group_of(to_topic) is not None:
        raise click.UsageError(f"only brokers write to {to_topic}: name another topic with --to")
    if resume_groups and to_topic != name:
        raise click.UsageError("--resume-groups is for the topic's own groups, and takes no --to")
    request = ReplayRequest(
        topic=name,
        to_topic=to_topic,
        since_ms=since or 0,
        until_ms=until,
        taken_before_ms=taken_before,
        broker=broker,
        to_broker=to_broker,
        rate=rate or 0.0,
        dry_run=dry_run,
        cluster=cluster,
        resume_groups=resume_groups,
    )
    with _lock_topic(target, to_topic), moving_line() as line:
        work = partial(
            replay_topic,
            backups=require_backups(backups),
            request=request,
            show_progress=PacedProgress(line).show,
        )
        try:
            report = run(target, work, changes=not dry_run)
        except KeyboardInterrupt:
            if dry_run:
                raise
            text = "interrupted; a part of the messages may have been sent"
            raise Failure(text, "the same command sends the rest") from None
    print_result(report, *report.list_lines(), as_json=as_json)


@contextmanager
def _lock_topic(target: ClusterTarget, topic: str) -> Iterator[None]:
    """Allow one replay into a topic at a time on this machine: two would send duplicates.

    An earlier replay may still be running after its ssh session was lost.
    """
    key = sha256(repr((sorted(target.nameservers), topic)).encode()).hexdigest()
    directory = user_directory(os.environ, "STATE") / "replays" / key
    with closing(RealDisk(str(directory), nowait=False)) as disk:
        try:
            disk.lock()
        except BlockingIOError as error:
            text = f"another replay into topic {topic} runs on this machine"
            raise SafetyRefusal(text, "wait until it has ended, or end it") from error
        yield


class BackupNote(msgspec.Struct, frozen=True, kw_only=True):
    """What `topic delete` says about backups. `saved` is None if they were not checked."""

    text: str
    saved: int | None = None
    command: str = ""


def check_backups(target: ClusterTarget, topic: str, backups: Path | None) -> BackupNote:
    """Count the topic's messages in the backups. Their failure must not prevent a deletion."""
    if backups is None:
        return BackupNote(text="no backup was checked: --backups names them")
    try:
        storage = open_backups(backups, SHORT_PATIENCE_S)
        found = run(target, partial(measure_coverage, backups=storage, topic=topic))
    except Failure as error:
        return BackupNote(text=f"the backups could not be checked: {error.message}")
    text = f"the backups have {found.saved} of these {found.messages} messages"
    if found.problems:
        text += f" ({'; '.join(found.problems)})"
    elif found.saved < found.messages:
        text += ", and the others need a later backup"
    if not found.saved:
        return BackupNote(text=text, saved=0)
    words = ["broker-trio", "topic", "replay", topic, "--since", str(found.first_ms)]
    # Only brokers write to a group's retry or dead-letter topic. So the command replays into an
    # ordinary one, for example %DLQ%shop into _DLQ_shop.
    if group_of(topic) is not None:
        words += ["--to", topic.replace("%", "_")]
    command = next_command(shlex.join([*words, "--backups", str(backups.absolute())]), target)
    return BackupNote(text=text, saved=found.saved, command=command)
