"""Limits the messages and bytes that an account or a topic may store in a second: `[quotas]`.

Each limit has a token bucket that holds one second of its rate. A send needs a bucket that is not
empty, and is charged once it is stored. So a batch larger than the rate passes, and its sender
waits for longer afterwards; a send that is refused for any reason costs nothing.

A refusal is delayed. A producer that got it at once would send again at once, and its refusals
would take as much of the event loop as its messages did. The delays differ, so that its threads do
not come back together.
"""

from collections.abc import Iterator
from typing import Final, final

import msgspec

from broker_trio.broker.config import ANY_NAME, QuotasSection
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.remoting.dispatch import Throttled
from broker_trio.runtime.seams import Clock, Entropy

DELAY_S: Final = (0.1, 0.9)  # Three attempts fit into the 3 s of a Java producer.
BUCKETS_MAX: Final = 100_000  # At this number of buckets, a quota drops them all.


class Bucket(msgspec.Struct, gc=False):
    """The state of one quota for one account or topic."""

    rate: int
    tokens: float
    filled_at: float
    refused: int = 0  # refused sends


@final
class Quota:
    """One setting of `[quotas]`, with a bucket for each name that has sent."""

    def __init__(self, setting: str, rates: dict[str, int]) -> None:
        """`setting` has the form SCOPE_UNIT_per_s, such as topic_bytes_per_s."""
        self.setting = setting
        self.rates = rates
        self.scope, self.unit = setting.removesuffix("_per_s").split("_")
        self.buckets: dict[str, Bucket] = {}

    def change_rates(self, rates: dict[str, int]) -> None:
        """Apply new rates. A name that is still limited keeps its bucket and its refusal count."""
        self.rates = rates
        for name, bucket in list(self.buckets.items()):
            bucket.rate = rates.get(name, rates.get(ANY_NAME, 0))
            if not bucket.rate:
                del self.buckets[name]

    def bucket(self, name: str, now: float) -> Bucket | None:
        """The name's bucket, filled up to now; None if it has no limit."""
        bucket = self.buckets.get(name)
        if bucket is None:
            rate = self.rates.get(name, self.rates.get(ANY_NAME, 0))
            if not rate or not name:
                return None
            if len(self.buckets) >= BUCKETS_MAX:
                self.buckets.clear()
            bucket = Bucket(rate=rate, tokens=rate, filled_at=now)
            self.buckets[name] = bucket
        bucket.tokens = min(bucket.rate, bucket.tokens + (now - bucket.filled_at) * bucket.rate)
        bucket.filled_at = now
        return bucket


@final
class Quotas:
    """All quotas of one broker; `active` are those that are set."""

    def __init__(self, config: QuotasSection, clock: Clock, entropy: Entropy) -> None:
        self._clock = clock
        self._entropy = entropy
        self._all = [Quota(setting, {}) for setting in config.__struct_fields__]
        self.configure(config)

    def configure(self, config: QuotasSection) -> None:
        for quota in self._all:
            if quota.rates != (rates := getattr(config, quota.setting)):
                quota.change_rates(rates)
        self.active = [quota for quota in self._all if quota.rates]

    def check(self, account: str, topic: str, count: int, size: int, refusals: int) -> None:
        """Raise `Refused` unless the last of `count` sends of `size` bytes would find a token."""
        for quota, name, bucket in self._find_buckets(account, topic):
            cost_of_one = size if quota.unit == "bytes" else 1
            if bucket.tokens < 1 + (count - 1) * cost_of_one:
                bucket.refused += refusals
                raise self._build_refusal(quota, name, bucket)

    def charge(self, account: str, topic: str, count: int, size: int) -> None:
        """Take the tokens for `count` stored messages with `size` bytes in all."""
        for quota, _, bucket in self._find_buckets(account, topic):
            bucket.tokens -= size if quota.unit == "bytes" else count

    def _find_buckets(self, account: str, topic: str) -> Iterator[tuple[Quota, str, Bucket]]:
        now = self._clock.monotonic()
        for quota in self.active:
            name = account if quota.scope == "account" else topic
            bucket = quota.bucket(name, now)
            if bucket is not None:
                yield quota, name, bucket

    def _build_refusal(self, quota: Quota, name: str, bucket: Bucket) -> Refused:
        remark = (
            f"[QUOTA]{quota.scope} {name} is beyond its {bucket.rate} {quota.unit} a second on "
            f"this broker (quotas.{quota.setting}): send more slowly, or raise that setting"
        )
        return Throttled(ResponseCode.SYSTEM_BUSY, remark, self._entropy.uniform(*DELAY_S))
