"""Previews what a change of a broker's live settings would delete, and checks that it has spread.

`broker-trio cluster config` asks for a preview before the change. Afterwards, `find_lacking` lists
the replicas that do not show the new values.
"""

from collections.abc import Collection, Mapping
from functools import partial
from typing import Final, final

import anyio

from broker_trio.client.admin.asking import ask_each
from broker_trio.client.admin.brokers import Brokers
from broker_trio.client.admin.problems import NoSuchBroker, reasons
from broker_trio.client.admin.statistics import Statistics
from broker_trio.client.routes.calls import SUCCESS_OR_UNSUPPORTED, Calls
from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.wire.bodies.coding.codec import decode_body, encode_body
from broker_trio.wire.retention import SettingsPreview, SettingsQuestion

COUNTING_S: Final = 30.0  # The broker searches each queue in which a group is behind.
SPREAD_POLLS: Final = 10  # An asynchronous pair responds before its slave has the change.
SPREAD_POLL_S: Final = 0.2


async def list_addresses(brokers: Brokers, broker: str) -> list[str]:
    """Return the registered replicas of a broker name, the master first, or the named one."""
    if ":" in broker or "/" in broker:
        return [await brokers.address_of(broker)]
    replicas = await brokers.replicas()
    addresses = [one.address for one in replicas if one.broker_name == broker]
    if not addresses:
        raise NoSuchBroker(f"no broker named {broker}", {one.broker_name for one in replicas})
    return addresses


@final
class SettingsPreviews:
    """Previews and reloads live settings. A preview is None at Apache's brokers."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    async def preview(self, address: str, request: SettingsQuestion) -> SettingsPreview | None:
        """Ask a broker what a change of its settings would delete.

        Raises `BrokerRefused` for a change that the broker would refuse.
        """
        response = await self._calls.ask(
            address,
            RequestCode.PREVIEW_SETTINGS,
            body=partial(encode_body, request),
            accept=SUCCESS_OR_UNSUPPORTED,
            longer_s=COUNTING_S,
        )
        if response.code != ResponseCode.SUCCESS:
            return None
        return decode_body(response.body, response.serialize, SettingsPreview)

    async def reload(self, address: str) -> SettingsPreview:
        """Have one replica take its live settings from its file."""
        response = await self._calls.ask(address, RequestCode.RELOAD_SETTINGS)
        return decode_body(response.body, response.serialize, SettingsPreview)


async def find_lacking(
    statistics: Statistics, addresses: Collection[str], wanted: Mapping[str, str]
) -> dict[str, str]:
    """Return the replicas that do not show these values by key, each with the reason."""
    lacking: dict[str, str] = {}
    for poll in range(SPREAD_POLLS):
        if poll:
            await anyio.sleep(SPREAD_POLL_S)
        asked = await ask_each({address: address for address in addresses}, statistics.settings)
        lacking = reasons(asked.problems)
        for address, shown in asked.answers.items():
            if not wanted.keys() <= shown.keys():
                lacking[address] = "it does not have these settings"
            elif any(shown[key] != text for key, text in wanted.items()):
                lacking[address] = "it has not got the change yet"
        if lacking.keys() <= asked.problems.keys():
            break
    return lacking
