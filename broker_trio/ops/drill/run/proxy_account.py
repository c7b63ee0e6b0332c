"""Gives a drill a temporary account for its sends through gRPC proxies.

A drill on a host of the cluster signs with the servers' cluster secret, which proxies refuse.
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
AGAIN_S: Final = 2.0


@asynccontextmanager
async def proxy_account(
    mq: Client, admin: Admin, run: DrillRun
) -> AsyncIterator[Credentials | None]:
    """An account for sends to the drill's topic only, if the run needs one. Raises `Failure`."""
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
    end = trio.current_time() + SPREAD_S
    for address in run.proxies:
        async with aclosing(proxy_sender(mq, plan_of(run), account)) as sender:
            while (found := await sender.find_route(address)).how != "ok":
                if trio.current_time() > end:
                    raise Failure(
                        f"a proxy does not serve the drill: {found.why}", "broker-trio doctor"
                    )
                await trio.sleep(AGAIN_S)
