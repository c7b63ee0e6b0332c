"""Has the package read the inventory's `topics` and `groups_of_consumers`.

topics.yml applies `normalized_entries` to the cluster, and preflight.yml reports `topic_problems`
before that.
"""

from typing import Any

from jinja2.exceptions import UndefinedError

from broker_trio.model.settings.declared_entries import VARIABLES, EntryMistakes, normalize_entries

from .variables import Variables, read_trees

KINDS = {variable: kind for kind, variable in VARIABLES.items()}


def normalized_entries(value: Any, variable: str) -> list[dict[str, Any]]:
    """`topics` or `groups_of_consumers`, with one spelling for each key. Raises `ValueError`."""
    return normalize_entries(KINDS[variable], read_trees(value or []))


def topic_problems(variables: Variables) -> list[str]:
    """Return the first mistake of each topic and of each consumer group."""
    problems = []
    for variable in KINDS:
        try:
            normalized_entries(variables.get(variable), variable)
        except EntryMistakes as error:
            problems += error.mistakes
        except (ValueError, UndefinedError) as error:
            problems.append(f"{variable}: {error}")
    return problems
