"""Notices that the commit log may have lost its end, and records where each queue ends then.

A queue's end at that moment is its *loss point*. New messages reuse the offsets after it, so
loss_guard.py moves back the consumers that were further ahead.

The broker cannot tell whether records were lost, so it records points whenever they might have
been. It records none if it knows that the log is complete, because a point also moves back a
consumer that seeks ahead on purpose. A replica that continues as a slave gets the missing end from
its master, and the master's points replace its own.
"""

from collections.abc import Callable
from typing import final

import structlog

from broker_trio.broker.groups.loss_points import NO_POINT, LossPoints
from broker_trio.broker.pair.machine import Machine
from broker_trio.broker.tables.topics import BrokerTopics
from broker_trio.model.pair import NO_EPOCH
from broker_trio.store.store import Store

log = structlog.get_logger()


@final
class LossCauses:
    """Records a loss point at each event after which the commit log may lack its end.

    Each method must run before the broker appends anything.
    """

    def __init__(self, points: LossPoints, store: Store, topics: BrokerTopics) -> None:
        self._points = points
        self._store = store
        self._topics = topics
        self._led_epoch = NO_EPOCH
        self._is_new_release = False  # Another release ran last, and the role is not known yet.

    def note_start(self, *, is_pair: bool) -> None:
        """Record loss points if recovery doubts the log's end. Load topics and points first."""
        recovered = self._store.recovered
        assert recovered is not None
        # The other release has neither expired the points nor noted which consumers passed them.
        if recovered.was_other_release:
            self._points.clear()
            self._is_new_release = is_pair
        if recovered.end_doubt == "durable":
            self._record_all_ends("a restore or accepted damage")
        elif recovered.end_doubt == "unflushed" and not self._store.is_sync:
            self._record_all_ends("a power loss with ASYNC_FLUSH")

    def note_role(self, machine: Machine) -> None:
        """Record loss points if a promotion may have lost messages. Call it at each role change.

        This acts once for each epoch in which this replica is the master:

        - An operator forced the promotion, accepting a loss: every queue gets a point.
        - The last master acknowledged sends without this replica (`record.wait`), and the change
          was no switchover (`record.is_switchover`): every queue gets a point.
        - The ends of empty queues are *unchecked*: only those queues get a point. A slave's store
          from before 0.10.0 lacks the ends of the queues whose messages had all expired, so they
          may end too early until it attaches to a master.
        """
        record = machine.current
        if self._is_new_release:
            self._is_new_release = False
            # Another release ran last, and did not note whether the ends are unchecked. Assume so
            # on a slave whose log lacks its beginning. A master's ends are those consumers know.
            was_slave = record.epoch != NO_EPOCH and record.epoch.master != machine.state.store_id
            has_expired = self._store.log.min_offset > 0
            self._points.set_unchecked_ends(are_unchecked=was_slave and has_expired)
        if not machine.leads or record.epoch == self._led_epoch:
            return
        self._led_epoch = record.epoch
        if record.forced:
            self._record_all_ends("a promotion that accepted a loss")
        elif record.wait and not record.is_switchover:
            self._record_all_ends("an asynchronous failover")
        elif self._points.has_unchecked_ends:
            cause = "an older release may have rebuilt this replica"
            self._record(cause, self._find_end_if_empty, default_point=NO_POINT)
        self._points.set_unchecked_ends(are_unchecked=False)

    def note_apache_promotion(
        self, *, has_whole_log: bool, has_all_topics: bool, knows_all_ends: bool
    ) -> None:
        """Record loss points when the slave of an Apache master is promoted, unless it has all."""
        self._points.clear()  # What this slave lost at earlier restarts, it has copied again.
        cause = "the promotion in place of Apache's broker"
        if not has_whole_log:
            default_point = NO_POINT if has_all_topics else 0
            self._record(cause, self._store.queues.next_offset, default_point=default_point)
        elif not knows_all_ends:
            self._record(cause, self._find_end_if_empty, default_point=NO_POINT)

    def _find_end_if_empty(self, topic: str, queue_id: int) -> int:
        """Return an empty queue's end, or else `NO_POINT`: a last record proves the true end."""
        end = self._store.queues.next_offset(topic, queue_id)
        return end if end == self._store.queues.min_offset(topic, queue_id) else NO_POINT

    def _record_all_ends(self, cause: str) -> None:
        """Record the end of every queue as its loss point.

        An unknown queue gets the point 0, since the lost part may have had all its messages.
        """
        self._record(cause, self._store.queues.next_offset, default_point=0)

    def _record(
        self, cause: str, find_point: Callable[[str, int], int], *, default_point: int
    ) -> None:
        queue_counts = self._store.queues.held_topics(self._topics.table)
        for topic, config in self._topics.table.items():
            queue_counts[topic] = max(config.read_queue_nums, config.write_queue_nums)
        by_topic = {}
        for topic, queue_count in queue_counts.items():
            points = [find_point(topic, queue_id) for queue_id in range(queue_count)]
            if points.count(default_point) < queue_count:
                by_topic[topic] = points
        self._points.add(cause, by_topic, default_point=default_point)
        log.info("loss_points.recorded", cause=cause, log_end=self._store.log.max_offset)
