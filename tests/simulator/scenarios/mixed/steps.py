"""Defines the random steps of the simulation `mixed`, each of which reads as a sentence.

draw.py draws a plan from a seed, and run.py carries it out. A plan that fails is printed as its
sentences.

Every step may be taken in every state, and does nothing where it makes no sense. So any part of a
plan is a plan too, and a failed one can be shrunk by leaving steps out.
"""

from enum import StrEnum
from typing import Final, NamedTuple

TOPIC: Final = "orders"
BROKERS: Final = ("broker-a", "broker-b")
GROUPS: Final = ("billing", "audit")
BROADCAST_GROUP: Final = "screens"
EVERY_TAG: Final = "*"
TAGS: Final = ("red", "blue")
LITE_TOPICS_A_TAG: Final = 3
RETRIES: Final = 2  # of every group
RESERVATION_S: Final = 10.0  # how long a popped message stays invisible to other consumers


def list_lite_topics(tag: str) -> list[str]:
    """Return the lite topics of the messages with a tag."""
    tags = TAGS if tag == EVERY_TAG else (tag,)
    return [f"{one}-{number}" for one in tags for number in range(LITE_TOPICS_A_TAG)]


class BrokerMode(StrEnum):
    """How the brokers run. Unless it says otherwise, all is synchronous and automatic."""

    SINGLE = "a single broker"
    SINGLE_ASYNC_FLUSH = "a single broker with ASYNC_FLUSH"
    PAIR = "a pair"
    PAIR_ASYNC_FLUSH = "a pair with ASYNC_FLUSH"
    ASYNC_PAIR = "an asynchronous pair"
    MANUAL_PAIR = "a pair without automatic failover"

    @property
    def has_pairs(self) -> bool:
        return self not in (BrokerMode.SINGLE, BrokerMode.SINGLE_ASYNC_FLUSH)

    @property
    def has_async_flush(self) -> bool:
        return self in (BrokerMode.SINGLE_ASYNC_FLUSH, BrokerMode.PAIR_ASYNC_FLUSH)


class ConsumerKind(StrEnum):
    """How the members of a group consume."""

    PULL = "pull"
    ORDERED = "ordered pull"
    POP = "pop"
    BROADCAST = "broadcast"
    GRPC_SIMPLE = "gRPC simple"
    GRPC_PUSH = "gRPC push"
    GRPC_ORDERED = "gRPC ordered"
    LITE_SHARED = "lite shared"
    LITE_EXCLUSIVE = "lite exclusive"
    LITE_WILDCARD = "lite wildcard"

    @property
    def uses_proxy(self) -> bool:
        return self.startswith("gRPC")

    @property
    def is_lite(self) -> bool:
        return self.startswith("lite")

    @property
    def names_lite_topics(self) -> bool:
        """Whether its members subscribe to the lite topics of their filter's tag."""
        return self.is_lite and self is not ConsumerKind.LITE_WILDCARD


class MessageForm(StrEnum):
    """How a message is sent."""

    PLAIN = "plain"
    KEYED = "with one ordering key"
    DELAYED = "with a delay level"
    TIMER = "with a timer"
    COMMITTED = "in a transaction"
    ROLLED_BACK = "in a transaction that is rolled back"
    CHECKED = "in a transaction that a check commits"


class Handling(StrEnum):
    """What handlers do with a message. They succeed once it is a dead letter that was sent back."""

    SUCCEEDS = "succeed"
    FAILS_ONCE = "fail once"
    FAILS = "always fail"
    REJECTS = "reject them"
    SLOW = "take 45 s"
    KILLS = "kill their process"


RETRY_S: Final = {Handling.FAILS_ONCE: 5.0, Handling.FAILS: 1.0, Handling.REJECTS: 1.0}
"""The ways to fail, each with the delay that the handler asks for."""


class StepTarget(StrEnum):
    """The hosts that a fault strikes, or whose network links to a master it strikes."""

    MASTER = "the master"
    SLAVE = "the slave"
    NAMESERVER = "a nameserver"
    PROXIES = "the proxies"
    PRODUCER = "the producer"
    CONSUMERS = "the consumers"


class StepVerb(StrEnum):
    """What a step does. Each value is the step's sentence, with its fields in braces."""

    SEND = "send {messages} tagged {tag}, {form}; handlers {handling}"
    SEPARATE_ZONES = "the replicas of {broker} are in distant zones"
    OTHER_TRAFFIC = "other topics fill two segments"
    FLOOD = "a Java client floods {target} ({broker})"
    FLOOD_FROM_GO = "a Go client floods {target} ({broker})"
    WAIT = "wait {seconds} s"
    AWAIT_DELIVERY = "wait until {group} gets the next message"
    AWAIT_SENDS = "wait until all sends have ended"
    REPAIR = "wait for all repairs"
    CHECK = "wait for all repairs, and check"

    TRACK = "an operator tracks messages from now on, and checks counts at the end"
    JOIN = "a member joins {group}: {kind}, filter {tag}"
    STOP = "the members of {group} stop"
    CRASH = "a member of {group} crashes"
    RESTART = "a member of {group} crashes, and starts again on its host"
    DEPLOY = "a member with every tag joins {group}, beside those that filter"
    ROLL_BACK = "the deployment of {group} is rolled back"

    ADD_QUEUES = "add two queues"
    ADD_BROKER = "add broker-b"
    REMOVE_BROKER = "drain {broker}, and remove it if it holds nothing"
    RESET_TO_FIRST = "reset {group} to the first message"
    RESET_TO_LAST = "reset {group} to the end"
    SEND_BACK = "send back the dead letters of {group} with tag {tag}"
    DISMISS = "dismiss the dead letters of {group}"
    CLONE = "give {group} the offsets of the other group"
    FORGET = "forget the offsets of {group}"
    PAUSE = "pause {group}"
    RESUME = "resume {group}"
    RECREATE_TOPIC = "delete the topic, and create it again"
    EXPIRE = "all lite topics expire"
    DELETE_GROUP = "delete {group} with its offsets, and create it again"
    SWITCHOVER = "switch {broker} over"
    HASTY_SWITCHOVER = "try to switch {broker} over, without waiting for repairs"
    REPLACE_DISK = "the slave of {broker} gets an empty disk"
    DELETE_FOR_SPACE = "the disks of {broker} fill up, so that it deletes old segments"
    RETENTION = "the old segments of {broker} expire"
    KEEP = "the brokers delete nothing that somebody waits for"
    JOIN_LATE = "{group} is created, gets {messages} messages that expire, and then a {kind} member"
    ABSENCE = "the slave of {broker} is away for longer than the retention"
    CONFIGURE = "change the retention and a quota of {broker}"
    FREE_SPACE = "free the space of {broker} that nothing needs"
    BACK_UP = "back {broker} up"
    RESTORE = "{broker} loses all disks, and is restored from its backup"

    STOP_AND_HOLD = "{target} ({broker}) stops, and stays down"
    KILL_AND_HOLD = "{target} ({broker}) is killed, and stays down"
    RELEASE = "the server that has stayed down longest starts again"
    KILL = "kill -9 of {target} ({broker}), for {seconds} s"
    KILL_AFTER_ACK = "kill -9 of the master ({broker}) after the next ack, for {seconds} s"
    LOSE_MASTER = "the master ({broker}) dies at the end of a send, and stays down during a check"
    POWER = "power loss of {target} ({broker}), for {seconds} s"
    POWER_TWICE = "power loss of {target} ({broker}), for {seconds} s and again in its recovery"
    SHUT_DOWN = "clean stop of {target} ({broker}), for {seconds} s"
    CUT = "cut between {target} and the master of {broker}, for {seconds} s"
    CUT_TO_MASTER = "one-way cut from {target} to the master of {broker}, for {seconds} s"
    CUT_FROM_MASTER = "one-way cut from the master of {broker} to {target}, for {seconds} s"
    CUT_FROM_NAMESERVERS = "cut between {target} of {broker} and all nameservers, for 12 s"
    BLOCK_PORTS = "a firewall drops all packets to the ports of the master ({broker}), for 12 s"
    REFUSE = "{target} and the master of {broker} refuse each other, for {seconds} s"
    DELAY = "the network between {target} and the master of {broker} is slow, for {seconds} s"
    RESET = "reset the connections between {target} and the master of {broker}"
    LOSE_RESPONSES = "{target} lose the responses of {broker}, for {seconds} s"
    DISK_HANGS = "the disk of {target} ({broker}) hangs, for {seconds} s"
    DISK_SLOW = "the disk of {target} ({broker}) is slow, for {seconds} s"
    DISK_FULL = "the disk of {target} ({broker}) has no space, for {seconds} s"
    TABLES_FULL = "{target} ({broker}) has no space for its tables for {seconds} s, and is killed"
    DISK_FAILS = "an fsync of {target} ({broker}) fails, and it is down for {seconds} s"
    WRITE_FAILS = "a write of {target} ({broker}) fails, and it is down for {seconds} s"
    RENAME_FAILS = "a rename of {target} ({broker}) fails, and it is down for {seconds} s"
    CLOCK_DRIFTS = "the clock of {target} ({broker}) runs fast, for {seconds} s"
    CLOCK = "the clock of {target} ({broker}) is off by {hours} hours, for {seconds} s"
    DAMAGE = "damage {choice} strikes a file of {target} ({broker}) while it runs"
    DAMAGE_STOPPED = "damage {choice} strikes a file of {target} ({broker}) during a restart"


AT_ONCE: Final = "at once, "
FLOODS: Final = (StepVerb.FLOOD, StepVerb.FLOOD_FROM_GO)
DAMAGES: Final = (StepVerb.DAMAGE, StepVerb.DAMAGE_STOPPED)


class MixedStep(NamedTuple):
    """One step. It uses only the fields that its verb names."""

    verb: StepVerb
    group: str = GROUPS[0]
    kind: ConsumerKind = ConsumerKind.PULL
    tag: str = EVERY_TAG
    messages: int = 1
    form: MessageForm = MessageForm.PLAIN
    handling: Handling = Handling.SUCCEEDS
    broker: str = BROKERS[0]
    target: StepTarget = StepTarget.MASTER
    seconds: int = 1
    hours: int = 0
    choice: int = 0  # with the seed, it draws the file and its damage
    is_at_once: bool = False  # it begins at the very event that ends the step before

    def __str__(self) -> str:
        sentence = self.verb.format(**self._asdict())
        return AT_ONCE + sentence if self.is_at_once else sentence


class MixedPlan(NamedTuple):
    """All that happens in a run."""

    mode: BrokerMode
    steps: tuple[MixedStep, ...]

    @property
    def has_lite_topics(self) -> bool:
        """Whether a lite group joins. If so, every message is a plain one in a lite topic."""
        return any(step.verb is StepVerb.JOIN and step.kind.is_lite for step in self.steps)

    @property
    def keeps_unread(self) -> bool:
        """Whether `when_disk_full` is "refuse" from the start, and not "delete"."""
        return any(step.verb is StepVerb.KEEP for step in self.steps)

    def __str__(self) -> str:
        return "\n".join([f"broker-a is {self.mode}", *map(str, self.steps)])
