"""The playbooks give each release only the settings that it has, and say which they leave out."""

import inspect
import os
import re
import subprocess
import tomllib
from pathlib import Path
from typing import Any

import msgspec
import pytest

from broker_trio.cli.servers.config_example import struct_of
from broker_trio.model.settings.since import Since07, Since08
from tests.install.environments import ALONE
from tests.releases import COMMITS, python_with
from tests.unit.playbooks import settings_keys
from tests.unit.playbooks.inventories import Found, cluster
from tests.unit.playbooks.playbooks import filters

f = filters()
EMPTY_TABLES = {
    "names", "account_messages_per_s", "account_bytes_per_s", "topic_messages_per_s",
    "topic_bytes_per_s",
}  # fmt: skip
TIMERS = {"timers": {"pending_max": 1_000}, "store": {"delay_levels_s": [1], "retention_hours": 1}}


def with_settings(broker: dict[str, Any], nameserver: dict[str, Any]) -> Found:
    hostvars, groups = cluster(a0={"broker_name": "broker-a", "broker_settings": broker})
    hostvars["ns1"]["nameserver_settings"] = nameserver
    return hostvars, groups


def file_of(found: Found, role: str, release: str) -> str:
    if role == "nameserver":
        return f.nameserver_toml(*found, "ns1", release)
    return f.broker_toml(*found, "a0", f.instances_of(found[0]["a0"])[0], release)


def test_quotas_by_name_reach_the_broker_and_no_earlier_release() -> None:
    quotas = {"topic_bytes_per_s": {"clicks": "5 MiB", "*": 200}}
    found = with_settings({"quotas": quotas}, {})
    earlier, now = (tomllib.loads(file_of(found, "broker", one)) for one in ("0.7.0-0a", ""))
    assert "quotas" not in earlier
    assert now["quotas"] == {"topic_bytes_per_s": {"clicks": 5 << 20, "*": 200}}
    known = {role: settings_keys.keys_of(struct_of(role)()) for role in settings_keys.ROLES}
    assert [line for line in f.cluster_problems(*found, known) if "quotas" in line] == []


def test_a_release_gets_no_key_and_no_section_that_it_lacks() -> None:
    found = with_settings(TIMERS, {})
    releases = ("0.4.0-0a", "0.7.0-0a", "")
    first, second, now = (tomllib.loads(file_of(found, "broker", one)) for one in releases)
    assert ["timers" in one for one in (first, second, now)] == [False, True, True]
    assert ["delay_levels_s" in one["store"] for one in (first, second, now)] == [
        False,
        False,
        True,
    ]
    assert first["store"]["retention_hours"] == 1


def test_the_settings_that_are_left_out_are_named() -> None:
    hostvars, groups = with_settings(TIMERS, {"tls": {"mode": "disabled"}})

    def output_of(release: str) -> str:
        wanted = {host: {**one, "release_wanted": release} for host, one in hostvars.items()}
        return f.omitted_settings_note(wanted, groups, list(hostvars))

    assert output_of("0.4.0-0a") == (
        "release 0.4.0-0a lacks these settings, so its files omit them: "
        "store.delay_levels_s, store.when_disk_full, timers, tls"
    )
    assert output_of("0.7.0-0a").endswith("omit them: store.delay_levels_s, store.when_disk_full")
    assert output_of("0.8.0-0a").endswith("omit them: store.when_disk_full")
    assert output_of("0.9.0-0a") == ""


@pytest.mark.parametrize("section", ["auth", "tls"])
def test_security_that_is_on_is_never_left_out(section: str) -> None:
    """The release then refuses the file, which is better than serving everybody."""
    found = with_settings({section: {"mode": "enforcing"}}, {})
    assert section in tomllib.loads(file_of(found, "broker", "0.4.0-0a"))


def test_a_new_setting_without_its_release_is_refused() -> None:
    """A new key of a marked section needs its own mark."""

    class Marked(msgspec.Struct, frozen=True):
        old: int = 0
        new: Since08[int] = 0

    class Config(msgspec.Struct):
        section: Since07[Marked] = Marked()

    marks = settings_keys.marks_of(Config(), "role", {"role.section.old"})
    assert dict(marks) == {"section": "0.7", "section.new": "0.8"}
    with pytest.raises(ValueError, match=r"role\.section\.old is new"):
        dict(settings_keys.marks_of(Config(), "role", set()))


@pytest.mark.parametrize("role", settings_keys.ROLES)
def test_no_mark_wraps_the_line_of_a_setting(role: str) -> None:
    """`--config-example` and the reference would lose the comment of a wrapped line."""
    config = struct_of(role)()
    for one in (config, *msgspec.structs.astuple(config)):
        if isinstance(one, msgspec.Struct):
            source = inspect.getsource(type(one))
            assert re.findall(r"^    \w+: .*[(\[]$", source, re.MULTILINE) == []


@pytest.mark.slow
@pytest.mark.parametrize("version", COMMITS)
def test_every_setting_passes_the_check_of_a_release(version: str, tmp_path: Path) -> None:
    """And nothing is left out that the release has."""
    release = f"{version}-0a"
    python = python_with(version)

    def run(*words: str) -> subprocess.CompletedProcess[str]:
        command = [python, "-m", "broker_trio", *words]
        environment = os.environ | ALONE
        return subprocess.run(
            command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False
        )

    assert release.partition("-")[0] in run("--version").stdout
    defaults = {role: msgspec.to_builtins(struct_of(role)()) for role in settings_keys.ROLES}
    for settings in defaults.values():
        settings["data"] = str(tmp_path / "data")
    for role in settings_keys.ROLES:
        path, text = tmp_path / f"{role}.toml", file_of(with_settings(**defaults), role, release)
        path.write_text(text)
        checked = run(role, "--config", str(path), "--check")
        assert checked.returncode == 0, checked.stderr
        example = re.findall(r"^#(\w+) = ", run(role, "--config-example").stdout, re.MULTILINE)
        assert set(example) - EMPTY_TABLES == set(re.findall(r"^(\w+) = ", text, re.MULTILINE))


@pytest.mark.parametrize(
    ("choice", "release", "written"),
    [("Refuse", "", "refuse"), ("refuse", "0.8.0-0a", None), ("delete", "", "delete")],
)
def test_choice_for_a_full_disk_reaches_only_a_release_that_has_it(
    choice: str, release: str, written: str | None
) -> None:
    found = cluster(a0={"broker_name": "broker-a", "broker_disk_full": choice})
    store = tomllib.loads(file_of(found, "broker", release))["store"]
    assert written == store.get("when_disk_full")
