"""Finds variables that should be text, and that YAML may have changed by reading a number.

Without quotes, 23:30 is 1410, 0123 is 83, and 3.10 is 3.1. What was written is lost by then.

So the playbooks can only warn: preflight.yml prints the warnings before anything is changed.
`specs` has the declared type of each inventory variable, and `SECRETS` are those never printed.
"""

from .instances import Groups, HostVars, hosts_of
from .messages import per_mistake
from .variables import SECRETS, specs

# The numbers 0 to 7 get no warning, because they have the same value in octal and in decimal.
SAME_IN_OCTAL = range(8)
# What YAML, which reads H:MM in base 60, makes of the times from 1:00 to 23:59.
MINUTES_OF_A_DAY = range(60, 24 * 60)


def unquoted_warnings(hostvars: HostVars, groups: Groups) -> list[str]:
    """Warn of each text variable whose value is a number that YAML may have changed."""
    names = [
        name for name, spec in specs().items() if spec["type"] == "str" and name not in SECRETS
    ]
    found = []
    for host in hosts_of(groups):
        variables = hostvars[host]
        values = {name: variables[name] for name in names if name in variables}
        found += [
            (host, _describe(name, value))
            for name, value in values.items()
            if _may_be_changed(value)
        ]
    return per_mistake(found, groups)


def _may_be_changed(value: object) -> bool:
    return isinstance(value, float) or (isinstance(value, int) and value not in SAME_IN_OCTAL)


def _describe(name: str, number: float) -> str:
    text = f"{name} was read as the number {number}; write it in quotes"
    if name.endswith("_schedule") and number in MINUTES_OF_A_DAY:
        hour, minute = divmod(int(number), 60)
        text += f', such as "{hour}:{minute:02}"'
    return text
