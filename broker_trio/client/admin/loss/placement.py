"""Chooses the brokers on which a topic is created, and refuses what would break its retention.

    the brokers' settings ─┐
                           ├─▶ `plan_placement` ─▶ brokers and retention, or `PlacementRefused`
    where the topic is ────┘

A broker deletes its whole commit log by one retention. So a topic gets a retention of its own (the
attribute `reserve.time`, in hours) by being placed on brokers that keep messages at least that
long.

`model/settings/placement.py` has that rule. This module adds the cases of a topic that exists, and
`Topics` calls it when a topic is created or changed.
"""

from collections.abc import Collection, Iterable, Mapping
from shlex import quote
from typing import NamedTuple

from broker_trio.client.admin.asking import Asked, ask_each
from broker_trio.client.admin.problems import PlacementRefused, listed
from broker_trio.client.routes.calls import Calls
from broker_trio.model.codes import RequestCode
from broker_trio.model.errors import RemoteProtocolError
from broker_trio.model.route import Perm
from broker_trio.model.settings.placement import (
    NO_TOPIC_RETENTION,
    RESERVED_SETTING,
    BrokerRetention,
    describe_no_fit,
    place_topic,
    retention_hours_of,
    retention_text,
)
from broker_trio.model.topic import TopicConfig
from broker_trio.wire.java_properties import parse_config

Retentions = Mapping[str, BrokerRetention]
Configs = Mapping[str, TopicConfig]


class TopicPlacement(NamedTuple):
    """The brokers that get the topic, and the retention that they store with it."""

    brokers: list[str]
    hours: int


async def read_retentions(
    calls: Calls, replicas: Iterable[tuple[str, str]]
) -> Asked[str, BrokerRetention]:
    """Return each broker's retention. `replicas` has (broker name, address) pairs.

    Either replica may be the next master, so the shorter retention counts. A broker is among the
    problems only if none of its replicas responds.
    """

    async def one(address: str) -> BrokerRetention:
        settings = parse_config((await calls.ask(address, RequestCode.GET_BROKER_CONFIG)).body)
        try:
            hours = int(settings["fileReservedTime"])
        except (KeyError, ValueError):
            raise RemoteProtocolError(f"{address} does not report its retention") from None
        return BrokerRetention(hours, settings.get(RESERVED_SETTING) == "true")

    asked = await ask_each({replica: replica[1] for replica in replicas}, one)
    found: dict[str, BrokerRetention] = {}
    for (name, _), own in asked.answers.items():
        other = found.get(name, own)
        is_reserved = own.is_reserved or other.is_reserved
        found[name] = BrokerRetention(min(own.hours, other.hours), is_reserved)
    problems = {name: why for (name, _), why in asked.problems.items() if name not in found}
    return Asked(found, problems)


def find_honoured_retention(present: Configs, retentions: Retentions) -> int:
    """Return the topic's retention: its longest `reserve.time` that is in effect on a broker.

    A value is in effect if that broker's own retention is at least as long.
    A broker may have stored a longer one, which has no effect: that topic is placed like any other.
    """
    topic_hours = {name: retention_hours_of(config.attributes) for name, config in present.items()}
    kept = [
        hours
        for name, hours in topic_hours.items()
        if name in retentions and hours <= retentions[name].hours
    ]
    return max(kept, default=NO_TOPIC_RETENTION)


def list_too_short(hours: int, brokers: Iterable[str], retentions: Retentions) -> list[str]:
    return [name for name in brokers if name in retentions and retentions[name].hours < hours]


def plan_placement(
    topic: str,
    asked_hours: int | None,
    *,
    candidates: Collection[str],
    is_named: bool,
    present: Configs,
    retentions: Retentions,
) -> TopicPlacement:
    """Choose among the `candidates`. Raises `PlacementRefused`.

    With `asked_hours` None the topic keeps its retention. `is_named`: the caller has chosen the
    only candidate, which is taken even if another broker fits better.
    """
    hours = find_honoured_retention(present, retentions) if asked_hours is None else asked_hours
    if is_named:
        for name in list_too_short(hours, candidates, retentions):
            raise refuse_short_broker(topic, hours, name, retentions[name])
        return TopicPlacement(list(candidates), hours)
    choice = {name: retentions[name] for name in candidates}
    brokers = place_topic(hours, choice, present)
    if not brokers:
        raise PlacementRefused(describe_no_fit(topic, hours, choice), _advise_on_no_fit(hours))
    # A retention is asked for, but the topic still takes messages on a broker that deletes them
    # sooner. That is refused, with the commands that move the topic.
    written = [name for name in choice if name in present and present[name].perm & Perm.WRITE]
    if asked_hours and (short := list_too_short(hours, written, retentions)):
        raise _refuse_move(topic, hours, short, brokers, present)
    return TopicPlacement(brokers, hours)


def refuse_short_broker(
    topic: str, hours: int, broker: str, retention: BrokerRetention
) -> PlacementRefused:
    return PlacementRefused(
        f"{broker} keeps messages for {retention_text(retention.hours)}, and topic {topic} needs "
        f"{retention_text(hours)}",
        "leave out --broker, or raise that broker's retention first",
    )


def _advise_on_no_fit(hours: int) -> str:
    if hours == NO_TOPIC_RETENTION:
        return "give the topic a retention with --retention, or add a pair that is not reserved"
    return (
        "add a pair whose replicas both have these lines in the inventory and run the playbook "
        "site, or give a pair the first line and run it:\n"
        f"    broker_retention: {retention_text(hours)}\n"
        "    broker_reserved: true\n"
        "  or without Ansible, in the files of its replicas:\n"
        f"    [store]\n    retention_hours = {hours}\n"
        "    [topics]\n    reserved = true"
    )


def _refuse_move(
    topic: str, hours: int, short: list[str], fitting: list[str], present: Configs
) -> PlacementRefused:
    """Build the refusal for a topic that must move, with the commands that move it.

    The new brokers are added first, and the old ones closed once producers have the new route.
    """
    name = quote(topic)
    retention = retention_text(hours)
    steps = [
        f"broker-trio topic create {name} --retention {retention} --broker {quote(broker)}"
        for broker in fitting
        if broker not in present or retention_hours_of(present[broker].attributes) != hours
    ]
    if steps:
        steps.append("sleep 30  # until producers have the new route")
    steps += [f"broker-trio topic change {name} --perm r --broker {quote(one)}" for one in short]
    return PlacementRefused(
        f"topic {topic} takes messages on {listed(short)}, where they are kept for less than "
        f"{retention}, and stored messages do not move",
        "raise the retention there, or send new messages elsewhere with these commands:",
        steps,
    )
