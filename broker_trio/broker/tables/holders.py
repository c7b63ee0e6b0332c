"""Declares what saving, loading and replication need from the object that holds a table.

catalogue.py lists all tables.
"""

from collections.abc import Mapping
from typing import Annotated, Any, Protocol, runtime_checkable

import msgspec

from broker_trio.broker.tables.table_file import MetadataFile

Number = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]
"""A replicated offset or id: not negative, and of at most 63 bits."""


class TableHolder(Protocol):
    """Keeps one table of the catalogue in memory. The path of its file says which."""

    @property
    def file(self) -> MetadataFile: ...


class LateTable(TableHolder, Protocol):
    """A table that is read after topics, groups and offsets were reconciled with the log."""

    def load(self) -> None: ...


@runtime_checkable
class WholeTable(TableHolder, Protocol):
    """A small table, which a master sends whole after each change."""

    @property
    def entry_type(self) -> Any:
        """The type against which a slave checks each entry."""
        ...

    @property
    def table(self) -> Mapping[str, Any]:
        """The entries. A change must replace the mapping, because its identity is compared."""
        ...

    def adopt(self, entries: dict[str, Any], /) -> None:
        """On a slave, take the master's entries. May raise `RemoteProtocolError`."""
        ...
