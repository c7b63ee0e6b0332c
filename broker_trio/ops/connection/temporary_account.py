"""Creates a temporary account, with which a drill or a benchmark can sign in at a gRPC proxy.

On a host of the cluster, commands sign with the servers' cluster secret, which proxies refuse.
"""

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from secrets import token_hex
from typing import Final

import trio

from broker_trio.client.access.credentials import Credentials
from broker_trio.client.admin.admin import Admin
from broker_trio.client.options import Options

SPREAD_S: Final = 40.0  # The time for a change of accounts to reach every server.


@asynccontextmanager
async def temporary_account(
    admin: Admin, name: str, rights: Sequence[Mapping[str, object]]
) -> AsyncIterator[Credentials]:
    """Yield an account with a random secret, and delete it afterwards. Raises `ClientError`."""
    secret = token_hex(24)
    with trio.CancelScope(shield=True):  # A cancelled request could still create it.
        await admin.accounts.apply([{"name": name, "secret": secret, "allow": rights}])
    try:
        yield Credentials(Options(user=name, secret=secret))
    finally:
        with trio.move_on_after(SPREAD_S, shield=True):
            await admin.accounts.delete(name)
