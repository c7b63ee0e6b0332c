"""Shares a limit of a proxy process, such as that on open calls, so that no tenant uses all of it.

A tenant may take more while it holds less than four times what is still free. One alone gets 80 %
of the limit, the next 80 % of the rest, and so on; nobody has to know how many tenants there are.
"""

from typing import Final, final

HELD_PER_FREE: Final = 4
UNAUTHENTICATED: Final = "unauthenticated clients"  # are one tenant, whatever their addresses


@final
class TenantShares:
    """What each tenant holds of one resource."""

    def __init__(self) -> None:
        self.total = 0
        self._held: dict[str, int] = {}

    def held_by(self, tenant: str) -> int:
        return self._held.get(tenant, 0)

    def has_room(self, tenant: str, limit: int) -> bool:
        return self._held.get(tenant, 0) < HELD_PER_FREE * (limit - self.total)

    def add(self, tenant: str, change: int) -> None:
        """Add to what the tenant holds. A negative `change` gives that amount back."""
        self.total += change
        held = self._held.pop(tenant, 0) + change
        if held:
            self._held[tenant] = held
