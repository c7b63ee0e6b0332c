"""Names a task for the output and the recap of a run.

The callback plugins `progress` and `recap_json` call `name_task`. The *recap* is the JSON summary
of a run. The role `common` holds tasks that several other roles import.
"""

from typing import Any, Final

COMMON_ROLE: Final = "broker_trio.cluster.common"
SEPARATOR: Final = " : "


def name_task(task: Any) -> str:
    """Return Ansible's name of a task, but with the role that uses it in place of `common`.

    "common : Install the unit" would not say whether the console's or the proxy's is meant.
    """
    full_name: str = task.get_name()
    role, _, name = full_name.partition(SEPARATOR)
    if role != COMMON_ROLE:
        return full_name
    roles = [each.get_name() for each in task.get_dep_chain() or []]
    callers = [each for each in roles if each != COMMON_ROLE]
    return callers[-1] + SEPARATOR + name if callers else name
