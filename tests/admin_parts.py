"""Finds the parts of an admin client, for the tests that range over all of them."""

from functools import cached_property

from broker_trio.client.admin.admin import Admin


def list_parts(admin: Admin) -> dict[str, object]:
    """Return each part by the name of its attribute."""
    names = [name for name, member in vars(Admin).items() if isinstance(member, cached_property)]
    assert names
    return {name: getattr(admin, name) for name in names}
