"""Declares what a store calls when its commit log has been written, fsynced or dispatched.

The *pipeline* is the part of a broker that acts on those events: it replicates new bytes, responds
to waiting sends, and wakes pulls that wait for messages.

A broker builds its `Pipeline` (broker/pipeline.py) on a recovered store, so the store gets it
later, through `Store.attach_pipeline`. The store of a tool has none.
"""

from typing import Protocol

from broker_trio.store.entry import Entry


class StorePipeline(Protocol):
    """The broker's callbacks for when the commit log advances. No method may wait."""

    def advance_replication(self) -> None:
        """Let replication act on the bytes that have just been written or fsynced."""
        ...

    def handle_fsync(self) -> None:
        """Call `Store.confirm_flushed`, and respond to the sends that it confirms."""
        ...

    def wake_pulls(self, entries: list[Entry], /) -> None:
        """Respond to the pulls that wait for these records."""
        ...

    def has_filter(self, topic: str, queue_id: int, /) -> bool:
        """Return whether a pull with a filter waits at this queue.

        If so, `wake_pulls` gets each entry of a batch. Otherwise the last one is enough.
        """
        ...
