"""Messages that Apache's broker left in delay levels above 18 are logged with their number."""

from structlog.testing import capture_logs

from broker.fakes import running
from broker_trio.broker.produce.delays import PATH
from broker_trio.model import names


def told(broker):
    with capture_logs() as logs:
        broker.parts.schedule.tell_foreign()
    return [(one["event"], one["messages_of_other_delay_levels"]) for one in logs]


async def test_what_waits_for_apaches_broker_is_told(autojump_clock, disk):
    """Only levels that this broker lacks count, and their offsets stay in the file."""
    disk.open(PATH, create=True).write_at(0, b'{"dataVersion":{},"offsetTable":{1:0,20:1}}')
    async with running(disk=disk) as broker:
        broker.put(level=3)
        assert told(broker) == []
        for _ in range(4):
            broker.put(names.SCHEDULE_TOPIC, 19)
        assert told(broker) == [("broker.undelivered", 3)]
        broker.parts.schedule.file.touch()
        await broker.parts.persister.persist_all()
        assert b"20:1" in disk.read(PATH)
