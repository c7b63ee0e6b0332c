"""Lets our store do what only Apache's does, so that its stores and logs can be made without it."""

from broker_trio.sim.disk import SimDisk
from broker_trio.store.entry import Appended
from broker_trio.store.store import Store
from tests.sim.store.store_workload import draft


async def put(store: Store, topic: str, queue_id: int, body: bytes) -> Appended:
    """Store a message, and wait until it is on disk and in its queue."""
    appended = store.appender.append(draft(body.hex(), topic, queue_id, body=body))
    store.write_out()
    await store.wait_flushed(appended.next_physical_offset)
    store.dispatch()
    return appended


def delete_topic(store: Store, topic: str) -> None:
    """Delete a topic's queues and leave no trace: a new topic of that name begins at offset 0."""
    for queue in store.queues.queues_of(topic):
        store.queues.removal.remove_queue(queue)
    store.queues._next.forget(topic)


def remove(disk: SimDisk, directory: str) -> None:
    """Remove a directory with everything in it."""
    for name in disk.list(directory):
        try:
            disk.read(f"{directory}/{name}")
        except IsADirectoryError:
            remove(disk, f"{directory}/{name}")
        else:
            disk.unlink(f"{directory}/{name}")
    disk.unlink(directory)


async def leave_as_apache(disk: SimDisk) -> None:
    """Remove the files that Apache's broker does not write, durably."""
    remove(disk, "broker_trio")
    await disk.sync_directory("")
