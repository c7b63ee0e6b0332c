"""Lets a filter read `hostvars[host]` as often as it likes.

Ansible merges all of a host's sources of variables again at each access. Nothing can change them
while a filter runs, so one merge for each host and call is enough.

filter/broker_trio.py wraps every filter of the playbooks in `with_cached_hostvars`.
"""

import functools
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from ansible.vars.hostvars import HostVars  # type: ignore[import-untyped]


class CachedHostVars(Mapping[str, Any]):
    """Wraps `hostvars`, and reads each host only once."""

    def __init__(self, hostvars: Mapping[str, Any]) -> None:
        self.hostvars = hostvars
        self.cache: dict[str, Any] = {}

    def __getitem__(self, host: str) -> Any:
        if host not in self.cache:
            self.cache[host] = self.hostvars[host]
        return self.cache[host]

    def __contains__(self, host: object) -> bool:
        return host in self.hostvars

    def __iter__(self) -> Iterator[str]:
        return iter(self.hostvars)

    def __len__(self) -> int:
        return len(self.hostvars)


def with_cached_hostvars(function: Callable[..., Any]) -> Callable[..., Any]:
    """The filter, with a new cache in each call that passes `hostvars`."""

    @functools.wraps(function)
    def call(*arguments: Any, **options: Any) -> Any:
        cached = [CachedHostVars(one) if isinstance(one, HostVars) else one for one in arguments]
        return function(*cached, **options)

    return call
