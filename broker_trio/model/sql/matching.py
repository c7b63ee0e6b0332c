"""Applies a compiled expression to properties in stored form.

Only the named properties are sought. Of several with one name, the last that is not empty counts.
Each filter remembers its verdicts for some short values.
"""

import re
from collections.abc import Callable
from typing import Final

from broker_trio.model.sql.terms import Evaluate, Properties

SOUGHT_BYTES_MAX: Final = 300  # a longer pattern of names is slow to compile, so all are taken
VERDICTS_MAX: Final = 256  # that one filter remembers
VERDICT_BYTES_MAX: Final = 64  # of the properties for which it does


def matcher(evaluate: Evaluate, names: set[bytes]) -> Callable[[bytes], bool]:
    """The test of a message's properties, for an expression that uses these names."""
    sought = b"|".join(map(re.escape, sorted(names)))
    if len(sought) > SOUGHT_BYTES_MAX:
        sought = b"[^\x01\x02]++"
    find, join = re.compile(b"\x02((?:%b)\x01[^\x02]+)" % sought).findall, b"\x02".join
    verdicts: dict[bytes, bool] = {}

    def matches(properties: bytes) -> bool:
        pairs = find(b"\x02" + properties)
        verdict = verdicts.get(key := join(pairs))
        if verdict is not None:
            return verdict
        found = {}
        for pair in pairs:
            name, _, value = pair.partition(b"\x01")
            found[name] = value
        return _decide(evaluate, found, verdicts, key)

    return _matcher_of_one(evaluate, min(names), matches) if len(names) == 1 else matches


def _matcher_of_one(
    evaluate: Evaluate, name: bytes, general: Callable[[bytes], bool]
) -> Callable[[bytes], bool]:
    """Cuts out the value of a single name, which is faster than a regular expression."""
    label = b"\x02%b\x01" % name
    verdicts: dict[bytes, bool] = {}
    if_absent = general(b"")

    def matches(properties: bytes) -> bool:
        _, present, rest = (b"\x02" + properties).rpartition(label)
        if not present:
            return if_absent
        value = rest.partition(b"\x02")[0]
        verdict = verdicts.get(value)
        if verdict is not None:
            return verdict
        return _decide(evaluate, {name: value}, verdicts, value) if value else general(properties)

    return matches


def _decide(evaluate: Evaluate, found: Properties, verdicts: dict[bytes, bool], key: bytes) -> bool:
    """Evaluate, and remember the verdict under `key` if there is room."""
    try:
        verdict = evaluate(found) is True
    except ValueError:  # by the language's rules, a property that does not fit is no match
        verdict = False
    if len(verdicts) < VERDICTS_MAX and len(key) <= VERDICT_BYTES_MAX:
        verdicts[key] = verdict
    return verdict
