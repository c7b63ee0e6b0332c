"""No content of the files of events stops a server, and each missing event is counted."""

import random
import zlib

import msgspec

from broker_trio.sim.disk import SimDisk
from broker_trio.timeline.files import CURRENT_PATH, RANGE_PATH, EventFiles
from broker_trio.wire.events import ChangedValue, EventPage, ServerEvent, decode_event_page
from tests.fuzz.mutate import mutate, survives
from tests.seeds import short_and_long

EVENTS = [
    ServerEvent(
        at_ms=at, kind="change", text="é", changes=(ChangedValue("Group:g", "t/0", None, at),)
    )
    for at in range(4)
]


def load_damaged(path, damage):
    disk = SimDisk(random.Random(0))
    files = EventFiles(disk)
    for event in EVENTS:
        files.add(event)
    files.save()
    data = damage(disk.read(path))
    disk.unlink(path)
    disk.open(path, create=True).write_at(0, data)
    files = EventFiles(disk)
    files.load()
    return files


@short_and_long(1, 300, 30_000)
def test_damaged_file_gives_only_true_events_and_counts_the_others(seed, rounds):
    rng = random.Random(seed)
    for _ in range(rounds):
        files = load_damaged(CURRENT_PATH, lambda data: mutate(rng, data, [data]))
        assert all(line.decode_event() == EVENTS[line.number - 1] for line in files.lines)
        assert len(files.lines) + files.lost_count == len(EVENTS)


@short_and_long(1, 300, 30_000)
def test_nonsense_with_a_right_checksum_stops_no_recording(seed, rounds):
    rng = random.Random(seed)

    def forge(data):
        texts = [mutate(rng, line[9:], [data]) for line in data.split(b"\n") if line.strip()]
        return b"".join(b"%08x %s\n" % (zlib.crc32(text), text) for text in texts)

    for _ in range(rounds):
        files = load_damaged(rng.choice([CURRENT_PATH, RANGE_PATH]), forge)
        files.add(EVENTS[0])
        files.save()
        assert [line.decode_event() for line in files.lines][-1] == EVENTS[0]
        assert files.lost_count >= files.unsaved_count == 0


@short_and_long(1, 1_000, 30_000)
def test_damaged_response_is_a_page_or_a_protocol_error(seed, rounds):
    rng = random.Random(seed)
    body = msgspec.json.encode(EventPage(server="b", events=EVENTS))
    results = {survives(decode_event_page, mutate(rng, body, [body])) for _ in range(rounds)}
    assert results == {True, False}
