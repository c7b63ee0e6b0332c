"""Gives a broker a random history from a seed, and knows which bodies must come of it."""

import json
import random
import time
from collections import defaultdict

from broker_trio.model.codes import RequestCode as Code
from broker_trio.model.names import dlq_topic, retry_topic
from tests.interop.differ import Side, batch, create_topic, ext, send
from tests.interop.raw import wait_until_dispatched

SOON, LATE = 1, 19  # delay levels
TOPICS = ("alpha", "beta", "gamma", "delta")  # these come and go
STEADY = "steady"  # pending work is for this one
GROUPS = ("shop", "audit")
COMMIT, ROLLBACK = 8, 12


class History:
    """`late` has the bodies that are delivered `late_s` after their send, `undecided` the open
    transactions; all other work is done soon."""

    def __init__(self, side: Side, seed: int, late_s: int) -> None:
        self._side, self._rng, self._late_s = side, random.Random(seed), late_s
        self._queues: dict[str, int] = {}
        self._ends: dict[tuple[str, int], int] = defaultdict(int)
        self._positions: list[int] = []  # of messages in STEADY
        self._count = 0
        self.soon: list[bytes] = []
        self.late: dict[bytes, float] = {}  # with the time at which each is due
        self.undecided: list[dict[str, object]] = []
        self.returned = dict.fromkeys([*map(retry_topic, GROUPS), *map(dlq_topic, GROUPS)], 0)

    def play(self, steps: int) -> None:
        """Random steps. Each kind occurs, and so do the histories that once lost messages."""
        for group in GROUPS:
            body = json.dumps({"groupName": group, "retryMaxTimes": self._rng.randrange(3, 20)})
            code = Code.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP
            assert self._side.broker.ask(code, body=body.encode()).code == 0
        self._create(STEADY, 2)
        self._positions.append(self._send(STEADY))
        kinds = [self._sends, self._batch, self._resize, self._delete, self._commit_offset,
                 self._delay, self._timer, self._transaction, self._send_back]  # fmt: skip
        weights = [6, 1, 2, 2, 3, 2, 2, 2, 2]
        for kind in (*self._rng.choices(kinds, weights, k=steps), *kinds):
            kind()
        for topic in ("again", "empty", "gone"):
            self._create(topic, 2)
            for number in range(10):
                self._send(topic, queue_id=number % 2)
            self._delete(topic)
        self._create("again", 2)
        self._create("empty", 2)
        self._send("again", queue_id=0)

    def leave_pending(self) -> None:
        """Work of each kind that the next broker has to finish."""
        for _ in range(self._rng.randrange(1, 4)):
            self._send(STEADY, late=True, DELAY=str(LATE))
            self._send(STEADY, late=True, TIMER_DELAY_SEC=str(self._late_s))
            self.undecided.append(self._half())

    def _ask(self, code: int, **fields: object) -> None:
        response = self._side.broker.ask(code, ext(**fields))
        assert response.code == 0, response

    def _create(self, topic: str, count: int) -> None:
        assert create_topic(self._side, topic, readQueueNums=count, writeQueueNums=count).code == 0
        self._queues[topic] = count

    def _topic(self) -> str:
        topic = self._rng.choice(TOPICS)
        if topic not in self._queues:
            self._create(topic, self._rng.randrange(1, 5))
        return topic

    def _respond(self, topic, queue_id, properties, **fields):
        self._count += 1
        key = f"{self._count:032X}"
        body = key.encode() + b"." * self._rng.choice((0, 300, 20_000))
        properties = {"UNIQ_KEY": key, "TAGS": self._rng.choice("ABC"), **properties}
        if queue_id is None:
            queue_id = self._rng.randrange(self._queues[topic])
        born_ms = int(time.time() * 1_000)
        response = send(
            self._side, topic, body, properties=properties, e=queue_id, g=born_ms, **fields
        )
        assert response.code == 0, response
        return response.ext, key, body

    def _send(self, topic, *, queue_id=None, late=False, **properties: str) -> int:
        due = time.time() + self._late_s
        response, _, body = self._respond(topic, queue_id, properties)
        if late:
            self.late[body] = due
        elif topic == STEADY:
            self.soon.append(body)
        else:
            self._ends[topic, int(response["queueId"])] = int(response["queueOffset"]) + 1
        return int(response["msgId"][16:], 16)

    def _sends(self) -> None:
        topic = self._topic()
        for _ in range(self._rng.randrange(1, 8)):
            self._send(topic)

    def _batch(self) -> None:
        assert send(self._side, self._topic(), batch(3), Code.SEND_BATCH_MESSAGE).code == 0

    def _resize(self) -> None:
        self._create(self._topic(), self._rng.randrange(1, 7))

    def _delete(self, topic: str = "") -> None:
        topic = topic or self._topic()
        # Apache's broker would dispatch the last messages into new queues.
        wait_until_dispatched(self._side.cluster.broker)
        self._ask(Code.DELETE_TOPIC_IN_BROKER, topic=topic)
        del self._queues[topic]
        for key in [key for key in self._ends if key[0] == topic]:
            del self._ends[key]

    def _commit_offset(self) -> None:
        topic = self._topic()
        queue_id = self._rng.randrange(self._queues[topic])
        offset = self._rng.randint(0, self._ends[topic, queue_id])
        group = self._rng.choice(GROUPS)
        self._ask(
            Code.UPDATE_CONSUMER_OFFSET,
            consumerGroup=group, topic=topic, queueId=queue_id, commitOffset=offset,
        )  # fmt: skip

    def _delay(self) -> None:
        self._send(STEADY, DELAY=str(SOON))

    def _timer(self) -> None:
        if self._rng.random() < 0.7:
            self._send(STEADY, TIMER_DELAY_SEC="2")
            return
        response, _, _ = self._respond(STEADY, None, {"TIMER_DELAY_SEC": "20"})
        handle = response["recallHandle"]
        self._ask(Code.RECALL_MESSAGE, producerGroup="shop", topic=STEADY, recallHandle=handle)

    def _half(self) -> dict[str, object]:
        response, key, body = self._respond(STEADY, None, {"TRAN_MSG": "true", "PGROUP": "p"}, f=4)
        return {
            "producerGroup": "p", "msgId": key, "tranStateTableOffset": response["queueOffset"],
            "commitLogOffset": int(response["msgId"][16:], 16), "body": body,
        }  # fmt: skip

    def decide(self, side: Side, half: dict[str, object], decision: int) -> None:
        """End a transaction at that broker."""
        fields = {name: value for name, value in half.items() if name != "body"}
        response = side.broker.ask(Code.END_TRANSACTION, ext(**fields, commitOrRollback=decision))
        assert response.code == 0, response

    def _transaction(self) -> None:
        half, decision = self._half(), self._rng.choice((COMMIT, ROLLBACK))
        self.decide(self._side, half, decision)
        if decision == COMMIT:
            self.soon.append(half["body"])

    def _send_back(self) -> None:
        group, level = self._rng.choice(GROUPS), self._rng.choice((SOON, -1))
        self._ask(
            Code.CONSUMER_SEND_MSG_BACK,
            group=group, offset=self._rng.choice(self._positions), delayLevel=level,
            originTopic=STEADY, originMsgId="A", unitMode=False, maxReconsumeTimes=16,
        )  # fmt: skip
        self.returned[retry_topic(group) if level == SOON else dlq_topic(group)] += 1
