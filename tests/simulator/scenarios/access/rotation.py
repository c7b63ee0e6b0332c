"""Simulates the rotation of a secret on a busy pair, and checks that no request is denied.

A rotation has three steps: all servers accept the new secret, all use it, all drop the old one. The
seed chooses what is rotated: the cluster secret (in the file `inner`), the key that a pair's
replicas share, the CA, or an account's secret.

Each step is interrupted after some hosts, for long enough that those read their files. Then a
server restarts and the replicas' connections break, because keys and certificates are checked only
on new connections.

This is the scenario `access_rotation` of the simulator; a denial violates its invariant, I34.
`busy` keeps clients working on the pair, and checks for lost messages at the end. `secured.files`
holds each host's files of secrets.
"""

from collections.abc import Callable
from itertools import permutations
from typing import Final

import trio

from broker_trio.model.access.account import Account
from broker_trio.model.access.secret import Secret
from broker_trio.model.codes import RequestCode
from broker_trio.remoting.tls.network import RELOAD_S
from broker_trio.sim.world import World
from broker_trio.wire.access.reports import AccessReport
from broker_trio.wire.bodies.coding.codec import decode_body
from broker_trio.wire.frames.command import Command
from tests.simulator import tls
from tests.simulator.checkers.verdict import PassedRun, Violation
from tests.simulator.cluster.cluster import Plant, sound
from tests.simulator.scenarios.access.run import SPREAD_S, AccessRun
from tests.simulator.scenarios.access.secured import (
    APP,
    CLUSTER_SECRET,
    FIRST_CA,
    SecuredCluster,
    signer_of,
    user_command,
)
from tests.simulator.scenarios.pair.run import busy

NEW: Final = b"the second secret or key"
SECOND_CA: Final = "second CA"

FileChanges = dict[str, bytes]  # an empty content deletes the file
# Returns a host's changes in the three steps.
Steps = Callable[[SecuredCluster, str], list[FileChanges]]


def cluster_secret_steps(_secured: SecuredCluster, _name: str) -> list[FileChanges]:
    return [
        {"inner": b"\n".join(lines)}
        for lines in ([CLUSTER_SECRET, NEW], [NEW, CLUSTER_SECRET], [NEW])
    ]


def pair_steps(secured: SecuredCluster, _name: str) -> list[FileChanges]:
    old = secured.cluster.pair_key
    return [{"next.key": NEW}, {"pair.key": NEW, "next.key": old}, {"next.key": b""}]


def ca_steps(secured: SecuredCluster, name: str) -> list[FileChanges]:
    old = tls.authority(FIRST_CA)
    new = tls.authority(SECOND_CA)
    return [{"ca": old + new}, {"certificate": secured.certificate(name, SECOND_CA)}, {"ca": new}]


async def access_rotation(world: World, *, plant: Plant = sound) -> PassedRun:
    """The cluster secret, the pair's key, the CA or an account's secret changes, with kills."""
    run = AccessRun(world, plant)
    run.secured.client_ca += tls.authority(SECOND_CA)
    for settings in run.pair.settings.values():
        settings["next_key_file"] = "next.key"
    steps = (cluster_secret_steps, pair_steps, ca_steps, None)[world.seed % 4]
    async with busy(run.load, on_call=False):
        if steps is None:
            await _rotate_account(run)
        else:
            for number in range(3):
                await _step(run, steps, number)
        await _interrupt(run, "after the rotation")
    return run.load.verdict


async def _step(run: AccessRun, steps: Steps, number: int) -> None:
    """Take one step on some hosts, interrupt the cluster, and then take it on the others."""
    secured = run.secured
    when = f"in step {number + 1}"
    names = [name for name in run.shuffled() if steps is not pair_steps or name in run.pair.apps]
    cut = run.rng.randrange(1, len(names))
    for part in (names[:cut], names[cut:]):
        before = {name: await _fetch_known_secrets(run, name) for name in part}
        for name in part:
            files = secured.files[name] | steps(secured, name)[number]
            secured.files[name] = {path: content for path, content in files.items() if content}
        with trio.move_on_after(RELOAD_S + 5) as waiting:
            for name in part:
                while await _fetch_known_secrets(run, name) == before[name]:  # noqa: ASYNC110 -- as rotate.yml
                    await trio.sleep(1)
        if waiting.cancelled_caught:
            raise Violation("I34", f"{when} not all of {part} read their files")
        if part[0] == names[0]:
            await _interrupt(run, when)


async def _fetch_known_secrets(run: AccessRun, name: str) -> dict[str, list[str]]:
    response = await run.as_root(name, Command(RequestCode.ACCESS_REPORT))
    if response.code:
        raise Violation("I34", f"{name} refuses root on its own host: {response.remark}")
    return decode_body(response.body, response.serialize, AccessReport).known


async def _interrupt(run: AccessRun, when: str) -> None:
    """Force new connections and a restart, and check that servers and clients still get in."""
    for one, other in permutations(run.secured.names, 2):
        try:
            stream = await run.secured.app(one).tls.connect(run.secured.address(other))
        except OSError as error:
            raise Violation("I34", f"{when} {one} cannot reach {other}: {error}") from error
        await stream.aclose()
    run.pair.world.network.reset(*run.pair.broker_names)
    await run.restart(run.shuffled()[0])
    await run.check_served(when)


async def _rotate_account(run: AccessRun) -> None:
    assert APP.secret is not None
    update = RequestCode.AUTH_UPDATE_USER
    new = NEW.decode()
    await run.must(user_command(update, APP.name, password=new, old_password=APP.secret.reveal()))
    await _interrupt(run, "with two secrets")
    await trio.sleep(SPREAD_S)
    if not run.secured.access(run.load.master()).audit.old_secrets[APP.name]:
        raise Violation("I34", "the master counts no use of the old secret")
    run.secured.client_sign = signer_of(Account(APP.name, Secret(new)))
    await trio.sleep(30)  # Outlast the long polls that were signed with the old secret.
    await run.must(user_command(update, APP.name, old_password=""))
