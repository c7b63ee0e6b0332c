"""Gives `backup drill` a directory to restore into, and keeps it from filling a broker's disk.

`backup drill` proves a backup by a trial restore, possibly on a disk that a live broker uses. The
command wraps that in `open_work_space`, which deletes the restored data afterwards. run.py calls
`require_room` before it restores, and runs `watch` meanwhile.
"""

import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Final, final

import trio

from broker_trio.model.parse.sizes import size_text
from broker_trio.ops.errors import SafetyRefusal
from broker_trio.runtime.disk import RealDisk

# The estimated size of queues and indexes, as a share of the log's. `watch` catches any excess.
DERIVED_SHARE: Final = 0.3
SPARE_BYTES: Final = 64 << 20
WATCH_S: Final = 0.2


@final
class WorkSpace:
    """An empty `directory` on a disk that may be filled up to `percent_max`."""

    def __init__(self, disk: RealDisk, percent_max: int) -> None:
        self.directory = Path(disk.root) / "restored"
        self._disk = disk
        self._percent_max = percent_max

    def _measure_room(self) -> int:
        usage = self._disk.usage()
        return usage.free - usage.total * (100 - self._percent_max) // 100

    def require_room(self, log_bytes: int) -> None:
        """Raises `SafetyRefusal` unless a store with such a log fits."""
        needed = int(log_bytes * (1 + DERIVED_SHARE)) + SPARE_BYTES
        room = max(0, self._measure_room())
        if needed > room:
            raise SafetyRefusal(
                f"the restore needs {size_text(needed)}, but {self._disk.root} has only "
                f"{size_text(room)} until its disk is {self._percent_max} % full",
                "choose a larger disk with --work-dir or broker_restore_drill_dir",
            )

    async def watch(self) -> None:
        """Raise `SafetyRefusal` as soon as the disk passes its limit, whoever fills it."""
        while self._measure_room() >= 0:  # noqa: ASYNC110 -- a disk sends no event
            await trio.sleep(WATCH_S)
        raise SafetyRefusal(
            f"the disk of {self._disk.root} became over {self._percent_max} % full",
            "choose a larger disk with --work-dir or broker_restore_drill_dir",
        )


@contextmanager
def open_work_space(parent: Path, percent_max: int) -> Iterator[WorkSpace]:
    """Lock the directory in which a store is restored.

    Raises `SafetyRefusal` if another drill uses this directory.
    """
    with closing(RealDisk(str(parent / "restore-drill"), nowait=False)) as disk:
        try:
            disk.lock()
        except BlockingIOError as error:
            text = f"another restore drill runs in {disk.root}"
            raise SafetyRefusal(text, "wait until it has ended") from error
        space = WorkSpace(disk, percent_max)
        if space.directory.exists():  # A drill was killed.
            shutil.rmtree(space.directory)
        space.directory.mkdir(mode=0o700)
        try:
            yield space
        finally:
            shutil.rmtree(space.directory)
