"""One store directory, opened by both makes in turn: nothing is lost, nothing doubled,
nothing moved.

    ours ──stop──▶ Apache ──stop──▶ ours        and the other way round; stop = SIGTERM, kill -9
      write         check, write      check

Both listen on the same port and roll after 256 KiB of log and 50 units of queue, so that each of
them reads many files of the other. What was pulled before a stop is compared byte for byte with
what is pulled after it: bodies, properties, offsets, times, hosts.

Beginning with Apache takes longest and shows least that is new: those are marked `oracle`, as
everything is that names Apache alone.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import pytest

from broker_trio.model.codes import RequestCode as Code
from broker_trio.runtime.disk import RealDisk
from broker_trio.store.index.file import HEADER, INDEX_DIRECTORY, IndexHeader
from broker_trio.store.recovery.checkpoint import load_checkpoint
from broker_trio.store.recovery.watermarks import load_watermarks
from broker_trio.wire.records.record import decode_records
from tests.interop import cache
from tests.interop.clusters import (
    BrokerSetup,
    ServerProcess,
    start_broker,
    start_nameserver,
)
from tests.interop.differ import Side, batch, create_topic, ext, pull, send
from tests.interop.raw import connected
from tests.interop.store_sides import APACHE, GROUP, OURS, SEGMENT, side_of
from tests.ports import take_port
from tests.waiting import let_last, wait_for

QUEUES: Final = 3
MESSAGES: Final = 160  # of each writing: more than three queue files and a segment
LARGE: Final = 40_000
PATIENCE_S: Final = 60.0
Records = dict[tuple[str, int], list[bytes]]


@dataclass
class Book:
    """What was acknowledged, and how it was pulled before the last stop."""

    bodies: list[bytes] = field(default_factory=list)
    delayed: list[bytes] = field(default_factory=list)
    keys: dict[str, bytes] = field(default_factory=dict)
    ids: dict[str, bytes] = field(default_factory=dict)
    pulled: Records = field(default_factory=dict)
    ends: dict[tuple[str, int], tuple[Any, ...]] = field(default_factory=dict)
    committed: int = -1


@dataclass
class Shared:
    """One store and whoever has it open."""

    directory: Path
    nameserver: ServerProcess
    setup: BrokerSetup

    def is_checkpointed(self, offset: int) -> bool:
        """Whether our broker has flushed the queues up to that record, and the index once."""
        marks = load_watermarks(RealDisk(str(self.setup.store)))
        return marks is not None and marks.queues_durable > offset and marks.indexed_durable > 0

    def find_doubled_offset(self) -> int | None:
        """The offset of the record that Apache will index again when it opens this killed store.

        Its recovery dispatches the end of the log again, and skips only the records before the
        last one in the index file's header. A file that ends after the checkpoint is rebuilt.
        """
        paths = sorted(self.setup.store.glob(f"{INDEX_DIRECTORY}/*"))
        if not paths:
            return None
        with paths[-1].open("rb") as file:
            header = IndexHeader(*HEADER.unpack(file.read(HEADER.size)))
        checkpoint = load_checkpoint(RealDisk(str(self.setup.store)))
        if checkpoint is None or header.item_count <= 1 or header.end_ms > checkpoint.index_ms:
            return None
        return header.end_physical

    def open(self, kind: str) -> ServerProcess:
        script = cache.apache() if kind == "apache" else None
        return start_broker(
            kind, self.directory / kind, self.nameserver.address, script, setup=self.setup
        )


@pytest.fixture
def shared(tmp_path: Path) -> Iterator[Shared]:
    cache.apache()
    nameserver = start_nameserver("ours", tmp_path / "nameserver")
    yield Shared(tmp_path, nameserver, BrokerSetup(take_port(), tmp_path / "store", OURS, APACHE))
    nameserver.stop()


def offset_of(message_id: str) -> int:
    """The commit log offset in a broker's message id."""
    return int(message_id[16:], 16)


@pytest.mark.parametrize("kill", [False, True], ids=["stopped", "killed"])
@pytest.mark.parametrize("first", ["ours", "apache"])
def test_a_store_goes_to_the_other_make_and_back(shared: Shared, first: str, kill: bool) -> None:
    """Three owners, each of which finds what those before it acknowledged."""
    second = "apache" if first == "ours" else "ours"
    book = Book()
    for turn, kind in enumerate((first, second, first)):
        doubled = shared.find_doubled_offset() if turn and kill and kind == "apache" else None
        server = shared.open(kind)
        try:
            with connected(server.address) as connection:
                side = side_of(server, shared.nameserver, connection)
                if turn:
                    check(side, book, doubled, killed=kill)
                write(side, book, turn)
                remember(side, book)
        except BaseException:
            server.stop(kill=True)
            raise
        server.stop(kill=kill)


def test_apache_finds_old_keys_in_a_store_that_ours_was_killed_on(shared: Shared) -> None:
    """The first message of a full segment, some seconds later, with the index file hardly begun.

    Apache reads only the newest segments again, so this key has to be in a file that it keeps.
    """
    server = shared.open("ours")
    try:
        with connected(server.address) as connection:
            side = side_of(server, shared.nameserver, connection)
            assert create_topic(side, "Plain").code == 0
            for number in range(SEGMENT // LARGE + 2):
                keys = {"UNIQ_KEY": f"ID{number}"}
                assert send(side, "Plain", bytes(LARGE), properties=keys).code == 0
            let_last("a gap longer than the margin of Apache's scan", 5)
            sent = send(side, "Plain", b"last", properties={"UNIQ_KEY": "IDlast"})
            assert sent.code == 0
            last = offset_of(str(sent.ext["msgId"]))
            wait_for(lambda: shared.is_checkpointed(last), "a checkpoint after the last message")
    finally:
        server.stop(kill=True)
    expected = [b"last", b"last"] if shared.find_doubled_offset() == last else [b"last"]
    server = shared.open("apache")
    try:
        with connected(server.address) as connection:
            side = side_of(server, shared.nameserver, connection)
            assert [one.body for one in query(side, "ID0")] == [bytes(LARGE)]
            eventually(lambda: [one.body for one in query(side, "IDlast")], expected, sorted)
    finally:
        server.stop()


# -- writing -----------------------------------------------------------------------------------


def write(side: Side, book: Book, turn: int) -> None:
    """Plain, keyed, tagged, large and batched messages; a delayed one that nobody sees before."""
    if not turn:
        assert create_topic(side, "Plain", readQueueNums=QUEUES, writeQueueNums=QUEUES).code == 0
        assert create_topic(side, "Delayed").code == 0
    for number in range(MESSAGES):
        name = f"{turn}-{number}"
        body = name.encode() + b"." * (LARGE if number == 7 else 1_000)
        properties = {"KEYS": f"key-{name}", "UNIQ_KEY": f"ID{name}", "TAGS": f"Tag{number % 2}"}
        response = send(side, "Plain", body, properties=properties, e=number % QUEUES)
        assert response.code == 0, response
        book.bodies.append(body)
        book.keys[f"key-{name}"] = book.keys[f"ID{name}"] = body
        book.ids[str(response.ext["msgId"])] = body
    assert send(side, "Plain", batch(4), Code.SEND_BATCH_MESSAGE, e=turn).code == 0
    book.bodies += [b"item"] * 4
    last = f"delayed-{turn}".encode()
    assert send(side, "Delayed", last, properties={"DELAY": "3"}).code == 0  # 10 s: the next owner
    book.delayed.append(last)
    book.committed = 5 * (turn + 1)
    fields = ext(consumerGroup=GROUP, topic="Plain", queueId=0, commitOffset=book.committed)
    pull(side, "Plain", 0)  # Apache knows a group once it pulled
    assert side.broker.ask(Code.UPDATE_CONSUMER_OFFSET, fields).code == 0


def remember(side: Side, book: Book) -> None:
    """Once readers see all of it: its bytes and its ends."""
    eventually(lambda: bodies(everything(side)), sorted(book.bodies), sorted)
    book.pulled, book.ends = everything(side), ends(side)


# -- checking ----------------------------------------------------------------------------------


def check(side: Side, book: Book, doubled: int | None, *, killed: bool) -> None:
    """All that the owners before acknowledged is here, once, and where it was."""
    assert everything(side) == book.pulled
    assert ends(side) == book.ends
    check_keys(side, book, doubled)
    for message_id, body in book.ids.items():
        response = side.broker.ask(Code.VIEW_MESSAGE_BY_ID, ext(offset=offset_of(message_id)))
        assert [one.body for one in decode_records(response.body)] == [body]
    check_offset(side, book, killed=killed)
    topic = side.broker.ask(Code.GET_TOPIC_CONFIG, ext(topic="Plain"))
    assert b'"readQueueNums":3' in topic.body.replace(b" ", b"")
    # How far a level was delivered is written every few seconds: a kill may repeat the last ones.
    eventually(lambda: delayed(side), book.delayed, once if killed else sorted)


def check_keys(side: Side, book: Book, doubled: int | None) -> None:
    """Each key finds its message once, but twice if that is at the offset `doubled`."""
    offsets = {body: offset_of(message_id) for message_id, body in book.ids.items()}
    for key, body in book.keys.items():
        expected = [body, body] if offsets[body] == doubled else [body]
        assert expected == [one.body for one in query(side, key)], key


def check_offset(side: Side, book: Book, *, killed: bool) -> None:
    """A group goes on where it was; after a kill where its offsets were last written."""
    fields = ext(consumerGroup=GROUP, topic="Plain", queueId=0)
    found = side.broker.ask(Code.QUERY_CONSUMER_OFFSET, fields)
    offset = int(found.ext.get("offset", "0"))
    assert offset <= book.committed
    assert killed or offset == book.committed


def everything(side: Side) -> Records:
    """Every record of every queue of the plain topic, as its bytes."""
    found: Records = {}
    for queue_id in range(QUEUES):
        records = found["Plain", queue_id] = list[bytes]()
        while len(records) < int(max_offset(side, "Plain", queue_id)):
            response = pull(side, "Plain", len(records), queueId=queue_id)
            assert response.code == 0, response
            records += split(response.body)
    return found


def split(body: bytes) -> list[bytes]:
    """Records one by one."""
    result = []
    while body:
        size = int.from_bytes(body[:4], "big")
        result.append(body[:size])
        body = body[size:]
    return result


def bodies(records: Records) -> list[bytes]:
    return [one.body for raw in records.values() for one in decode_records(b"".join(raw))]


def delayed(side: Side) -> list[bytes]:
    """What was delivered of the delayed topic."""
    if not int(max_offset(side, "Delayed", 0)):
        return []
    return [one.body for one in decode_records(pull(side, "Delayed", 0).body)]


def max_offset(side: Side, topic: str, queue_id: int) -> str:
    return str(
        side.broker.ask(Code.GET_MAX_OFFSET, ext(topic=topic, queueId=queue_id)).ext["offset"]
    )


def ends(side: Side) -> dict[tuple[str, int], tuple[Any, ...]]:
    """Each queue's first and next offset, and where its first message's time leads."""
    found: dict[tuple[str, int], tuple[Any, ...]] = {}
    for queue_id in range(QUEUES):
        fields = {"topic": "Plain", "queueId": queue_id}
        low = side.broker.ask(Code.GET_MIN_OFFSET, ext(**fields)).ext["offset"]
        first = side.broker.ask(Code.GET_EARLIEST_MSG_STORETIME, ext(**fields)).ext["timestamp"]
        by_time = side.broker.ask(
            Code.SEARCH_OFFSET_BY_TIMESTAMP, ext(**fields, timestamp=first, boundaryType="LOWER")
        ).ext["offset"]
        found["Plain", queue_id] = (low, max_offset(side, "Plain", queue_id), first, by_time)
    return found


def query(side: Side, key: str) -> list[Any]:
    """What has that key; a name of our ids is a unique key."""
    fields = ext(topic="Plain", key=key, maxNum=8, beginTimestamp=0, endTimestamp=1 << 42)
    if key.startswith("ID"):
        fields["_UNIQUE_KEY_QUERY"] = "true"
    return decode_records(side.broker.ask(Code.QUERY_MESSAGE, fields).body)


def once(found: list[bytes]) -> list[bytes]:
    """In order, and each of them once."""
    return sorted(set(found))


def eventually(
    poll: Callable[[], list[bytes]],
    expected: list[bytes],
    order: Callable[[list[bytes]], list[bytes]],
) -> None:
    """`poll` comes to give exactly that."""
    wait_for(
        lambda: order(poll()) == order(expected),
        lambda: f"{len(poll())} found, {len(expected)} expected",
        PATIENCE_S,
        pause_s=0.2,
    )
