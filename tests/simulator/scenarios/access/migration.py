"""Simulates turning accounts and TLS on and off again on a busy pair, by rolling restarts.

Each server has one mode for accounts and one for TLS: `disabled`, `permissive` (it also serves
clients without them) or `enforcing`. The scenario changes these in the order that an operator
would, and checks that no request is denied and that sends go on (invariant I34).

This is the scenario `access_migration` of the simulator. `busy` keeps clients working on the
pair, and checks for lost messages when its block ends; `verdict` then has the run's counts.
`client_sign` and `client_ca` say whether the clients use an account and TLS.
"""

from broker_trio.model.codes import RequestCode
from broker_trio.sim.time import until
from broker_trio.sim.world import World
from tests.simulator import tls
from tests.simulator.checkers.verdict import PassedRun, Violation
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.scenarios.access.run import SPREAD_S, AccessRun
from tests.simulator.scenarios.access.secured import (
    ADMIN,
    APP,
    FIRST_CA,
    acl_command,
    signer_of,
    user_command,
)
from tests.simulator.scenarios.pair.run import busy, chance


async def access_migration(world: World, *, plant: Plant = sound) -> PassedRun:
    """An open cluster gets accounts and TLS step by step, and loses them again, with kills."""
    run = AccessRun(world, plant)
    secured = run.secured
    secured.client_sign = None
    secured.client_ca = b""
    for name in secured.names:
        secured.set_modes(name, "disabled", "disabled")
        run.pair.arguments[name]["accounts"] = ()
    async with busy(run.load, on_call=False):
        await _roll(run, "permissive", "permissive")
        await _give_accounts(run)
        await _roll(run, "enforcing", "permissive")
        await _roll(run, "enforcing", "enforcing")
        await _roll(run, "enforcing", "permissive")
        await _roll(run, "permissive", "permissive")
        secured.client_sign = None
        secured.client_ca = b""
        await _roll(run, "disabled", "disabled")
    return run.load.verdict


async def _give_accounts(run: AccessRun) -> None:
    """Create the accounts, and let the clients use theirs and TLS.

    Before that, the master must have noted a would-be denial (a gap).
    """
    secured = run.secured
    if not any(
        denial.action == "Pub" for denial in secured.access(run.load.master()).audit.denials()
    ):
        raise Violation("I34", "the master has noted no gap for producers without an account")
    for account in (ADMIN, APP):
        assert account.secret is not None
        members = {"password": account.secret.reveal(), "user_type": account.type}
        await run.must(user_command(RequestCode.AUTH_CREATE_USER, account.name, **members))
        await run.must(acl_command(account.name, *account.entries))
    secured.client_sign, secured.client_ca = signer_of(APP), tls.authority(FIRST_CA)
    await until(secured.tables_agree, SPREAD_S)
    await run.check_served("with accounts")


async def _roll(run: AccessRun, auth_mode: str, tls_mode: str) -> None:
    """Restart each server in the new modes. Check sends after a random one, and at the end."""
    when = f"on the way to auth {auth_mode} and tls {tls_mode}"
    resting_after = run.shuffled()[0]
    for name in run.shuffled():
        run.secured.set_modes(name, auth_mode, tls_mode)
        await run.restart(name)
        if chance(run.rng, 0.15):
            await run.restart(run.shuffled()[0])
        if name == resting_after:
            await run.check_served(when)
    await run.check_served(when)
