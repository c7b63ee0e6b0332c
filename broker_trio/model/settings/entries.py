"""Splits a setting that is a list or a table into its entries, also if it is written as text."""

from collections.abc import Iterable

from broker_trio.model.parse.addresses import is_ipv6
from broker_trio.model.parse.toml import read_toml
from broker_trio.model.parse.words import read_list


def list_entries(value: object) -> Iterable[object]:
    """Return the entries of a list or of a list's text. A single value is a list of one.

    The texts `a, b`, `["a", "b"]` and `[a, b]` all give a and b. In `[::1], [::2]` the brackets
    belong to the IPv6 addresses, and are kept.
    """
    if isinstance(value, str):
        bracketed = value.lstrip().startswith("[") and value.rstrip().endswith("]")
        if not bracketed:
            return read_list(value)
        try:
            value = read_toml(f"value = {value}")["value"]
        except ValueError:  # entries without quotes, or IPv6 addresses: [::1], [::2]
            inner = value.strip()[1:-1]
            return read_list(value if is_ipv6(inner.partition("]")[0]) else inner)
    return value if isinstance(value, list | tuple) else [value]


def read_table(value: object) -> dict[str, object]:
    """The entries of a table or of its text; a single value stands for all names."""
    if isinstance(value, str) and value.lstrip().startswith("{"):
        value = read_toml(f"value = {value}")["value"]
    return value if isinstance(value, dict) else {"*": value}
