"""Counts durations in the buckets of an HDR histogram: microseconds to an hour, three digits.

Every printed latency comes from such a histogram. Its buckets are those of HdrHistogram, so that
HDR tools read the log and the compressed form:

      0 … 2047    2048 … 4095    4096 … 8191
        1              2              4                µs a bucket; each doubling has 1024 buckets

If tasks send one message after the other without a rate, a stall is measured once, although every
message due meanwhile would have waited (coordinated omission). With `expected_s` given, HDR's own
correction adds those waits: d − e, d − 2e, … A load with a rate needs no correction: it measures
from the time when each message was due.
"""

import zlib
from base64 import b64encode
from collections import Counter
from struct import pack
from typing import Final, TextIO, final

LOWEST_US: Final = 1
HIGHEST_US: Final = 3_600_000_000
DIGITS: Final = 3
HALF: Final = 1_024
HALF_BITS: Final = 10
"""Buckets of one doubling: 2 × 1024 of them tell values of three digits apart."""
CORRECTIONS_MAX: Final = 10_000  # values that one measurement may stand for
PERCENTILES: Final = (50.0, 90.0, 99.0, 99.9, 99.99)
COOKIE: Final = 0x1C849313  # version 2 of HDR's encoding
COMPRESSED_COOKIE: Final = 0x1C849314
LOG_HEAD: Final = (
    "#[Histogram log format version 1.2]\n"
    '"StartTimestamp","Interval_Length","Interval_Max","Interval_Compressed_Histogram"\n'
)


def bucket_of(value: int) -> int:
    """The index of a value's bucket in HDR's array of counts."""
    doublings = max(value.bit_length() - HALF_BITS - 1, 0)
    return (doublings << HALF_BITS) + (value >> doublings)


def bounds_of(bucket: int) -> tuple[int, int]:
    """The lowest and the highest value that a bucket holds."""
    doublings = max((bucket >> HALF_BITS) - 1, 0)
    lowest = (bucket - (doublings << HALF_BITS)) << doublings
    return lowest, lowest + (1 << doublings) - 1


@final
class Latency:
    """A histogram of the durations of one kind of operation."""

    def __init__(self) -> None:
        self._counts: Counter[int] = Counter()
        self.count = 0

    def add(self, seconds: float, expected_s: float = 0.0) -> None:
        """Count one duration; one out of range counts as the nearest in it."""
        value = min(max(round(seconds * 1e6), LOWEST_US), HIGHEST_US)
        self._add(value)
        if expected_s:
            interval = max(round(expected_s * 1e6), value // CORRECTIONS_MAX, 1)
            for waited in range(value - interval, interval - 1, -interval):
                self._add(waited)

    def _add(self, value: int) -> None:
        self._counts[bucket_of(value)] += 1
        self.count += 1

    def milliseconds(self) -> dict[str, float]:
        """Return `p50` to `p99.99`, `max`, `mean` and `min`, in milliseconds.

        The result is empty if nothing was recorded.
        """
        if not self.count:
            return {}
        buckets = sorted(self._counts)
        found = {f"p{each:g}": self._percentile(buckets, each) / 1e3 for each in PERCENTILES}
        found["max"] = bounds_of(buckets[-1])[1] / 1e3
        middles = sum((sum(bounds_of(each)) + 1) // 2 * self._counts[each] for each in buckets)
        found["mean"] = round(middles / self.count / 1e3, 3)
        found["min"] = bounds_of(buckets[0])[0] / 1e3
        return found

    def _percentile(self, buckets: list[int], percentile: float) -> int:
        """The highest value of the bucket in which the wanted share of the values is reached."""
        wanted = max(round(percentile / 100 * self.count), 1)
        seen = 0
        for bucket in buckets:
            seen += self._counts[bucket]
            if seen >= wanted:
                return bounds_of(bucket)[1]
        raise AssertionError("the buckets hold fewer values than were counted")

    def encoded(self) -> str:
        """The histogram in HDR's compressed form (V2, base64): any HDR library reads it."""
        counts = bytearray()
        free = 0
        for bucket in sorted(self._counts):
            if bucket > free:
                counts += _zigzag(free - bucket)  # a negative number is a run of empty buckets
            counts += _zigzag(self._counts[bucket])
            free = bucket + 1
        head = pack(">iiiiqqd", COOKIE, len(counts), 0, DIGITS, LOWEST_US, HIGHEST_US, 1.0)
        packed = zlib.compress(head + counts)
        return b64encode(pack(">ii", COMPRESSED_COOKIE, len(packed)) + packed).decode()

    def write_log(self, file: TextIO, begun_ms: int, ended_ms: int) -> None:
        """A log of one interval, as HDR's tools plot it."""
        seconds = (ended_ms - begun_ms) / 1e3
        longest = self.milliseconds().get("max", 0.0)
        file.write(f"{LOG_HEAD}{begun_ms / 1e3:f},{seconds:f},{longest:f},{self.encoded()}\n")


def _zigzag(number: int) -> bytes:
    """HDR's variable length: seven bits a byte, the lowest first, the sign in the lowest bit."""
    rest = (number << 1) ^ (number >> 63)
    out = bytearray()
    while rest >= 0x80:
        out.append(rest & 0x7F | 0x80)
        rest >>= 7
    out.append(rest)
    return bytes(out)
