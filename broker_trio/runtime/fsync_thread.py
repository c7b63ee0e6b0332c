"""Implements the interface `FsyncWorker` with a thread that does nothing but fdatasync.

    start ─▶ pipe: a descriptor ─▶ thread: fdatasync ─▶ pipe: an error number ─▶ wait

The commit log is flushed hundreds of times a second. `trio.to_thread` would take three loop
iterations for each. Here `start` takes none and `wait` one. If the optional C module is built,
`@compiled` replaces the thread's loop with its C version. The thread then never takes the GIL, so
it neither waits for the event loop nor interrupts it.

The thread uses a duplicate of the file's descriptor, so the file may be closed during its fsync.
"""

import errno
import os
import threading
from struct import Struct
from typing import Final, final

import trio

from broker_trio.native import compiled
from broker_trio.runtime.real_file import RealFile, fdatasync
from broker_trio.runtime.seams import File

_REQUEST: Final = Struct("i")


@compiled()
def serve_fsyncs(requests: int, results: int) -> None:
    """Fsync each requested descriptor and report its errno, or 0, until either pipe is closed."""
    while request := os.read(requests, _REQUEST.size):
        (descriptor,) = _REQUEST.unpack(request)
        error_number = 0
        try:
            fdatasync(descriptor)
        except OSError as error:
            error_number = error.errno or errno.EIO
        try:
            os.write(results, bytes((error_number,)))
        except BrokenPipeError:
            return


@final
class FsyncThread:
    """The FsyncWorker of a RealDisk. It takes only files of such a disk."""

    def __init__(self) -> None:
        requests, self._requests = os.pipe()
        self._results, results = os.pipe()
        self._file: RealFile | None = None
        self._duplicate = -1  # kept open, because the next fsync is nearly always of the same file
        threading.Thread(target=self._serve, args=(requests, results), daemon=True).start()

    def _serve(self, requests: int, results: int) -> None:
        serve_fsyncs(requests, results)
        os.close(requests)
        os.close(results)
        self._drop_duplicate()

    def _drop_duplicate(self) -> None:
        if self._file is not None:
            self._file = None
            os.close(self._duplicate)

    def start(self, file: File) -> None:
        if file is not self._file:
            assert isinstance(file, RealFile)
            self._drop_duplicate()
            self._duplicate = file.duplicate()
            self._file = file
        os.write(self._requests, _REQUEST.pack(self._duplicate))

    async def wait(self) -> None:
        await trio.lowlevel.wait_readable(self._results)
        (error_number,) = os.read(self._results, 1)
        if error_number:
            assert self._file is not None
            raise OSError(error_number, os.strerror(error_number), self._file.full_path)

    def close(self) -> None:
        trio.lowlevel.notify_closing(self._results)
        os.close(self._requests)
        os.close(self._results)
