"""Changes accounts on both sides of simulated network partitions, and checks that servers agree.

Each broker and nameserver has its own table of accounts, and accepts changes to it. This scenario
of the simulator checks two invariants:

I35   all tables are equal 10 s after the last fault, with every new account and no deleted one
I36   no account reads a message of a topic that it has no right to

`busy` keeps clients working on a master and its slave, and checks for lost messages when its block
ends. `as_root` sends a request that is signed with the cluster secret, and `must` also requires its
success.
"""

from itertools import product
from typing import Final

from broker_trio.model.access.policy import PolicyEntry
from broker_trio.model.access.secret import Secret
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.sim.time import until
from broker_trio.sim.world import World
from broker_trio.wire.access.signing import Signer
from broker_trio.wire.access.users import CHANGED
from broker_trio.wire.frames.command import Command
from tests.simulator.checkers.verdict import PassedRun, Violation
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.cluster.history import AttemptOutcome
from tests.simulator.scenarios.access.run import SPREAD_S, AccessRun
from tests.simulator.scenarios.access.secured import acl_command, user_command
from tests.simulator.scenarios.pair.run import busy, chance

ROUNDS: Final = 2
CHANGES: Final = 14
WORD: Final = "the same for all"  # the password of every new account


async def access_partition(world: World, *, plant: Plant = sound) -> PassedRun:
    """Accounts are made, changed and deleted on both sides of a cut, by clocks that disagree."""
    run = AccessRun(world, plant)
    exists = {f"u{number}": True for number in range(4)}  # by account: False once it was deleted
    for name in run.pair.nameserver_names:
        run.pair.node(name).clock.step(run.rng.randint(-600_000, 600_000))
    async with busy(run.load, on_call=False):
        for name in exists:
            await run.must(user_command(RequestCode.AUTH_CREATE_USER, name, password=WORD))
        for _ in range(ROUNDS):
            names = run.shuffled()
            size = run.rng.randint(1, 2)
            for one, other in product(names[:size], names[size:]):
                world.network.cut(one, other)
            for _ in range(CHANGES):
                await _change(run, exists)
            world.network.heal_all()
            await _check_tables(run, exists)
            await run.check_served("after a partition")
        await _read_by_position(run)
    return run.load.verdict


async def _change(run: AccessRun, exists: dict[str, bool]) -> None:
    """Make a random change of accounts at a random server, and update `exists`.

    Names are never reused, so a deletion at any server is final.
    """
    rng = run.rng
    new = f"u{len(exists)}"
    server = run.shuffled()[0]
    name = rng.choice(list(exists))
    command = rng.choice(
        (
            user_command(RequestCode.AUTH_CREATE_USER, new, password=WORD),
            user_command(RequestCode.AUTH_UPDATE_USER, name, password=f"{rng.random():.12f}"),
            user_command(RequestCode.AUTH_DELETE_USER, name),
            acl_command(name, PolicyEntry(f"Topic:t{rng.randrange(3)}", ("Pub",))),
        )
    )
    response = await run.as_root(server, command)
    if response.ext.get(CHANGED) == "true" and command.code == RequestCode.AUTH_CREATE_USER:
        exists[new] = True
    if response.ext.get(CHANGED) == "true" and command.code == RequestCode.AUTH_DELETE_USER:
        exists[name] = False
    if chance(rng, 0.15):
        await run.pair.end(server, power=server in run.pair.nameserver_names)
        await run.pair.up(server)


async def _check_tables(run: AccessRun, exists: dict[str, bool]) -> None:
    if not await until(run.secured.tables_agree, SPREAD_S):
        raise Violation("I35", f"the tables differ {SPREAD_S:g} s after the last fault")
    table = run.secured.access(run.shuffled()[0]).table
    for name, wanted in exists.items():
        if (table.get(name) is not None) != wanted:
            raise Violation("I35", f"{name} {'is lost' if wanted else 'was deleted and is back'}")


async def _read_by_position(run: AccessRun) -> None:
    """Check that naming its own topic does not let an account read another topic's message."""
    master = run.load.master()
    await run.as_root(master, user_command(RequestCode.AUTH_CREATE_USER, "other", password=WORD))
    await run.as_root(master, acl_command("other", PolicyEntry("Topic:own", ("All",))))
    acked = [sent for sent in run.pair.history.sent if sent.outcome is AttemptOutcome.ACKED]
    position = run.rng.choice(acked).physical_offset
    command = Command(RequestCode.VIEW_MESSAGE_BY_ID, ext={"topic": "own", "offset": position})
    response = await run.secured.call(master, command, Signer("other", Secret(WORD)))
    if response.code != ResponseCode.NO_PERMISSION:
        raise Violation("I36", f"another topic's message at {position} gives code {response.code}")
