"""Checks the files that a run left on a disk: they open, and consume queues can be rebuilt.

At the end of a simulated run, `check_store_files` takes these steps for each broker, and expects
the result on the right:

    open the files                          recovery succeeds, every record of every queue is good
    compare with the history                the same messages, topic by topic, offset by offset
    delete all derived files, open again    the same queues, rebuilt from the commit log alone

The check opens the real store on the simulated disk after the broker has exited. *Derived* files
are those that a store can rebuild, such as consume queues and the key index. The history holds the
messages that a client read from the running broker at the end of the run.

A `Violation` names an invariant: I5 (an offset always holds the same message), I16 (no reader gets
a damaged message) or I51 (damaged files are repaired, and here: only those).
"""

from typing import Final

import trio

from broker_trio.runtime.seams import Disk
from broker_trio.sim.world import Node, World
from broker_trio.store import snapshot
from broker_trio.store.config import StoreConfig
from broker_trio.store.integrity.findings import INTEGRITY_PATH, IntegrityState
from broker_trio.store.store import Store
from broker_trio.store.user import NoBroker
from broker_trio.wire.records.record import decode_record
from tests.simulator.checkers.verdict import Violation
from tests.simulator.cluster.history import History

DERIVED: Final = ("consumequeue", "index", "broker_trio")  # directories
HOST: Final = b"\x0a\x00\x00\x01\x00\x00\x2a\x9f"  # 10.0.0.1:10911, as records store it

Bodies = dict[tuple[str, int, int], bytes]
"""(topic, queue id, queue offset) to a message's body."""


async def check_store_files(
    node: Node, config: StoreConfig, history: History, broker: str = ""
) -> None:
    """Check the files of a node that does not run. Raises `Violation`, or an error of the store.

    `broker`: the broker name, if it is not the node's.
    """
    assert not node.running, f"{node.name} still runs"
    node.disk.restart()
    as_left = await _read_store(node, config)
    for placed in history.final:
        if placed.broker != (broker or node.name):
            continue
        key = (placed.topic, placed.queue_id, placed.offset)
        if as_left.get(key) != placed.body:
            raise Violation("I5", f"{node.name}: {key} is another message in the files")
    _throw_away(node)
    rebuilt = await _read_store(node, config)
    if rebuilt != as_left:
        differing = sorted({key for key, _ in rebuilt.items() ^ as_left.items()})[:3]
        raise Violation("I5", f"{node.name}: rebuilt queues differ: {differing}")
    node.disk.crash(power=False)  # leave the machine off, as it was found


def check_no_false_findings(world: World) -> None:
    """Check that no store reports a repair or a loss, unless the run has damaged a disk.

    A needless repair would hide a bug, such as a missing fsync.
    """
    if any(fault.what == "damage" or fault.what.startswith("EIO") for fault in world.struck):
        return
    for node in world.nodes.values():
        state = snapshot.decode(node.disk.peek_device(INTEGRITY_PATH), IntegrityState)
        if state is not None and (findings := [*state.losses, *state.repairs]):
            raise Violation("I51", f"{node.name} was not damaged, but has found {findings[0]}")


async def _read_store(node: Node, config: StoreConfig) -> Bodies:
    """Open the store and read all its messages."""
    node.disk.restart()
    store = Store(node.disk, node.clock, node.entropy, config, HOST)
    store.attach(NoBroker())
    bodies: Bodies = {}
    async with trio.open_nursery() as nursery:
        await nursery.start(store.run)
        for queue in store.queues:
            low = queue.min_offset
            high = queue.max_offset
            for offset in range(low, high):
                unit = queue.unit_at(offset)
                assert unit is not None, f"{node.name}: no unit at {queue.topic} {offset}"
                data = await store.reader.record_at(unit.physical_offset)
                if data is None:
                    what = f"{queue.topic}/{queue.queue_id}@{offset}"
                    raise Violation("I16", f"{node.name}: no good record for {what}")
                message = decode_record(data)
                if (message.topic, message.queue_offset) != (queue.topic, offset):
                    raise Violation("I5", f"{node.name}: {queue.topic}@{offset} is {message}")
                bodies[queue.topic, queue.queue_id, offset] = message.stored_body
        nursery.cancel_scope.cancel()
    return bodies


def _throw_away(node: Node) -> None:
    """Delete all derived files, but not the commit log."""
    node.disk.restart()
    for directory in DERIVED:
        for path in files(node.disk, directory):
            node.disk.unlink(path)


def files(disk: Disk, directory: str) -> list[str]:
    """All files below a directory."""
    found = []
    for name in disk.list(directory):
        path = f"{directory}/{name}"
        try:
            found += files(disk, path)
        except NotADirectoryError:
            found.append(path)
    return found
