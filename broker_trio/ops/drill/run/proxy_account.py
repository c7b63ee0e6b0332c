"""Gives a drill a temporary account for its sends through gRPC proxies.

In the drill `kill_proxy` the ledger's messages go through the proxies. session.py enters
`proxy_account` before the first send of every drill; for one without proxies it does nothing.

On a host of the cluster, the drill's command signs its requests with the cluster secret, by which
servers authenticate to each other. Proxies refuse that secret. So wherever the command runs, the
sends get an account of their own, which may only publish to the drill's topic.
"""

from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from typing import Final

import trio

from broker_trio.client.access.credentials import Credentials
from broker_trio.client.admin.admin import Admin
from broker_trio.client.connect import Client
from broker_trio.ops.connection.temporary_account import SPREAD_S, temporary_account
from broker_trio.ops.drill.records import DrillRun
from broker_trio.ops.drill.run.observer import plan_of
from broker_trio.ops.errors import Failure
from broker_trio.ops.ledger.through_client import proxy_sender

ACCOUNT: Final = "broker-trio-drill"
AGAIN_S: Final = 2.0  # between two requests for a route at a proxy


@asynccontextmanager
async def proxy_account(
    mq: Client, admin: Admin, run: DrillRun
) -> AsyncIterator[Credentials | None]:
    """Yield the account once every proxy accepts it, and delete it after the block.

    Yields None if the run sends through no proxy, or if accounts are disabled. Raises `Failure` if
    a proxy has no route to the drill's topic in time.
    """
    if not run.proxies or (await admin.accounts.whoami()).mode == "disabled":
        await _wait_until_known(mq, run, None)
        yield None
        return
    rights = [{"topic": run.topic, "actions": ["Pub"]}]
    async with temporary_account(admin, ACCOUNT, rights) as account:
        await _wait_until_known(mq, run, account)
        yield account


async def _wait_until_known(mq: Client, run: DrillRun, account: Credentials | None) -> None:
    """Wait until each proxy gives this account a route, so that no early send fails the drill."""
    # SPREAD_S is the time that a new account may take to reach every server.
    end = trio.current_time() + SPREAD_S
    for address in run.proxies:
        # The same kind of gRPC sender as the test client's. `how` is the outcome of its call.
        async with aclosing(proxy_sender(mq, plan_of(run), account)) as sender:
            while (found := await sender.find_route(address)).how != "ok":
                if trio.current_time() > end:
                    raise Failure(
                        f"a proxy does not serve the drill: {found.why}", "broker-trio doctor"
                    )
                await trio.sleep(AGAIN_S)
