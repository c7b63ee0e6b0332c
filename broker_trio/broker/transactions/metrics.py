"""Keeps the metrics of transactions: commits, rollbacks, checks, and those still undecided."""

from collections import Counter
from collections.abc import Iterator
from typing import Final, final

import msgspec

from broker_trio.broker.transactions.table import OpenTransaction, OpenTransactions
from broker_trio.metrics.collector import PAUSE, Sample, sample
from broker_trio.metrics.families_transactions import CHECK_RESULTS, FINISH_SECONDS
from broker_trio.runtime.histogram import Histogram

AT_ONCE: Final = 1_024
GROUPS_MAX: Final = 100  # producers choose their group's name freely


class TopicDecisions(msgspec.Struct):
    """The decisions in one topic since the process started."""

    took_s: Histogram
    commits: int = 0
    rollbacks: int = 0


@final
class TransactionStats:
    """Holds the totals of one broker process."""

    def __init__(self) -> None:
        self.topics: dict[str, TopicDecisions] = {}
        self.checks = dict.fromkeys(CHECK_RESULTS, 0)
        self.given_up = 0

    def decided(self, one: OpenTransaction, now_ms: int) -> TopicDecisions:
        """Note how long a transaction took, and return the counters of its topic."""
        counted = self.topics.get(one.key.topic)
        if counted is None:
            counted = self.topics[one.key.topic] = TopicDecisions(Histogram(FINISH_SECONDS))
        counted.took_s.observe(max(0, now_ms - one.began_ms) / 1_000)
        return counted

    def samples(self, table: OpenTransactions, now_ms: int) -> Iterator[Sample]:
        """Yield the samples of one scrape."""
        undecided = Counter(dict.fromkeys(self.topics, 0))
        unanswered = Counter[str]()
        oldest_ms = now_ms
        for number, one in enumerate(list(table.by_key.values()), 1):
            undecided[one.key.topic] += 1
            oldest_ms = min(oldest_ms, one.began_ms)
            if one.checks + one.unanswered > 1:
                unanswered[one.key.group] += 1
            if number % AT_ONCE == 0:
                yield PAUSE
        yield sample("brokertrio_transaction_oldest_age_seconds", (now_ms - oldest_ms) / 1_000)
        yield sample("brokertrio_transactions_given_up_total", self.given_up)
        for topic, count in undecided.items():
            yield sample("rocketmq_half_messages", count, topic)
        for group, count in unanswered.most_common(GROUPS_MAX):
            yield sample("brokertrio_transactions_unanswered", count, group)
        for result, count in self.checks.items():
            yield sample("brokertrio_transaction_checks_total", count, result)
        for topic, counted in list(self.topics.items()):
            yield sample("rocketmq_commit_messages_total", counted.commits, topic)
            yield sample("rocketmq_rollback_messages_total", counted.rollbacks, topic)
            yield sample("rocketmq_finish_message_latency_milliseconds", counted.took_s, topic)
