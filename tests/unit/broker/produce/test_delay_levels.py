"""Delay levels are a setting, and no waiting message is left behind when it changes."""

import msgspec
import pytest
import trio
from structlog.testing import capture_logs

from broker_trio.broker.config import BrokerConfig, check
from broker_trio.model.message import DELAY_LEVELS_S
from broker_trio.model.settings.convert import read_setting
from broker_trio.model.settings.units import WholeSeconds
from broker_trio.model.topic import TopicConfig
from broker_trio.wire.java_properties import parse_config
from tests.unit.broker.fakes import SMALL, running, send_fields

DAY_S = 86_400
NINETEEN = (*DELAY_LEVELS_S, DAY_S)


def with_levels(*seconds):
    return msgspec.structs.replace(SMALL, delay_levels_s=seconds)


@pytest.mark.parametrize(
    ("levels", "sent", "delay_s"), [((2, 7), 1, 2), ((2, 7), 9, 7), ((*[1] * 18, 40), 19, 40)]
)
async def test_send_waits_for_the_configured_delay(autojump_clock, levels, sent, delay_s):
    """A level above the highest counts as the highest."""
    async with running("schedule", store=with_levels(*levels)) as broker:
        broker.parts.topics.put(TopicConfig("T", 1, 1))
        assert broker.ask(310, send_fields(b="T", e="0", i=f"DELAY\x01{sent}\x02"), b"x").code == 0
        broker.store.write_out()
        await trio.sleep(delay_s - 0.1)
        assert broker.messages() == []
        await trio.sleep(0.2)
        assert len(broker.messages()) == 1


async def test_level_above_the_setting_is_logged_and_delivered(autojump_clock, disk):
    """The setting lost its highest level while a message waited in it."""
    async with running(disk=disk, store=with_levels(1, 2, 30)) as broker:
        broker.put(level=3)
        await broker.parts.persister.persist_all()
    async with running("schedule", disk=disk, store=with_levels(1, 2)) as broker:
        with capture_logs() as logs:
            broker.parts.schedule.warn_of_foreign_levels()
        assert [(one["event"], one["messages_of_other_delay_levels"]) for one in logs] == [
            ("broker.undelivered", 1)
        ]
        await trio.sleep(31)
        assert len(broker.messages()) == 1


async def test_broker_config_shows_levels_and_store_paths(autojump_clock):
    """`mqadmin getBrokerConfig` prints these."""
    async with running(store=with_levels(90, 120, 7_200, DAY_S), data="/d\\x") as broker:
        shown = parse_config(broker.ask(26).body)
    assert shown["messageDelayLevel"] == "90s 2m 2h 1d"
    assert (shown["storePathRootDir"], shown["shortPollingTimeMills"]) == ("/d\\x", "1000")


def test_levels_are_read_with_units_and_checked():
    assert read_setting(tuple[WholeSeconds, ...], ["5s", "1d", 7]) == (5, DAY_S, 7)
    assert check(BrokerConfig(store=with_levels(*NINETEEN))) == []
    for wrong in ((-1,), (1,) * 257):
        (problem,) = check(BrokerConfig(store=with_levels(*wrong)))
        assert "store.delay_levels_s" in problem
