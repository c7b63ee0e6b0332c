"""A duration, a time, a size, a ratio and a rate mean the same wherever they are typed.

The places are discovered by their names, among all options, settings and variables. So a new one
that has a parser of its own, or none, fails here.
"""

import contextlib
import functools
import re
import tomllib
from collections.abc import Iterator
from operator import attrgetter
from typing import Any

import click
import pytest

from broker_trio.broker.config import BrokerConfig
from broker_trio.broker.tables.live_values import read_change
from broker_trio.cli.cluster.typed_settings import write_plain_changes
from broker_trio.cli.common.times import When
from broker_trio.cli.main import cli
from broker_trio.cli.servers.config_example import struct_of
from broker_trio.model.errors import ConfigError
from broker_trio.model.parse.quantities import Quantity
from broker_trio.model.settings.live import LIVE_KEYS, LiveName
from broker_trio.model.settings.load import load
from broker_trio.model.settings.units import find_quantity
from broker_trio.ops.errors import Failure
from tests.unit.playbooks.inventories import pair_of
from tests.unit.playbooks.playbooks import PLAYBOOKS, ROOT, filters, inventory_module
from tests.unit.playbooks.settings_keys import VARIABLES, walk_fields

UNITS_OF_NAMES = {
    "BYTES_PER_SECOND": "bytes_per_s",
    "PER_SECOND": "per_s|rate",
    "PERCENT": "percent",
    "RATIO": "ratio",
    "BYTES": "bytes|size|leave|^disk$",
    "MILLISECONDS": "ms",
    "MINUTES": "minutes",
    "HOURS": "hours|retention$",
    "DAYS": "days",
    "SECONDS": "s|seconds|timeout|interval|wait|span|delay$|time_limit|expiration|steady|revert",
}
"""The first pattern that is a word of a name gives the unit that the name suggests."""
DURATIONS_S = {"MILLISECONDS": 0.001, "SECONDS": 1, "MINUTES": 60, "HOURS": 3_600, "DAYS": 86_400}
SPELLINGS = {
    "duration": [
        (1, ["1s", "1 second", "1000ms", "0.5s 500 ms"]),
        (172_800, ["2d", "2 Days", "48h", "1d24h", "2880 min"]),
    ],
    "BYTES": [(1 << 20, ["1M", "1 MiB", "1024k", "1mb"]), (1_258_292, ["1.2MiB"])],
    "BYTES_PER_SECOND": [(1 << 20, ["1M", "1 MiB/s", "60MiB/min"]), (1_258_292, ["1.2MiB"])],
    "PER_SECOND": [(2_000, ["2k", "2000/s", "2K / sec", "120000/min", "0.002M"])],
    "RATIO": [(0.7, ["70%", "70 %", "0.7"])],
    "PERCENT": [(70, ["70%", "70 %", "0.7", "70"])],
}
"""Several texts for one amount. A place must take all those of at least one amount."""
WRONG = {
    "duration": ["2k", "1 GiB", "70%"],
    "BYTES": ["5s", "70%", "2k/s"],
    "BYTES_PER_SECOND": ["5s", "70%"],
    "PER_SECOND": ["5m", "1h", "1 GiB", "70%"],
    "RATIO": ["5s", "2k", "170%"],
    "PERCENT": ["5s", "2k", "170%"],
}
NO_AMOUNTS = {
    "store.delete_when_hours",  # hours of the day
    "lab limit rate",  # bits a second, in the notation of tc
}


def suggest_unit(name: str) -> str | None:
    last = name.rpartition(".")[2]
    units = UNITS_OF_NAMES.items()
    return next((unit for unit, words in units if re.search(f"(^|_)({words})(_|$)", last)), None)


def check_place(place: str, unit: str, read: Any, refusal: Any) -> None:
    """`read` takes a text, and returns its number in this unit or raises `refusal`."""
    kind = "duration" if unit in DURATIONS_S else unit
    taken = []
    for amount, texts in SPELLINGS[kind]:
        found = []
        for text in texts:
            with contextlib.suppress(refusal):
                found.append(read(text) * DURATIONS_S.get(unit, 1))
        # An amount may be out of the place's range, but then in every spelling.
        assert found in ([], pytest.approx([amount] * len(texts))), (place, texts, found)
        taken += found
    assert taken, f"{place} takes no {kind}"
    for text in WRONG[kind]:
        with pytest.raises(refusal):
            pytest.fail(f"{place} reads {text} as {read(text)}")


# -- options --------------------------------------------------------------------------------------


def walk_parameters(command: click.Command, path: str) -> Iterator[tuple[str, click.Parameter]]:
    for param in command.params:
        if not getattr(param, "is_flag", False):
            yield f"{path} {param.opts[-1]}".strip(), param
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from walk_parameters(command.get_command(context, name), f"{path} {name}")


@functools.cache
def list_parameters() -> dict[str, click.Parameter]:
    """One of each declaration: a hundred commands share `--timeout`."""
    unique = {}
    for place, param in walk_parameters(cli, ""):
        unique.setdefault((param.name, getattr(param, "help", None) or place), (place, param))
    return dict(unique.values())


def type_option(param: click.Parameter, text: str) -> Any:
    return param.process_value(click.Context(cli), text)


def suggest_option_unit(place: str, param: click.Parameter) -> str | None:
    if place in NO_AMOUNTS or isinstance(param.type, When | click.Choice):
        return None
    unit = suggest_unit(param.name) or suggest_unit(param.opts[-1].strip("-").replace("-", "_"))
    assert unit or not isinstance(param.type, click.types.FloatParamType), f"{place} has no unit"
    return {"verify --rate": "BYTES_PER_SECOND", "topic create --lite-expiration": "MINUTES"}.get(
        place, unit
    )


def test_every_option_reads_its_kind_of_value():
    checked = 0
    for place, param in list_parameters().items():
        if unit := suggest_option_unit(place, param):

            def read(text, param=param, unit=unit):
                value = type_option(param, text)  # Some commands keep the text for their advice.
                return Quantity[unit].read(value) if isinstance(value, str) else value

            check_place(place, unit, read, click.BadParameter)
            checked += 1
    assert checked > 45


def test_every_option_for_a_time_reads_all_forms_of_one():
    names = r"since|until|when|before|(^|-)(at|time)$"
    found = {
        place: one for place, one in list_parameters().items() if re.search(names, one.opts[-1])
    }
    texts = ["2026-11-23T09:00Z", "2026-11-23 10:00 +01:00", "1795424400", "1795424400000"]
    assert len(found) > 10
    for place, param in found.items():
        assert {type_option(param, text) for text in texts} == {1_795_424_400_000}, place
        with pytest.raises(click.BadParameter, match="minutes or months"):
            type_option(param, "1M")


@pytest.mark.parametrize("text", ["1M", "1440M"])
def test_no_option_takes_months_for_minutes(text):
    refusing = set()
    for place, param in list_parameters().items():
        if suggest_option_unit(place, param) in DURATIONS_S:
            with pytest.raises(click.BadParameter, match=f"'{text}' could be minutes or months"):
                type_option(param, text)
            refusing.add(place)
    assert {"produce --delay", "topic create --retention", "pair pause --for"} <= refusing


# -- settings -------------------------------------------------------------------------------------

SETTINGS = [
    (variable, key, kind, default)
    for variable, role in VARIABLES.items()
    for key, kind, default in walk_fields(struct_of(role)())
    if re.search(r"\b(int|float)\b", str(kind)) and key not in NO_AMOUNTS
]
AMOUNTS = [(variable, key) for variable, key, _, _ in SETTINGS if suggest_unit(key)]


def test_each_number_in_the_settings_has_the_unit_that_its_name_suggests():
    declared = {key: getattr(find_quantity(kind), "name", None) for _, key, kind, _ in SETTINGS}
    assert declared == {key: suggest_unit(key) for key in declared}
    assert len(AMOUNTS) > 70


def only_entry(value: Any) -> Any:
    """A list or a table takes a single value too."""
    entries = value.values() if isinstance(value, dict) else value
    (entry,) = entries if isinstance(value, dict | tuple | list) else [value]
    return entry


def type_in_file(variable: str, key: str, text: str) -> Any:
    config = load(struct_of(VARIABLES[variable]), f'{key} = "{text}"', {})
    return only_entry(attrgetter(key)(config))


def type_in_environment(variable: str, key: str, text: str) -> Any:
    environ = {f"BROKER_TRIO__{key.upper().replace('.', '__')}": text}
    return only_entry(attrgetter(key)(load(struct_of(VARIABLES[variable]), "", environ)))


def type_in_inventory(variable: str, key: str, text: str) -> Any:
    """What a host finds in its file."""
    tree = functools.reduce(lambda inner, name: {name: inner}, reversed(key.split(".")), text)
    settings = inventory_module("variables").option_value(tree, variable)
    for problem in inventory_module("amounts").list_unreadable(settings, variable):
        raise ConfigError(problem)
    written = tomllib.loads(inventory_module("servers").to_toml(settings))
    number = only_entry(functools.reduce(dict.get, key.split("."), written))
    assert isinstance(number, int | float), (key, number)
    return number


@pytest.mark.parametrize("type_in", [type_in_file, type_in_environment, type_in_inventory])
def test_every_setting_reads_its_kind_of_value(type_in):
    for variable, key in AMOUNTS:
        if variable == "broker_settings" or not key.startswith("remoting."):  # the same section
            read = functools.partial(type_in, variable, key)
            check_place(f"{variable} {key}", suggest_unit(key), read, ConfigError)


@pytest.mark.parametrize("key", [key for key in LIVE_KEYS if ("broker_settings", key) in AMOUNTS])
def test_every_live_setting_reads_its_kind_of_value(key):
    def ask_broker(text):
        return only_entry(read_change(BrokerConfig(), LiveName(key), text))

    def use_command(text):
        sent = write_plain_changes({key: text})[key]
        assert sent.isdigit() or "ratio" in key  # A disk limit is sent as typed.
        return ask_broker(sent)

    check_place(key, suggest_unit(key), ask_broker, ValueError)
    check_place(key, suggest_unit(key), use_command, (Failure, ValueError))


def test_a_file_that_may_mean_months_is_refused():
    text = '[timers]\ndelay_s_max = "6M"\n[pull]\nhold_ms_max = "1m"\nfar_behind_bytes = "6M"'
    with pytest.raises(ConfigError) as refusal:
        load(BrokerConfig, text, {})
    assert str(refusal.value).splitlines() == [
        "1 mistake in the configuration:",
        "  [timers] delay_s_max: '6M' could be minutes or months; write one such as 5m or 180d",
    ]


def test_a_live_retention_that_may_mean_months_is_not_sent():
    with pytest.raises(Failure, match="retention_hours=60M: write whole hours"):
        write_plain_changes({"retention_hours": "60M"})


# -- inventories ----------------------------------------------------------------------------------


def test_every_variable_of_a_role_reads_its_kind_of_value():
    variables = inventory_module("variables")
    names = [name for name in variables.specs() if suggest_unit(name)]
    assert len(names) >= 7
    for name in names:
        unit = suggest_unit(name)

        def read(text, name=name, unit=unit):
            value = variables.option_value(text, name)
            if name.startswith("prometheus_"):
                assert re.fullmatch(r"(\d+(y|w|d|h|m|s|ms))+|\d+[MGT]B", value), (name, value)
            return Quantity[unit].read(value)

        if name == "prometheus_retention_size":  # It is rounded down to megabytes.
            assert [read(text) >> 20 for text in ("20G", "20 GB", "1.2GiB")] == [
                20_480,
                20_480,
                1_228,
            ]
        else:
            check_place(name, unit, read, ValueError)


def test_every_option_of_a_playbook_reads_its_kind_of_value():
    """Jinja's `int` makes 0 of `10m`, so each use needs the filter."""
    known = inventory_module("amounts").OF_PLAYS
    text = re.sub(r"#.*", "", "\n".join(path.read_text() for path in PLAYBOOKS.rglob("*.yml")))
    manual = "\n".join(path.read_text() for path in ROOT.glob("docs/operating/*.md"))
    prefixes = ("drill_", *(f"{path.stem}_" for path in PLAYBOOKS.glob("*.yml")))
    documented = {
        name for name in re.findall(r"`(?:-e )?(\w+)", manual) if name.startswith(prefixes)
    }
    used = set(re.findall(r"[{(] *(\w+) [|}]", text))
    assert {name for name in documented & used if suggest_unit(name)} - known.keys() == set()

    without_defaults = re.sub(r" \| default\([^)]*\)", "", text)
    uses = re.findall(rf"\b({'|'.join(known)}) (?:}}|\| ([\w.]+))", without_defaults)
    assert set(uses) == {(name, "broker_trio.cluster.play_amount") for name in known}
    for name, quantity in known.items():
        assert suggest_unit(name) in (quantity.name, None), name
        read = functools.partial(filters().play_amount, name=name)
        check_place(name, quantity.name, read, ValueError)


def test_hosts_get_numbers_also_in_lists_and_tables():
    quotas = {"topic_messages_per_s": {"a": "1M", "b": 5}, "topic_bytes_per_s": '{ "*" = "1k" }'}
    store = {"disk_used_ratio_delete": "70%", "delay_levels_s": "5s, 1m", "delete_when_hours": "04"}
    hostvars, groups = pair_of(0, 1)
    hostvars["a0"]["broker_settings"] = {"quotas": quotas, "store": store}
    (instance,) = filters().instances_of(hostvars["a0"])
    written = tomllib.loads(filters().broker_toml(hostvars, groups, "a0", instance))
    assert written["quotas"] == {
        "topic_messages_per_s": {"a": 1_000_000, "b": 5}, "topic_bytes_per_s": {"*": 1_024},
    }  # fmt: skip
    assert [written["store"][key] for key in store] == [0.7, [5, 60], "04"]


def test_preflight_refuses_a_quota_that_may_mean_millions_or_per_minute():
    validation = inventory_module("validation")
    hostvars, groups = pair_of(0, 1)
    hostvars["a0"]["broker_settings"] = {"quotas": {"topic_messages_per_s": {"c": "5m"}}}
    known = {"broker": {"quotas": {"topic_messages_per_s": {}}}}
    ((host, problem),) = validation.mistakes(hostvars, groups, known)
    assert (host, problem.partition("; ")[2]) == ("a0", "write 5M or 5/min")


def test_preflight_refuses_durations_that_may_mean_months():
    settings = {"timers": {"delay_s_max": "6M"}}
    (problem,) = inventory_module("amounts").list_unreadable(settings, "broker_settings")
    assert "timers.delay_s_max" in problem
    assert "'6M' could be minutes or months" in problem
    with pytest.raises(ValueError, match="'60M' could be minutes or months"):
        inventory_module("variables").option_value("60M", "broker_retention")


def test_a_topic_takes_its_expiration_with_a_unit():
    topics = [
        {"name": f"t{number}", "lite": True, "lite_expiration_minutes": each}
        for number, each in enumerate(("12h", -1, "720"))
    ]
    entries = filters().normalized_entries(topics, "topics")
    assert [entry["lite_expiration_minutes"] for entry in entries] == [720, -1, 720]
