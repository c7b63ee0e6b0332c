"""Makes an operator's changes with the admin client, and tells the model what they mean.

Changes that a playbook makes wait for a healthy cluster, as it does. The others meet the faults.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Final, final

import trio

from broker_trio.client.admin.loss.holdings import AllHoldings
from broker_trio.client.admin.pairs.plans import PairPlan, plan_degrade, plan_switchover
from broker_trio.client.admin.pairs.view import PairView
from broker_trio.client.connect import Client
from broker_trio.client.errors import ClientError, NoRoute
from broker_trio.model.codes import RequestCode
from broker_trio.model.lite import LiteMode
from broker_trio.model.message import MessageExt
from broker_trio.model.names import dlq_topic, retry_topic
from broker_trio.sim.checkers.verdict import Violation
from broker_trio.sim.scenarios.mixed.cluster import MixedCluster
from broker_trio.sim.scenarios.mixed.faults import FAILOVER_S, MixedFaults
from broker_trio.sim.scenarios.mixed.members import PAUSE_S, MixedMembers
from broker_trio.sim.scenarios.mixed.model import MOVING, DeliveryModel, ModelGroup, StoredCopy
from broker_trio.sim.scenarios.mixed.producer import OTHER_TOPIC, MixedProducer
from broker_trio.sim.scenarios.mixed.steps import BROKERS, EVERY_TAG, RETRIES, TOPIC, ConsumerKind
from broker_trio.wire.headers.route import WipeWritePermOfBrokerRequestHeader

ROUTE_S: Final = 2.0  # between two requests of the producer for its routes
INSIST_S: Final = 150.0
DRAIN_POLLS: Final = 4
DRAIN_POLL_S: Final = 5.0
EXPIRY_S: Final = 75.0  # a minute, and the time until the master has searched
QUEUES_MAX: Final = 6
LITE_MODES: Final[dict[ConsumerKind, LiteMode]] = {
    ConsumerKind.LITE_SHARED: "shared",
    ConsumerKind.LITE_EXCLUSIVE: "exclusive",
    ConsumerKind.LITE_WILDCARD: "wildcard",
}
FULL_SHARE: Final = 0.88  # of a disk: old segments are deleted, and sends are not refused yet


@final
class MixedOperator:
    """The operator of one run."""

    def __init__(
        self,
        client: Client,
        cluster: MixedCluster,
        model: DeliveryModel,
        members: MixedMembers,
        producer: MixedProducer,
        faults: MixedFaults,
    ) -> None:
        self._session = client.session
        self._admin = client.admin
        self._cluster = cluster
        self._model = model
        self._members = members
        self._producer = producer
        self._faults = faults
        self._queues = 2

    async def _insist(self, command: Callable[[], Awaitable[object]]) -> None:
        """Repeat a command until it has succeeded in a cluster without faults."""
        deadline = trio.current_time() + INSIST_S
        while True:
            was_calm = self._faults.is_calm
            try:
                await command()
            except ClientError as error:
                if trio.current_time() > deadline:
                    raise Violation(MOVING, f"a command fails for ever: {error}") from error
            else:
                if was_calm:
                    return
            await self._faults.wait_for_repairs()
            await trio.sleep(1.0)

    async def _require_masters(self) -> None:
        """A command reaches only the brokers that the nameserver lists."""
        if missing := set(self._cluster.in_service) - set(await self._admin.brokers.masters()):
            raise NoRoute(TOPIC, f"{sorted(missing)} have not registered")

    async def _wait_for_broker(self, broker: str) -> None:
        """The first request on a connection that a power loss has left half open fails."""

        async def reach_hosts() -> None:
            for replica in await self._admin.brokers.replicas():
                if replica.broker_name == broker:
                    await self._session.calls.ask(replica.address, RequestCode.GET_BROKER_CONFIG)

        await self._faults.wait_for_repairs()
        await self._insist(self._require_masters)
        await self._insist(reach_hosts)

    def _allow_new_routes(self) -> None:
        for group in self._model.groups.values():
            group.allow_pause(PAUSE_S[group.kind])

    # ---- topics and groups

    async def _create_topics(self) -> None:
        await self._require_masters()
        for topic, queues in ((TOPIC, self._queues), (OTHER_TOPIC, 1)):
            changes = {"read_queue_nums": queues, "write_queue_nums": queues}
            is_parent = topic == TOPIC and self._model.has_lite_topics
            attributes = "+message.type=LITE" if is_parent else ""
            await self._admin.topics.create(topic, changes, attributes=attributes)

    async def _publish_topics(self) -> None:
        await self._insist(self._create_topics)
        self._allow_new_routes()
        await trio.sleep(ROUTE_S + 0.5)

    async def configure(self, group: ModelGroup) -> None:
        changes = {
            "retry_max_times": RETRIES,
            "consume_message_orderly": group.kind is ConsumerKind.GRPC_ORDERED,
        }

        async def create() -> None:
            await self._require_masters()
            if group.kind.is_lite:
                mode = LITE_MODES[group.kind]
                await self._admin.lite.create_group(group.name, TOPIC, mode=mode, retries=RETRIES)
            else:
                await self._admin.groups.create(group.name, changes)

        await self._insist(create)

    async def add_queues(self) -> None:
        if self._queues < QUEUES_MAX:
            self._queues += 2
            await self._publish_topics()

    async def recreate_topic(self) -> None:
        """Groups without a member lose their offsets with the topic, and begin anew."""

        async def delete() -> None:
            await self._require_masters()
            await self._admin.topics.delete(TOPIC, accept_loss=True)

        await self._faults.wait_for_repairs()
        await self._producer.finish()
        stored = [copy.name for copy in await self._cluster.read(TOPIC)]
        on_their_way = [one for one in self._model.list_kept() if one.name not in stored]
        self._model.deleted_with_topic += len(stored) + len(on_their_way)
        self._model.was_topic_recreated = True
        self._model.delete(list(self._model.messages))
        self._model.forget_lite_offsets()
        await self._insist(delete)
        for group in self._model.groups.values():
            group.may_repeat = True
            if group.kind.is_lite:
                continue  # it begins at the first message of each new lite topic
            group.lacks_offsets_until_s = trio.current_time() + PAUSE_S[group.kind]
            if not self._members.of_group[group.name]:
                group.forget_start()
        await self._publish_topics()

    async def expire_lite_topics(self) -> None:
        """Let the parent have an expiration for as long as it takes, while nothing is sent."""

        async def set_expiration(minutes: int) -> None:
            await self._require_masters()
            attributes = f"+lite.topic.expiration={minutes}"
            await self._admin.topics.create(TOPIC, {}, attributes=attributes, accept_loss=True)

        if not self._model.has_lite_topics:
            return
        await self._faults.wait_for_repairs()
        await self._producer.finish()
        self._model.expire_lite_topics()
        await self._insist(partial(set_expiration, 1))
        await trio.sleep(EXPIRY_S)
        await self._insist(partial(set_expiration, -1))
        self._model.forget_lite_offsets()

    async def delete_group(self, group: ModelGroup) -> None:
        async def delete() -> None:
            await self._require_masters()
            await self._admin.groups.delete(group.name, offsets=True, accept_loss=True)

        await self._members.stop(group)
        await self._faults.wait_for_repairs()
        group.forget_start()
        await self._insist(delete)
        group.dead_before_deletion = len(await self._cluster.read(dlq_topic(group.name)))
        await self.configure(group)

    # ---- offsets and dead letters

    async def reset_to_first(self, group: ModelGroup) -> None:
        """Only a reset that reaches every broker makes the messages owed again."""
        again = [one for one in self._model.list_kept() if one.name not in group.debts]
        group.owe(again)
        if not await self._reset(group, to_first=True):
            group.forgive(message.name for message in again)

    async def reset_to_last(self, group: ModelGroup) -> None:
        await self._reset(group, to_first=False)
        self._model.skip_to_end(group)

    async def _reset(self, group: ModelGroup, *, to_first: bool) -> bool:
        if group.kind is ConsumerKind.BROADCAST:
            return False
        group.interrupt(PAUSE_S[group.kind])
        group.was_reset = True
        offsets = self._admin.offsets
        try:
            moves = await offsets.plan_reset(group.name, TOPIC, "first" if to_first else "last")
            await offsets.reset(group.name, moves)
        except ClientError:
            return False
        return {move.queue.broker_name for move in moves} >= set(self._cluster.in_service)

    async def send_back(self, group: ModelGroup, tag: str) -> None:
        """The handlers were repaired: they succeed with what is sent back."""
        sending: list[str] = []

        def choose(letter: MessageExt) -> bool:
            message = self._model.messages[letter.body.decode()]
            if tag not in (EVERY_TAG, message.tag):
                return False
            group.cured.add(message.name)
            if message.name not in group.debts and not message.is_deleted:
                group.owe([message])
                sending.append(message.name)
            return True

        dead_letters = self._admin.dead_letters
        group.allow_pause(PAUSE_S[group.kind])  # the retry topic may be new to the members
        try:
            dead = await dead_letters.of(group.name)
            async for sent in dead_letters.send_back(dead, per_s=50.0, wanted=choose):
                sending.clear()
                if sent.topic:
                    group.returned.add(self._cluster.locate(sent.message))
        except ClientError:
            group.maybe_returned += 1
            group.forgive(sending)

    # ---- brokers

    async def add_broker(self, broker: str) -> None:
        hosts = self._cluster.hosts_of(broker)
        if self._cluster.node(hosts[0]).starts:
            return
        await self._faults.wait_for_repairs()
        await self._cluster.start_hosts(hosts)
        self._cluster.in_service.append(broker)
        if len(self._cluster.in_service) > 1:
            self._model.before_new_broker = set(self._model.messages)
            self._model.forget_lite_offsets()
        await self._faults.wait_for_repairs()
        if self._model.has_lite_topics:
            await self._insist(self._create_topics)  # a lite group needs its parent
        for group in self._model.groups.values():
            await self.configure(group)
        await self._publish_topics()

    async def remove_broker(self, broker: str) -> None:
        """Do as `decommission.yml` does: whatever `holdings` overlooks is lost."""
        cluster = self._cluster
        if len(cluster.in_service) < len(BROKERS):
            return
        for name in cluster.in_service:
            await self._wait_for_broker(name)
        await self._insist(partial(self._permit, RequestCode.WIPE_WRITE_PERM_OF_BROKER, broker))
        if not await self._drains(broker):
            await self._insist(partial(self._permit, RequestCode.ADD_WRITE_PERM_OF_BROKER, broker))
            return
        hosts = cluster.order_hosts(broker)
        names = [copy.name for copy in await cluster.read_host(hosts[0], TOPIC)]
        for name in names:
            self._model.messages[name].is_deleted = True
        lite_groups = sum(group.kind.is_lite for group in self._model.groups.values())
        for group in self._model.groups.values():
            group.interrupt(PAUSE_S[group.kind])
            if group.kind is ConsumerKind.BROADCAST:  # no broker knows what its members have read
                group.forgive(names)
            has_subscribed = group.knows_new_broker and self._members.of_group[group.name]
            if group.kind.names_lite_topics and lite_groups > 1 and not has_subscribed:
                group.forgive(names)  # nor that it will name lite topics which another has read
        cluster.in_service.remove(broker)
        for host in reversed(hosts):
            await cluster.stop(host)

    async def _permit(self, code: RequestCode, broker: str) -> None:
        header = WipeWritePermOfBrokerRequestHeader(broker_name=broker)
        for address in self._cluster.nameserver_addresses:
            await self._session.calls.ask(address, code, header)

    async def _drains(self, broker: str) -> bool:
        holdings = AllHoldings(self._session.calls, self._session.nameservers)
        await self._producer.finish()
        was_empty = False
        for _ in range(DRAIN_POLLS):
            is_empty = (await holdings.of(broker)).is_empty
            if is_empty and was_empty:
                return True
            was_empty = is_empty
            await trio.sleep(DRAIN_POLL_S)
        return False

    async def switch_over(self, broker: str) -> None:
        if not self._cluster.has_pairs or broker not in self._cluster.in_service:
            return
        await self._wait_for_broker(broker)
        await self._run_switchover(broker)
        for group in self._model.groups.values():
            group.interrupt(FAILOVER_S)

    async def try_to_switch_over(self, broker: str) -> None:
        """A fault may make the command fail half-way. The pair must then recover by itself."""
        if not self._cluster.has_pairs or broker not in self._cluster.in_service:
            return
        with suppress(ClientError):
            await self._run_switchover(broker)
        for group in self._model.groups.values():
            group.interrupt(PAUSE_S[group.kind])

    async def _run_switchover(self, broker: str) -> None:
        master_id = self._find_master_id(broker)

        def plan(view: PairView) -> PairPlan:
            replicas = sorted(view.replicas.values(), key=lambda one: one.replica_id != master_id)
            if not replicas:
                raise NoRoute(TOPIC, f"no replica of {broker} responds")
            return plan_switchover(view, replicas[0], replicas[-1])

        planned = await self._admin.pairs.plan(broker, plan)
        if planned.steps:
            self._cluster.world.strike("switchover", broker)
            await self._admin.pairs.carry_out(planned)

    async def replace_disk(self, broker: str) -> None:
        """No other fault may come before the slave has copied all, since there is one copy."""
        cluster = self._cluster
        if not cluster.has_pairs or broker not in cluster.in_service:
            return
        await self._wait_for_broker(broker)
        master_id = self._find_master_id(broker)
        slave = cluster.order_hosts(broker)[1]
        await cluster.end(slave, power=True)
        cluster.world.strike("empty disk", slave)
        cluster.node(slave).disk.put_in(None)
        await cluster.up(slave)
        await self._degrade(broker, master_id)
        await self._faults.wait_for_repairs()
        for group in self._model.groups.values():
            group.interrupt(PAUSE_S[group.kind])

    async def _degrade(self, broker: str, master_id: int) -> None:
        """A master does this by itself only while a send waits."""

        def plan(view: PairView) -> PairPlan:
            master = next(one for one in view.replicas.values() if one.replica_id == master_id)
            return plan_degrade(view, master)

        with suppress(ClientError):  # the master is degrading just now
            await self._admin.pairs.carry_out(await self._admin.pairs.plan(broker, plan))

    def _find_master_id(self, broker: str) -> int:
        return int(self._cluster.order_hosts(broker)[0][-1]) + 1

    async def fill_disks(self, broker: str) -> None:
        """The files tell which messages were deleted, unread or not. Each replica decides alone."""
        if broker not in self._cluster.in_service:
            return
        await self._faults.wait_for_repairs()
        await self._producer.finish()
        for host in self._cluster.hosts_of(broker):
            disk = self._cluster.node(host).disk
            before = await self._read_all(host)
            capacity_bytes = disk.capacity_bytes
            self._cluster.world.strike("disk fills up", host)
            disk.capacity_bytes = round(disk.used_bytes / FULL_SHARE)
            await trio.sleep(2.0)
            disk.capacity_bytes = capacity_bytes
            await trio.sleep(1.5)
            deleted = before - await self._read_all(host)
            self._model.delete({copy.name for _, copy in deleted})
            self._model.deleted_for_space += sum(topic == TOPIC for topic, _ in deleted)
            if self._cluster.parts(host).store.log.min_offset:
                self._model.forget_deleted_topics()
        for group in self._model.groups.values():
            group.interrupt(PAUSE_S[group.kind])

    async def _read_all(self, host: str) -> set[tuple[str, StoredCopy]]:
        groups = self._model.groups
        topics = [TOPIC, *map(retry_topic, groups), *map(dlq_topic, groups)]
        found = set()
        for topic in topics:
            found |= {(topic, copy) for copy in await self._cluster.read_host(host, topic)}
        return found
