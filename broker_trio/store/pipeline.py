"""Declares what a store calls when its commit log has been written, fsynced or dispatched.

A broker builds its `Pipeline` (broker/pipeline.py) on a recovered store, so the store gets it
later, through `Store.attach_pipeline`. The store of a tool has none.
"""

from typing import Protocol

from broker_trio.store.entry import Entry


class StorePipeline(Protocol):
    """Takes sends and pulls further when the commit log advances. No method may wait."""

    def advance_replication(self) -> None:
        """Pass on what has just been written or fsynced."""
        ...

    def handle_fsync(self) -> None:
        """Call `Store.confirm_flushed`, and respond to the sends that it confirms."""
        ...

    def wake_pulls(self, entries: list[Entry], /) -> None:
        """Respond to the pulls that wait for these records."""
        ...

    def has_filter(self, topic: str, queue_id: int, /) -> bool:
        """Return whether a pull needs each entry of a batch. Else only the last is reported."""
        ...
