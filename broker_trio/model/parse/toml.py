"""Reads TOML, and explains these common mistakes.

broker_name = “a”       quotes of a word processor
trace_on = True         Python's and YAML's booleans
broker_name = broker-a  text without quotes
"""

import re
import tomllib
from typing import Any, Final

from broker_trio.model.parse.mistakes import pasting_mistake

_LINE: Final = re.compile(r"\(at line (\d+), column \d+\)")
_HABITS: Final = (
    (re.compile(r"=\s*(?i:true|false|yes|no|on|off)\s*(?:#|\Z)"), "write true or false"),
    (re.compile(r"=\s*0\d+\s*(?:#|\Z)"), "a number must not begin with 0"),
    (re.compile(r"^\s*[\w.-]+\s*:\s"), "a key and its value have = between them"),
    (re.compile(r"=\s*\[?\s*[^\W\d][^\"'=]*(?:#|\Z)"), 'text needs quotes: key = "text"'),
    (re.compile(r"=\s*\d+[^\d\s.,_:#-]"), 'a value with a unit needs quotes: key = "64MiB"'),
    (re.compile(r"=\s*\[?\s*\d[^\"'#]*[.:-]"), 'an address needs quotes: key = "10.0.0.7:9876"'),
    (
        re.compile(r"\"[^\"]*\\"),
        "a backslash in quotes starts an escape sequence; write 'text' or /",
    ),
)


def read_toml(text: str) -> dict[str, Any]:
    """Read a TOML text. Raises `ValueError` with the line and, for a common mistake, advice."""
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        found = _LINE.search(str(error))
        line = text.split("\n")[int(found[1]) - 1] if found else ""
        habits = (advice for shape, advice in _HABITS if shape.search(line))
        habit = pasting_mistake(line) or next(habits, "")
        raise ValueError(f"{error}{habit and ': '}{habit}") from error
    except RecursionError:
        raise ValueError("it is nested too deeply") from None
