"""Reads each pair's retention from the inventory, and finds the topics that no pair fits.

A broker deletes all messages after one retention time. So a topic with a retention of its own goes
to the pairs with the shortest retention that is long enough. A topic without one goes to every pair
that is not reserved (`broker_reserved`). A topic that no pair fits is *unplaced*.

That rule is `place_topic`, which the commands apply to the running brokers. Here it finds mistakes
before a host is changed, and covers pairs that do not run yet.

Here a single broker counts as a pair too. site.yml and topics.yml report `placement_problems`, and
topics.yml passes the `expected_brokers` to the commands.
Retentions are in hours, and `NO_TOPIC_RETENTION` (0) stands for a topic without one. `declared_of`
gives the inventory's variables of each broker on a host.
"""

import json
from collections.abc import Mapping
from typing import Any

from jinja2.exceptions import UndefinedError

from broker_trio.model.parse.quantities import Quantity
from broker_trio.model.parse.words import read_boolean
from broker_trio.model.settings.declared_entries import read_topics
from broker_trio.model.settings.placement import (
    NO_TOPIC_RETENTION,
    BrokerRetention,
    describe_no_fit,
    place_topic,
    read_retention,
    retention_text,
)
from broker_trio.store.config import StoreConfig

from .hosts_down import down_hosts
from .instances import Groups, HostVars, declared_of
from .messages import playbook_command
from .variables import Variables, option, read_trees

DEFAULT_HOURS = StoreConfig().retention_hours
NOT_SHARED = ("broker_data", "broker_address", "broker_balancer")
"""Variables of a host that fit only one broker, so an added broker must override them."""


def retention_settings(variables: Variables, name: str) -> dict[str, Any]:
    """The settings that broker_retention and broker_reserved give a host's broker of this name."""
    each = next(one for one in declared_of(variables) if option(one, "broker_name") == name)
    retention = option(each if "broker_retention" in each else variables, "broker_retention")
    settings: dict[str, Any] = {}
    if retention and (hours := read_retention(retention)):
        settings["store"] = {"retention_hours": hours}
    if option(each if "broker_reserved" in each else variables, "broker_reserved"):
        settings["topics"] = {"reserved": True}
    return settings


def _read_replica(variables: Variables, name: str) -> BrokerRetention:
    """Read one replica's retention. broker_retention and broker_reserved beat broker_settings."""
    layers = (retention_settings(variables, name), option(variables, "broker_settings"))

    def find(section: str, key: str, default: object) -> Any:
        tables = (one[section] for one in layers if isinstance(one.get(section), Mapping))
        return next((table[key] for table in tables if key in table), default)

    hours = Quantity.HOURS.read_whole(find("store", "retention_hours", DEFAULT_HOURS))
    return BrokerRetention(hours, read_boolean(find("topics", "reserved", False)))


def _list_names(variables: Variables) -> list[str]:
    return [option(each, "broker_name") for each in declared_of(variables)]


def pair_retentions(hostvars: HostVars, groups: Groups) -> dict[str, BrokerRetention]:
    """Return each pair's retention, the shorter if its replicas differ. Raises `ValueError`."""
    found: dict[str, BrokerRetention] = {}
    for host in groups.get("brokers", []):
        for name in _list_names(hostvars[host]):
            own = _read_replica(hostvars[host], name)
            other = found.get(name, own)
            is_reserved = own.is_reserved or other.is_reserved
            found[name] = BrokerRetention(min(own.hours, other.hours), is_reserved)
    return found


def retention_problems(hostvars: HostVars, groups: Groups) -> list[str]:
    """Pairs whose replicas differ in broker_retention or broker_reserved."""
    by_name: dict[str, dict[str, Any]] = {}
    for host in groups.get("brokers", []):
        for name in _list_names(hostvars[host]):
            by_name.setdefault(name, {})[host] = retention_settings(hostvars[host], name)
    return [
        f"broker {name} has another broker_retention or broker_reserved on each of "
        f"{' and '.join(hosts)}: give both the same, because either may be the master"
        for name, hosts in by_name.items()
        if any(settings != next(iter(hosts.values())) for settings in hosts.values())
    ]


def expected_brokers(hostvars: HostVars, groups: Groups) -> list[dict[str, Any]]:
    """The inventory's pairs, as the module rmq_apply takes them."""
    down = {
        name for host in down_hosts(groups, ["brokers"]) for name in _list_names(hostvars[host])
    }
    return [
        {"name": name, "hours": one.hours, "reserved": one.is_reserved, "host_down": name in down}
        for name, one in pair_retentions(hostvars, groups).items()
    ]


def _find_unplaced(hostvars: HostVars, groups: Groups) -> dict[str, int]:
    """The retentions of the topics that no pair of the inventory may take, by name."""
    try:
        variables = hostvars[groups["nameservers"][0]]
        topics = read_topics(read_trees(variables.get("topics") or []))
        pairs = pair_retentions(hostvars, groups)
    except (ValueError, UndefinedError):
        return {}  # Preflight reports what cannot be read.
    present = (topic for topic in topics if topic.state == "present")
    retentions = {topic.name: topic.retention_hours or NO_TOPIC_RETENTION for topic in present}
    return {name: hours for name, hours in retentions.items() if not place_topic(hours, pairs)}


def placement_problems(hostvars: HostVars, groups: Groups) -> list[str]:
    """Say why no pair of the inventory may take a topic, and what to do."""
    topic_by_hours: dict[int, str] = {}
    for name, hours in _find_unplaced(hostvars, groups).items():
        topic_by_hours.setdefault(hours, name)
    if not topic_by_hours:
        return []
    pairs = pair_retentions(hostvars, groups)
    problems = []
    if NO_TOPIC_RETENTION in topic_by_hours:
        problem = describe_no_fit(topic_by_hours.pop(NO_TOPIC_RETENTION), NO_TOPIC_RETENTION, pairs)
        problems.append(f"{problem}: give it a retention, or take broker_reserved from a pair")
    if topic_by_hours:
        hours = max(topic_by_hours)  # A pair for the longest one takes the others too.
        problem = describe_no_fit(topic_by_hours[hours], hours, pairs)
        problems.append(f"{problem}. {_advise_on_new_pair(hostvars, groups, hours)}")
    return problems


def _advise_on_new_pair(hostvars: HostVars, groups: Groups, hours: int) -> str:
    """Advise on keeping messages for `hours`, with inventory lines that add a reserved pair.

    The new pair goes on the hosts of the inventory's first pair.
    """
    retention = retention_text(hours)
    first = _list_names(hostvars[groups["brokers"][0]])[0]
    hosts = [host for host in groups["brokers"] if first in _list_names(hostvars[host])]
    lines = [
        f"Give a pair broker_retention: {retention}, or add a reserved pair with these lines and "
        f"run {playbook_command('site')}:"
    ]
    for number, host in enumerate(hosts):
        variables = hostvars[host]
        new = {
            "broker_name": f"keep-{retention}",
            "broker_id": len(hosts) - 1 - number,  # The two masters get different hosts.
            "broker_retention": retention,
            "broker_reserved": True,
        }
        for name in NOT_SHARED:
            if value := option(variables, name):
                new[name] = f"{value.rstrip('/')}-{retention}" if name == "broker_data" else ""
        lines += [f"{host}:", "  broker_instances:"]
        lines += [f"    - {_format_entry(each)}" for each in (*declared_of(variables), new)]
    return "\n".join(lines)


def _format_entry(entry: Variables) -> str:
    return "{" + ", ".join(f"{key}: {json.dumps(value)}" for key, value in entry.items()) + "}"
