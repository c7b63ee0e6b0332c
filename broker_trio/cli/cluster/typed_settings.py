"""Checks and converts the NAME=VALUE pairs that a user types for `cluster config --set`.

Retention, disk limits and quotas may be typed with units, such as `3d` or `70%`. Retention and
quotas are sent as plain numbers, which a broker of Apache needs for its retention. A disk limit is
sent as typed.
"""

import difflib
from collections.abc import Mapping

from broker_trio.broker.tables.live_values import write_plain_change
from broker_trio.cli.common.amounts import warn_of_value
from broker_trio.model.settings.live import find_live_name, suggest_live_names
from broker_trio.ops.errors import Failure
from broker_trio.ops.text import escape_controls


def write_plain_changes(changes: Mapping[str, str]) -> dict[str, str]:
    """Return the changes, with retention and quotas as plain numbers. Raises `Failure`."""
    plain = dict(changes)
    for name, text in changes.items():
        if found := find_live_name(name):
            try:
                plain[name] = write_plain_change(found, text)
            except ValueError as error:
                raise Failure(f"{name}={text}: {error}") from error
    return plain


def warn_of_unknown(name: str, settings: Mapping[str, str]) -> None:
    """Warn of an unknown setting, which a broker silently ignores, and suggest a name."""
    # Try a close match of a reported name, then our own names, then a looser match.
    near = (
        difflib.get_close_matches(name, settings, n=1, cutoff=0.85)
        or suggest_live_names(name)
        or difflib.get_close_matches(name, settings, n=1, cutoff=0.6)
    )
    advice = f"; did you mean {' or '.join(near)}?" if near else ""
    problem = f"{name} is no setting that the broker can change while it runs, and was ignored"
    warn_of_value(escape_controls(problem + advice))
