"""Tells a replica which of the others is its peer, the one that it works with. Does no I/O.

A master's peer is the other member, and any other replica's peer is the master. In a pair that is
always the same replica. With a learner it changes, and records name only store ids, so the address
of each store is learned from its status.
"""

from collections.abc import Sequence
from typing import final

from broker_trio.model.pair import DurableState, MemberStatus, StoreId


@final
class Peers:
    """Holds the client addresses of the other replicas, and the store last seen at each."""

    def __init__(self, addresses: Sequence[str]) -> None:
        self._stores: dict[str, StoreId] = dict.fromkeys(addresses, "")
        self.ids = dict.fromkeys(addresses, 0)  # the replica id at each address, once it is known
        self._last = addresses[0]

    def note(self, address: str, status: MemberStatus) -> None:
        """Note who has responded at this address."""
        if status.kept is not None:
            self._stores[address] = status.kept.store_id
            self.ids[address] = status.replica_id

    def find_address(self, store_id: StoreId) -> str:
        """Return where this store has responded, or ""."""
        found = (address for address, one in self._stores.items() if one == store_id)
        return next(found, "") if store_id else ""

    def find_peer(self, state: DurableState) -> str:
        """Return the address of the peer. A master that is the only member keeps its last one."""
        master = state.promised.master
        wanted = state.current.other(master) if master == state.store_id else master
        if wanted:
            # A store that has never responded can only be where no other store has.
            silent = [address for address, one in self._stores.items() if not one]
            guess = self._last if self._last in silent or not silent else silent[0]
            self._last = self.find_address(wanted) or guess
        return self._last
