"""Changes the nameserver's hot switches at run time, by UPDATE_NAMESRV_CONFIG.

The request's body is text with lines `key=value`. It changes all its keys, or none if one of them
is not a hot switch or its value not a boolean. Paths, limits and addresses are no hot switches, so
that no request can set them.
"""

from collections.abc import Mapping
from typing import Final, final

import msgspec

from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.namesrv.config import HotSection


def wire_name(name: str) -> str:
    """Apache's name of a switch: enableTopicList for `enable_topic_list`."""
    first, *rest = name.split("_")
    return first + "".join(part.capitalize() for part in rest)


NAMES: Final = {wire_name(name): name for name in HotSection.__struct_fields__}
BOOLEANS: Final = {"true": True, "false": False}


@final
class HotSwitches:
    """The present values, in `now`. Readers must not keep a copy of it."""

    def __init__(self, configured: HotSection) -> None:
        self.now = configured

    def update(self, texts: Mapping[str, str]) -> dict[str, str]:
        """Change switches; return those that differ now. Raises `Refused` and changes none."""
        values = {}
        for name, text in texts.items():
            if name not in NAMES:
                known = ", ".join(sorted(NAMES))
                problem = f"{name} cannot change at run time; these can: {known}"
                raise Refused(ResponseCode.NO_PERMISSION, problem)
            value = BOOLEANS.get(text.strip().lower())
            if value is None:
                raise Refused(
                    ResponseCode.SYSTEM_ERROR, f"{name} must be true or false, not {text!r}"
                )
            values[NAMES[name]] = value
        before = self.texts()
        self.now = msgspec.structs.replace(self.now, **values)
        return {name: text for name, text in self.texts().items() if before[name] != text}

    def texts(self) -> dict[str, str]:
        """All switches under Apache's names, as text."""
        return {name: str(getattr(self.now, field)).lower() for name, field in NAMES.items()}
