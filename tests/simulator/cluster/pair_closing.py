"""Ends a simulated run of a pair: heals it, follows `pair status`, reads everything and judges.

The scenarios of pairs call `conclude_pair` after their last fault, which takes these steps:

    healed ─▶ all that is down starts ─▶ a careful operator follows the instructions until the
    slave is in sync ─▶ proof: sends succeed ─▶ consumers reach the end ─▶ both logs are compared
       ─▶ the servers count no work in flight
       ─▶ both brokers end (power, kill or stop, at once) ─▶ start ─▶ healthy again ─▶ drain
       ─▶ stop or kill ─▶ the files of both open, and consume queues can be rebuilt ─▶ checkers

`pair status` is the operator's command that judges a pair and advises the next step. To
*drain the queues* is to read them into the run's history, which the checkers compare with what was
sent. After the last fault the pair has HEALTHY_S virtual seconds to recover, and each client 30
more.

The simulated `Operator` sends the commands that `pair status` advises. A checker raises
`Violation`; I19 is the invariant that everything recovers in time. Mode C replicates synchronously
but does not wait for fsyncs, so a power loss of both may lose messages.
"""

from collections.abc import Sequence
from typing import Final

import trio

from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.sim.time import until
from broker_trio.store.store import Store
from tests.simulator.checkers.consumers import LIVE_S
from tests.simulator.checkers.in_flight import check_nothing_in_flight
from tests.simulator.checkers.pair import CopiesAreOne
from tests.simulator.checkers.store_files import check_store_files
from tests.simulator.checkers.verdict import Checker, PassedRun, Violation, judge
from tests.simulator.cluster.closing import QUIET_S, end_of, prove, until_caught_up
from tests.simulator.cluster.consumer import SimConsumer
from tests.simulator.cluster.pair import NAME, TWO_CACHES, Pair
from tests.simulator.cluster.pair_operator import Operator
from tests.simulator.cluster.reading import check_keys, drain, note_offsets, until_routed

HEALTHY_S: Final = 150.0
"""The time allowed from the last fault until the slave is in sync, with an operator's help."""
OPERATOR_S: Final = 3.0


async def conclude_pair(
    pair: Pair,
    operator: Operator,
    consumers: Sequence[SimConsumer],
    checkers: Sequence[Checker],
    *,
    topics: tuple[str, ...],
    wait_s: float = 0.0,
) -> PassedRun:
    """End a run by the steps in the module's docstring, and judge it. Raises `Violation`."""
    rng = pair.world.rng("closing")
    pair.healed()
    await pair.start()
    await until_healthy(pair, operator)
    pair.history.healed_at = trio.current_time()
    await prove(pair, topics)
    await trio.sleep(wait_s)
    await until_caught_up(pair, consumers)
    await trio.sleep(QUIET_S)
    copies = CopiesAreOne()
    await _compare(pair, copies)
    await note_offsets(pair, consumers)
    for consumer in consumers:
        consumer.node.kill()
        await consumer.node.stopped()
    await check_nothing_in_flight(pair.world.nodes.values())
    power = ("power",) if pair.mode != TWO_CACHES else ()  # C does not survive two power losses
    await _end_both(pair, rng.choice((*power, "kill", "stop")))
    await pair.start()
    await until_healthy(pair, operator)
    await until_routed(pair, topics[0], LIVE_S)
    await drain(pair, topics)
    await check_keys(pair)
    await note_offsets(pair, consumers)
    await _compare(pair, copies)
    await _end_both(pair, rng.choice(("kill", "stop")))
    for name in pair.broker_names:
        await check_store_files(pair.node(name), pair.store, pair.history, NAME)
    return judge(pair.history, [*checkers, copies])


async def until_healthy(pair: Pair, operator: Operator) -> None:
    """Have the operator follow the advice of `pair status` until the pair is healthy.

    Also checks that the command's verdict says healthy (`whole`) then and not before, and names the
    right master (`owner`). Raises `Violation`.
    """
    deadline = trio.current_time() + HEALTHY_S
    if pair.is_automatic:  # Give automatic failover a moment before the operator steps in.
        await until(pair.is_healthy, OPERATOR_S)
    while not pair.is_healthy():
        if trio.current_time() > deadline:
            states = {name: pair.replica(name) for name in pair.broker_names}
            reported = [
                f"{name}: {replica and replica.machine.state_now(trio.current_time())}, "
                f"{replica and replica.machine.state}"
                for name, replica in states.items()
            ]
            raise Violation(
                "I19",
                f"{HEALTHY_S:g} s after the last fault the pair is not healthy; advice "
                f"{operator.instructions[-5:]}; " + "; ".join(reported),
            )
        found = await operator.follow()
        await until(pair.is_healthy, OPERATOR_S)
        if found.is_healthy and not pair.is_healthy():
            raise Violation(
                "I19", f"{found.master} is not the master of a healthy pair, as was said"
            )
    # The pair is healthy now. The verdict may lag behind, but must agree by the deadline.
    found = verdict(await operator.poll())
    while not found.is_healthy or found.master != operator.label(pair.master_name()):
        if trio.current_time() > deadline:
            raise Violation("I19", f"the pair is healthy, and its verdict is {found}")
        await trio.sleep(0.2)
        found = verdict(await operator.poll())


async def _compare(pair: Pair, copies: CopiesAreOne) -> None:
    """Compare all logs byte for byte, once the others have caught up."""
    first, *others = (pair.parts(name).store for name in pair.broker_names)
    for other in others:
        await _compare_logs(first, other, copies)


async def _compare_logs(one: Store, two: Store, copies: CopiesAreOne) -> None:
    await until(lambda: one.log.flushed_offset == two.log.flushed_offset, 10.0)
    begin = max(one.log.min_offset, two.log.min_offset)
    end = min(one.log.max_offset, two.log.max_offset)
    if one.log.max_offset != two.log.max_offset:
        copies.difference = f"the logs end at {one.log.max_offset} and {two.log.max_offset}"
    first, second = await bytes_of(one, begin, end), await bytes_of(two, begin, end)
    copies.compared += end - begin
    if first != second:
        at = next(i for i, (a, b) in enumerate(zip(first, second, strict=True)) if a != b)
        copies.difference = f"the logs differ at {begin + at}, between {begin} and {end}"


async def bytes_of(store: Store, begin: int, end: int) -> bytes:
    """Return the raw bytes of the commit log in [begin, end)."""
    data = bytearray()
    while begin < end:
        part = await store.log.read(begin, end - begin)
        assert part, f"no byte at {begin}"
        data += part
        begin += len(part)
    return bytes(data)


async def _end_both(pair: Pair, how: str) -> None:
    """Kill both brokers at once, or stop them one after the other."""
    pair.world.log("end", how)
    if how != "stop":
        for name in pair.broker_names:
            pair.kill(name, power=how == "power")
    for name in pair.broker_names:
        await end_of(pair, name, how)
