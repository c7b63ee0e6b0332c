"""`broker-trio consume`: prints a topic's messages, and commits the group's offsets behind them.

One task a queue pulls, prints and commits, in this order: a message is committed only after it was
written out, so that a broken pipe or a kill prints some again and loses none. Without `--follow` a
queue ends at the offset that was its end at the beginning. With it, a queue or a lite topic is read
on at its new master after a switchover or a failover.
"""

import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import Final, TypeVar

import click
import trio

from broker_trio.cli.common import streams
from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.confirmation import at_terminal, typed_again
from broker_trio.cli.common.names import GroupName, TopicName
from broker_trio.cli.common.output import print_json
from broker_trio.client.access.refusals import is_denied
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.lite.messages import LiteTopicReader, LiteTopicWalk
from broker_trio.client.consume.group_calls import GroupCalls, Pulled, readable
from broker_trio.client.consume.sql_filter import SqlFilter, sql
from broker_trio.client.consume.tag_filter import Filter, TagFilter
from broker_trio.client.errors import DEPOSED, BrokerRefused, NoAnswer, NoRoute, Unreachable
from broker_trio.client.routes.nameservers import Nameservers, masters
from broker_trio.model.errors import BodyUnreadable, ClientError
from broker_trio.model.message import MessageExt
from broker_trio.model.names import CONSUME_GROUP
from broker_trio.model.route import MessageQueue
from broker_trio.model.sql.compiler import compile_sql
from broker_trio.ops.connection.advice import next_command
from broker_trio.ops.connection.run import ClusterTarget, run
from broker_trio.ops.errors import Failure, SafetyRefusal, sole_error
from broker_trio.ops.text import escape_controls
from broker_trio.ops.views.messages import message_to_json
from broker_trio.wire.records.properties import format_properties

HOLD_MS: Final = 15_000
IDLE_S: Final = 1.0
OUTAGE_S_MAX: Final = 60.0  # how long `--follow` retries an unreachable broker

T = TypeVar("T")


@dataclass(slots=True)
class Printing:
    """How messages are printed, and how many are left to print (None: without limit)."""

    as_json: bool
    left: int | None
    printed: int = 0

    @property
    def done(self) -> bool:
        return self.left == 0

    def take(self, message: MessageExt) -> None:
        """Print one message. Raises `BodyUnreadable`, except as JSON, which includes the error."""
        if self.as_json:
            print_json(message_to_json(message))
        elif sys.stdout.isatty():
            text = escape_controls(message.body.decode(errors="backslashreplace"))
            sys.stdout.buffer.write(text.encode() + b"\n")
        else:
            sys.stdout.buffer.write(message.body + b"\n")
        self.printed += 1
        if self.left is not None:
            self.left -= 1

    def flush(self) -> None:
        sys.stdout.buffer.flush()


@click.command()
@click.argument("topic", type=TopicName())
@click.option(
    "--group",
    type=GroupName(),
    default=CONSUME_GROUP,
    show_default=True,
    help="The consumer group whose offsets are used.",
)
@click.option(
    "--tag",
    "--tags",
    "tags",
    default="*",
    show_default=True,
    help="Only messages with this tag, or with one of several: 'TagA || TagB'.",
)
@click.option("--sql", "expression", help="Select by properties, as in 'price > 10'.")
@click.option("--lite-topic", metavar="NAME", help="Only this lite topic; commits nothing.")
@click.option("--from-first", is_flag=True, help="A new group starts at the oldest message.")
@click.option("--follow", is_flag=True, help="Keep waiting for new messages at the end.")
@click.option("--count", type=click.IntRange(1), help="Stop after this many messages.")
@click.option("--no-commit", is_flag=True, help="Do not commit the group's offsets.")
@click.option(
    "--yes", is_flag=True, help="Do not ask for confirmation if the group has members online."
)
@cluster_command
def consume(
    *,
    topic: str,
    group: str,
    tags: str,
    expression: str | None,
    lite_topic: str | None,
    from_first: bool,
    follow: bool,
    count: int | None,
    no_commit: bool,
    yes: bool,
    as_json: bool,
    target: ClusterTarget,
) -> None:
    """Print the messages of TOPIC that GROUP has not consumed yet, one body per line.

    A new group starts at the end unless --from-first is given. The command does not join the group,
    so two commands that run at once both get all messages, in order within each queue. If the group
    has members online, it asks for confirmation on a terminal and warns otherwise.

    A lite topic is printed from its first message, or from the offset of the lite group GROUP.
    """
    if expression is not None and tags != "*":
        raise click.UsageError("give --tag or --sql; in SQL the tag is the property TAGS")
    streams.end_with_reader()
    printing = Printing(as_json, count)
    # `CONSUME_GROUP` is this command's own default. Any other group may belong to an application,
    # whose members would miss the messages that are committed here.
    if group != CONSUME_GROUP and lite_topic is None and not no_commit and not yes:
        confirm_beside_members(target, topic, group)

    async def work(cluster: Cluster) -> None:
        calls = GroupCalls(cluster.calls, group)
        wanted = parse_filter(tags, expression)
        if lite_topic is not None:
            reader = await open_lite_topic(cluster, topic, lite_topic)
            starts = {} if group == CONSUME_GROUP else await reader.find_group_offsets(group)
            requests = LiteRequests(cluster.nameservers, topic, reader, follow=follow)
            await print_lite_topic(reader, requests, starts, wanted, printing, follow=follow)
            return
        queues = readable(topic, await cluster.nameservers.route(topic))
        addresses = QueueAddresses(cluster.nameservers, topic)
        readers = [
            QueueReader(calls, addresses, queue, address, wanted)
            for queue, address in queues.items()
        ]
        await read_queues(readers, printing, from_first, follow=follow, commit=not no_commit)

    try:
        with advising_a_group(target.identity.user):
            run(target, work)
    except KeyboardInterrupt:  # the normal end of --follow; without it, the rest was not read
        click.echo(f"{printing.printed} messages", err=True)
        if not follow:
            raise
        return
    if not as_json and sys.stderr.isatty():
        click.echo(f"{printing.printed} messages", err=True)


def parse_filter(tags: str, expression: str | None) -> Filter:
    """The filter of --tag or --sql. Raises `InvalidArgument`."""
    if expression is not None:
        return sql(expression)
    wanted = TagFilter.parse(tags)
    if wanted.warning:
        click.echo(f"warning: {wanted.warning}", err=True)
    return wanted


def confirm_beside_members(target: ClusterTarget, topic: str, group: str) -> None:
    """Warn if the group has members online, which may miss what this command commits.

    At a terminal, also ask for confirmation. Raises `SafetyRefusal`.
    """

    async def count_members(cluster: Cluster) -> int:
        calls = GroupCalls(cluster.calls, group)
        found = set[str]()
        for address in set(readable(topic, await cluster.nameservers.route(topic)).values()):
            with suppress(ClientError):  # the group is not online there, or reading fails as well
                found.update((await calls.members(address)).client_ids)
        return len(found)

    if not (count := run(target, count_members)):
        return
    advice = next_command(typed_again("--no-commit"), target)
    click.echo(
        f"warning: group {group} has {count} member{'s' * (count > 1)} online, and this command "
        f"commits its offsets: they may miss what it prints\n   or: {advice}",
        err=True,
    )
    if at_terminal() and not click.confirm("Consume anyway?", err=True):
        raise SafetyRefusal("nothing was consumed", advice)


@contextmanager
def advising_a_group(user: str) -> Iterator[None]:
    """Advise `--group` if the account may not consume as the default group.

    The broker would advise granting that right, but the user has probably forgotten the option.
    """
    try:
        yield
    except Failure as error:
        cause = error.__cause__
        if isinstance(cause, BaseExceptionGroup):
            cause = sole_error(cause)
        if cause is None or not is_denied(cause, group=CONSUME_GROUP):
            raise
        text = f"{user} may not consume as the default group {CONSUME_GROUP}"
        raise Failure(text, "--group GROUP, with a group on which it has the right Sub") from error


class ReadOutage:
    """Limits how long `--follow` retries something that cannot be read, and warns of it once."""

    def __init__(self, subject: str) -> None:
        self._subject = subject
        self._give_up_at: float | None = None

    @property
    def has_begun(self) -> bool:
        return self._give_up_at is not None

    def end(self) -> None:
        self._give_up_at = None

    async def wait_or_raise(self, error: ClientError) -> None:
        """Wait for the next attempt. Raises `error` once the outage has lasted `OUTAGE_S_MAX`."""
        if self._give_up_at is None:
            self._give_up_at = trio.current_time() + OUTAGE_S_MAX
            text = f"cannot read {self._subject}, retrying for {OUTAGE_S_MAX:g} s: {error}"
            click.echo(f"warning: {escape_controls(text)}", err=True)
        elif trio.current_time() >= self._give_up_at:
            raise error
        await trio.sleep(IDLE_S)


def is_lasting_refusal(error: ClientError) -> bool:
    """Return whether asking the same broker again cannot help, as when a right is missing."""
    return isinstance(error, BrokerRefused) and error.code not in DEPOSED


class QueueAddresses:
    """Looks up where a topic's queues are read, with one request for all that need it."""

    def __init__(self, nameservers: Nameservers, topic: str) -> None:
        self._nameservers = nameservers
        self._topic = topic
        self._addresses: dict[MessageQueue, str] = {}
        self._asked_at = float("-inf")
        self._asking = trio.Lock()

    async def fetch(self, age_s_max: float = 0.0) -> dict[MessageQueue, str]:
        """Return the address of each queue, or of none while there is no route."""
        oldest = trio.current_time() - age_s_max
        async with self._asking:
            if self._asked_at < oldest:
                self._asked_at = trio.current_time()
                try:
                    route = await self._nameservers.route(self._topic)
                    self._addresses = readable(self._topic, route)
                except (NoRoute, Unreachable):
                    self._addresses = {}
        return self._addresses


class QueueReader:
    """Reads one queue from the group's committed offset on."""

    def __init__(
        self,
        calls: GroupCalls,
        addresses: QueueAddresses,
        queue: MessageQueue,
        address: str,
        wanted: Filter,
    ) -> None:
        self._calls = calls
        self._addresses = addresses
        self._queue = queue
        self._address = address
        self._wanted = wanted
        self._offset = 0  # The next pull begins here.
        self._committed = 0
        self._end = 0
        self._outage = ReadOutage(str(queue))

    async def begin(self, from_first: bool, *, follow: bool, commit: bool) -> None:
        """Find the offset to read from, and commit it for a group that has none."""
        calls = self._calls
        queue = self._queue
        address = self._address
        begin, end = await calls.bounds(address, queue)
        position = await calls.position(address, queue)
        committed = position.committed
        # If the group has started in another queue of the topic, `limit` lowers the start, so that
        # no message since then is skipped.
        start = begin if from_first else position.limit(end)
        offset = start if committed is None else committed
        if commit and committed is None and (follow or offset < end):
            await calls.pull(address, queue, end, count=1)  # only a pull creates the group
            await calls.commit(address, queue, offset)
        self._offset = offset
        self._committed = offset
        self._end = end

    async def read(self, printing: Printing, *, follow: bool, commit: bool) -> None:
        """Print until the count is reached or the queue's present end; `follow` goes on there."""
        # With --no-commit in an application's group, filter here and not at the broker. The broker
        # would take the filter for the group's own, and report a lower lag for it.
        filters_here = not commit and self._calls.group != CONSUME_GROUP
        asked = parse_filter("*", None) if filters_here else self._wanted
        matches = make_matcher(self._wanted) if filters_here else lambda _message: True
        while not printing.done and (follow or self._offset < self._end):
            offset = self._offset
            # With --follow the broker holds an empty pull. A retry is not held, because the failed
            # request may have been a commit, which is repeated only after this pull.
            wait_ms = HOLD_MS if follow and not self._outage.has_begun else 0
            try:
                pulled = await self._calls.pull(
                    self._address, self._queue, offset, filter=asked, wait_ms=wait_ms
                )
                await self._print_and_commit(pulled, matches, printing, commit=commit)
            except (Unreachable, NoAnswer, BrokerRefused) as error:
                if not follow or printing.done:
                    raise
                await self._prepare_retry(error)
                continue
            self._outage.end()
            if pulled.at_end and not follow:
                return
            # A slave redirects to its master by asking for the same pull again.
            is_redirected = not pulled.at_end and pulled.next_offset == offset
            if is_redirected:
                await self._renew_address()

    async def _print_and_commit(
        self,
        pulled: Pulled,
        matches: Callable[[MessageExt], bool],
        printing: Printing,
        *,
        commit: bool,
    ) -> None:
        self._offset = pulled.next_offset
        unreadable = None
        for message in filter(matches, pulled.messages):
            if printing.done:
                self._offset = message.queue_offset
                break
            try:
                printing.take(message)
            except BodyUnreadable as error:
                self._offset = message.queue_offset
                unreadable = error
                break
        printing.flush()
        if commit and self._offset != self._committed:
            # Another queue may see the count reached, and cancel this one after it printed.
            with trio.CancelScope(shield=True):
                await self._calls.commit(self._address, self._queue, self._offset)
            self._committed = self._offset
        if unreadable is not None:  # the messages before it are committed, this one stays
            raise unreadable

    async def _prepare_retry(self, error: ClientError) -> None:
        """Look for the queue's new master. Raises the error if another attempt cannot help."""
        failed_address = self._address
        is_refused = is_lasting_refusal(error)
        # A refusal ends the command unless the master has changed, so it needs a new route.
        await self._renew_address(0.0 if is_refused else IDLE_S)
        if is_refused and self._address == failed_address:
            raise error
        await self._outage.wait_or_raise(error)

    async def _renew_address(self, age_s_max: float = 0.0) -> None:
        # Without a route the old address stays, and the next pull there reports what is wrong.
        self._address = (await self._addresses.fetch(age_s_max)).get(self._queue, self._address)


async def read_queues(
    readers: list[QueueReader], printing: Printing, from_first: bool, *, follow: bool, commit: bool
) -> None:
    """Read all queues concurrently, after each has found its start offset.

    One queue alone may reach --count, and the next run must still find an offset in all of them.
    """
    async with trio.open_nursery() as nursery:
        for reader in readers:
            nursery.start_soon(partial(reader.begin, from_first, follow=follow, commit=commit))
    async with trio.open_nursery() as nursery:

        async def read(reader: QueueReader) -> None:
            await reader.read(printing, follow=follow, commit=commit)
            if printing.done:
                nursery.cancel_scope.cancel()

        for reader in readers:
            nursery.start_soon(read, reader)


async def open_lite_topic(cluster: Cluster, parent: str, name: str) -> LiteTopicReader:
    addresses = await cluster.admin.brokers.readable_of_topic(parent)
    return LiteTopicReader(cluster.calls, addresses, parent, name)


def report_damaged(reader: LiteTopicReader) -> None:
    if reader.damaged:
        click.echo(f"warning: {reader.damaged} damaged messages were left out", err=True)
        reader.damaged = 0


class LiteRequests:
    """Makes the requests of a lite topic's reader, and with `follow` repeats them in an outage."""

    def __init__(
        self, nameservers: Nameservers, parent: str, reader: LiteTopicReader, *, follow: bool
    ) -> None:
        self._nameservers = nameservers
        self._parent = parent
        self._reader = reader
        self._follow = follow
        self._outage = ReadOutage(f"the lite topic of {parent}")

    async def make(self, request: Callable[[], Awaitable[T]]) -> T:
        while True:
            try:
                result = await request()
            except (Unreachable, NoAnswer, BrokerRefused) as error:
                if not self._follow or is_lasting_refusal(error):
                    raise
                await self._outage.wait_or_raise(error)
                await self._move_to_masters()
            else:
                self._outage.end()
                return result

    async def _move_to_masters(self) -> None:
        """Read from the masters that the route has now, and keep the other brokers' addresses.

        A slave is no substitute. It may lack printed messages, which looks like an expired lite
        topic, and that is printed from its start.
        """
        with suppress(NoRoute, Unreachable):  # The next request reports what is wrong.
            route = await self._nameservers.route(self._parent)
            for broker, address in masters(route).items():
                self._reader.addresses[MessageQueue(self._parent, broker, 0)] = address


async def print_lite_topic(
    reader: LiteTopicReader,
    requests: LiteRequests,
    starts: dict[MessageQueue, int],
    wanted: Filter,
    printing: Printing,
    *,
    follow: bool,
) -> None:
    """Print up to the count or the present end; `follow` then asks again each second.

    A *lite topic* is a small ordered queue inside a topic. `starts` has the offset at which to
    begin on each broker, by default 0.
    """
    matches = make_matcher(wanted)

    async def find_stored() -> dict[MessageQueue, range]:
        return (await reader.find_stored()).all()

    while True:
        unread = {}
        for queue, stored in (await requests.make(find_stored)).items():
            start = starts.get(queue, 0)
            # A start beyond the end means that the lite topic has expired and begun at 0 again. All
            # that it has now is unread.
            unread[queue] = stored if start > stored.stop else range(start, stored.stop)
        walk = LiteTopicWalk(reader, unread)
        while (message := await requests.make(partial(anext, walk, None))) is not None:
            if matches(message):
                printing.take(message)
            if printing.done:
                break
        printing.flush()
        report_damaged(reader)
        if printing.done or not follow:
            return
        starts = {queue: offsets.stop for queue, offsets in unread.items()}
        await trio.sleep(IDLE_S)


def make_matcher(wanted: Filter) -> Callable[[MessageExt], bool]:
    """Return a client-side filter, for lite topics and for pulls that carry no filter."""
    if not isinstance(wanted, SqlFilter):
        return lambda message: bool(wanted.only([message]))
    selector = compile_sql(wanted.expression)
    return lambda message: selector.matches(format_properties(message.properties))
