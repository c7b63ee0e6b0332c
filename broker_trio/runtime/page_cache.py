"""Reads the bytes of a file that are in the page cache, and never waits for the device.

That is Linux's `preadv2` with RWF_NOWAIT. The module `os` has it only if Python was built for a
recent C library, which portable builds such as conda-forge's are not. So it is taken from the C
library of the host.
"""

import ctypes
import errno
import os
from functools import cache
from typing import Any, Final, final

RWF_NOWAIT: Final = 8


class _IoVector(ctypes.Structure):
    """C's `struct iovec`."""

    _fields_ = (("address", ctypes.c_size_t), ("size", ctypes.c_size_t))


@cache
def _find_preadv2() -> Any:
    """Return the C function, or None. On 32-bit systems the size of its offset varies."""
    preadv2 = getattr(ctypes.CDLL(None, use_errno=True), "preadv2", None)
    if preadv2 is None or ctypes.sizeof(ctypes.c_void_p) < 8:
        return None
    preadv2.restype = ctypes.c_ssize_t
    return preadv2


@final
class CacheReader:
    """Has a buffer for one read at a time, of at most `size_max` bytes."""

    def __init__(self, size_max: int) -> None:
        # An array of ctypes would be a new type for each size. The view keeps the bytes in place.
        self._buffer = memoryview(bytearray(max(size_max, 1)))
        self._address = ctypes.addressof(ctypes.c_char.from_buffer(self._buffer))
        self._vector = _IoVector()
        self._pointer = ctypes.byref(self._vector)
        self._preadv2 = _find_preadv2()

    def read(self, descriptor: int, position: int, size: int) -> bytes:
        """Return `size` bytes, or fewer at the end of the file.

        Raises `BlockingIOError` if one of them is not cached, and another `OSError` if the system
        or the file system cannot tell.
        """
        assert size <= len(self._buffer), "the kernel would write beyond the buffer"
        if self._preadv2 is None:
            raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))
        vector = self._vector
        done = 0
        # The kernel returns the cached head of a range, which is not the end of the file.
        while done < size:
            vector.address = self._address + done
            vector.size = size - done
            offset = ctypes.c_int64(position + done)  # `argtypes` would double the time of a read.
            count = self._preadv2(descriptor, self._pointer, 1, offset, RWF_NOWAIT)
            if count == 0:
                break
            if count > 0:
                done += count
            elif (number := ctypes.get_errno()) != errno.EINTR:
                raise OSError(number, os.strerror(number))
        return self._buffer[:done].tobytes()
