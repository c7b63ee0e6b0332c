"""Plants the bug of a replica that does not fsync its epoch."""

from typing import Any

import pytest

from broker_trio.broker.pair import replica as replicas
from broker_trio.broker.pair import state_file
from broker_trio.store import snapshot


def skips_the_epoch_fsync(patch: pytest.MonkeyPatch) -> None:
    """Writes pair.cbor and does not wait for the disk."""

    async def save(disk: Any, kept: Any) -> None:
        file = disk.open(state_file.STATE_PATH, create=True)
        file.truncate(0)
        file.write_at(0, snapshot.encode(kept))

    patch.setattr(replicas, "save_state", save)
