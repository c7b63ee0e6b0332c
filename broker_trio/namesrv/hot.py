"""Changes the nameserver's hot switches at run time, by UPDATE_NAMESRV_CONFIG.

A *hot switch* is a boolean setting in `[hot]`. The request's body has lines `key=value`. If any key
is not a hot switch, or any value is not a boolean, nothing changes. Paths, limits and addresses are
not hot switches, so no request can set them.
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
    """Holds the current switches in `now`. An update replaces `now`, so do not cache it."""

    def __init__(self, configured: HotSection) -> None:
        self.now = configured

    def update(self, texts: Mapping[str, str]) -> dict[str, str]:
        """Set switches and return those that changed. If it raises `Refused`, none has changed."""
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
