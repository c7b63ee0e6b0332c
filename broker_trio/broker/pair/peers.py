"""Tells a replica which of the others is its peer, the one that it works with. Does no I/O.

A master's peer is the other member, and any other replica's peer is the master. In a pair that is
always the same replica. With a learner it changes, and records name only store ids, so the address
of each store is learned from its responses.
"""

from collections.abc import Collection
from typing import final

from broker_trio.model.pair import DurableState, MemberStatus, StoreId
from broker_trio.runtime.address_list import AddressList


@final
class Peers:
    """Holds the store last seen at the client address of each other replica."""

    def __init__(self, listed: AddressList) -> None:
        addresses = listed.addresses
        self._listed = listed
        self._stores: dict[str, StoreId] = dict.fromkeys(addresses, "")
        self._nameservers: dict[str, tuple[str, ...]] = dict.fromkeys(addresses, ())
        self.ids = dict.fromkeys(addresses, 0)  # the replica id at each address, once it is known
        self.leaving: Collection[str] = ()  # addresses whose replica a learner is replacing now
        self._removed: set[StoreId] = set()
        self._last = addresses[0]
        listed.on_change.append(self._follow_list)

    def _follow_list(self) -> None:
        addresses = self._listed.addresses
        self._removed.update(self.list_stores(without=addresses))
        self._stores = {address: self._stores.get(address, "") for address in addresses}
        self._nameservers = {address: self._nameservers.get(address, ()) for address in addresses}
        self.ids = {address: self.ids.get(address, 0) for address in addresses}
        if self._last not in addresses:
            self._last = addresses[0]

    def note(self, address: str, status: MemberStatus) -> None:
        """Note who has responded at this address."""
        if status.kept is not None and address in self._stores:
            self.note_store(address, status.kept.store_id, status.nameservers)
            self.ids[address] = status.replica_id

    def note_store(self, address: str, store_id: StoreId, nameservers: tuple[str, ...]) -> None:
        """Note the store at this address, and its nameservers unless its response names none."""
        if address not in self._stores:  # The address has left the list since the request.
            return
        if nameservers or store_id != self._stores[address]:
            self._nameservers[address] = nameservers
        self._stores[address] = store_id

    def find_address(self, store_id: StoreId) -> str:
        """Return where this store has responded, or ""."""
        found = (address for address, one in self._stores.items() if one == store_id)
        return next(found, "") if store_id else ""

    def find_nameservers(self, store_id: StoreId) -> tuple[str, ...]:
        """Return the list that this store last reported, or an empty one."""
        return self._nameservers.get(self.find_address(store_id), ())

    def list_stores(self, *, without: Collection[str]) -> list[StoreId]:
        """Return the stores that have responded at any address but these."""
        return [store for at, store in self._stores.items() if store and at not in without]

    def is_listed(self, store_id: StoreId, *, without: Collection[str] = ()) -> bool:
        return store_id in self.list_stores(without=without)

    def was_removed(self, store_id: StoreId) -> bool:
        """Return whether this store's address has left the list, and it has no other in it."""
        return store_id in self._removed and not self.is_listed(store_id)

    @property
    def is_pair(self) -> bool:
        """Return whether only one other replica is listed, and is not leaving."""
        return len(self._stores) - len(self.leaving) == 1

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
