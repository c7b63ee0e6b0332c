"""The production checklist agrees with the summary of site.yml."""

import re
from fnmatch import fnmatchcase
from pathlib import Path

from broker_trio import __version__
from broker_trio.ops.security.vault_files import ENCRYPTED, VARIABLES, update_gitignore
from tests.unit.playbooks.inventories import Found, pair_of
from tests.unit.playbooks.playbooks import filters

PAGE = (Path(__file__).parents[2] / "docs/operating/production.md").read_text()
RELEASE = f"{__version__}-0a"
HOOK = {"webhook_configs": [{"url": "http://127.0.0.1:9/"}]}


def build_neglected_cluster() -> Found:
    """An open cluster with unsafe brokers, a host down, and neither Grafana nor a canary."""
    hostvars, groups = pair_of(0, 1)
    unsafe = {"broker_mode": "async", "broker_flush": "ASYNC_FLUSH", "broker_takeover": "manual"}
    hostvars["a0"] |= unsafe
    hostvars["b0"] = hostvars["a0"] | {"broker_name": "broker-b"}
    hostvars["a0"]["broker_bucket_checked"] = {"rc": 1, "stderr": "error: NoSuchBucket"}
    groups["brokers"] = [*groups["brokers"], "b0"]
    hostvars["monitor"] = hostvars["ns1"] | {
        "grafana_error": "no repository",
        "tls_mode": "enforcing",
    }
    return hostvars, groups | {"monitors": ["monitor"], "hosts_down": ["a1"]}


def read_gaps(cluster: Found) -> dict[str, str]:
    """What the summary misses, each with its remedy."""
    summary = filters().deployment_summary(*cluster, RELEASE)
    lines = summary[summary.index("still missing for production:") + 1 :]
    gaps = {}
    for line, remedy in zip(lines[::2], lines[1::2], strict=True):
        # Missing receivers share a line.
        for gap in re.split("; (?=nobody)", line.strip()):
            gaps[gap] = remedy
    return gaps


def test_checklist_and_summary_name_the_same_gaps(tmp_path: Path) -> None:
    hostvars, groups = build_neglected_cluster()
    hostvars["ns1"]["inventory_dir"] = str(tmp_path)
    vault = tmp_path / VARIABLES / "vault.yml"
    vault.parent.mkdir(parents=True)
    vault.write_text("secret: plain")
    update_gitignore(tmp_path)
    gaps = read_gaps((hostvars, groups))
    vault.write_bytes(ENCRYPTED)  # Only now can git ignore an encrypted file.
    gaps |= read_gaps((hostvars, groups))

    rows = re.findall(r"^\| `(.+?)` \|", PAGE, re.MULTILINE)
    for row in rows:
        pattern = row.replace("…", "*") + "*"
        matches = [gap for gap in gaps if fnmatchcase(gap, pattern)]
        assert len(matches) == 1, row
        remedy = gaps.pop(matches[0])
        for variable in re.findall(r"\b(?:alertmanager|grafana|broker_backup)_\w+", remedy):
            assert f"`{variable}`" in PAGE
    assert gaps == {}, "the checklist lacks these"


def test_nothing_is_missing_once_the_checklist_is_followed() -> None:
    hostvars, groups = pair_of(0, 1)
    groups["monitors"] = groups["canaries"] = ["ns1"]
    receivers = re.findall(r"`(alertmanager_\w+)`", PAGE)
    for variables in hostvars.values():
        variables.update(
            dict.fromkeys(receivers, HOOK),
            allow_insecure_listen=False,
            broker_backup_schedule="daily",
            host_now={"facts": {"has_passed_drill": True}},
        )
    verdict = filters().deployment_summary(hostvars, groups, RELEASE)[-1]
    assert f"until its summary says `{verdict}`" in PAGE
