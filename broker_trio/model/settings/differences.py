"""Compares two versions of a server's settings."""

import msgspec


def list_differences(one: object, other: object, key: str = "") -> list[str]:
    """Return the keys that differ, such as `store.retention_hours`."""
    if not isinstance(one, msgspec.Struct) or type(one) is not type(other):
        return [] if one == other else [key]
    keys = []
    for field in one.__struct_fields__:
        inner = f"{key}.{field}" if key else field
        keys += list_differences(getattr(one, field), getattr(other, field), inner)
    return keys
