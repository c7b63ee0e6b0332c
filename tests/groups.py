"""Divides all tests into groups, for CI and for `pytest --group NAME`.

    a test ─▶ without a slow mark ─▶ FAST, the README's command
           └▶ with one ─▶ the first group that names its path ─▶ else the last, which takes the rest

So a new test runs in CI without a line here. Times are those in a run of .ci/steps.py.
"""

from collections.abc import Collection
from dataclasses import dataclass
from typing import Final

FAST: Final = "fast"
FAILURE: Final = "failed in this group:"
"""Printed at once, because a group that is stopped may never get to pytest's summary."""
SLOW_MARKS: Final = ("slow", "fuzz", "interop", "fleet", "bench")


@dataclass(frozen=True)
class Group:
    """Slow tests that one pytest process runs, so that they share their clusters.

    Its node ids begin with `paths`, and `mark` narrows them. It takes `seconds`, and keeps `cores`
    busy on average. After a change below a path of `code` it has its turn early.
    """

    name: str
    paths: tuple[str, ...]
    seconds: int
    cores: float = 1.0
    code: tuple[str, ...] = ()
    mark: str = ""
    is_required: bool = False

    @property
    def needs_hosts(self) -> bool:
        """Whether it boots a lab."""
        return self.paths[0].startswith("tests/fleet/")


def _files(folder: str, names: str) -> tuple[str, ...]:
    return tuple(f"tests/{folder}/test_{name}.py" for name in names.split())


def _product(folders: str) -> tuple[str, ...]:
    return tuple(f"broker_trio/{folder}/" for folder in folders.split())


PLAYBOOKS: Final = ("playbooks/", "inventory/", *_product("ops/lab ops/security"))
PAIRS: Final = (
    *_product("broker/pair broker/takeover broker/passing broker/address namesrv"),
    "broker_trio/broker/pairing.py",
    "broker_trio/broker/role.py",
)
ALERTS: Final = ("grafana/", *_product("metrics broker/metrics"))
DRILLS: Final = ("playbooks/drills/", *_product("ops/drill"))
PROTOCOL: Final = _product("broker namesrv wire remoting native")
SECURITY: Final = _product("access remoting/tls runtime/tls wire/access ops/security")
STORE: Final = _product("store native")
ALL_CORES: Final = 64.0
"""For a group that judges speed, so that nothing runs beside it."""
DRILL_CORES: Final = 1.4
"""More than their average: a drill's sends time out after 2 s, so its hosts must not starve."""

GROUPS: Final = (
    Group("deploy", _files("fleet", "install_page"), 300, 1.4, is_required=True),
    Group("install", _files("install", "pythons"), 90, 1.0, is_required=True),
    Group("oracle", ("tests/interop/",), 450, 0.7, mark="oracle"),
    Group("java", _files("interop", "send push durability"), 80, 0.7, is_required=True),
    Group("fleet-deploy", _files("fleet", "deploy firewall preflight"), 700, 1.0, PLAYBOOKS),
    Group("fleet-change", _files("fleet", "change rebuild"), 1000, 1.0, PLAYBOOKS + PAIRS),
    Group("fleet-backup", _files("fleet", "backup destroy"), 1050, 1.0, PLAYBOOKS + STORE),
    Group("fleet-scale-out", _files("fleet", "scale_out"), 1000, 1.0, PLAYBOOKS),
    Group("fleet-their-monitoring", _files("fleet", "existing_monitoring"), 450, 1.0, PLAYBOOKS),
    Group("fleet-debian-13", _files("fleet", "debian_13"), 800, 1.2, PLAYBOOKS),
    Group("fleet-systems", _files("fleet", "other_systems"), 550, 1.0, PLAYBOOKS),
    Group("fleet-patching", _files("fleet", "planned_work"), 800, 1.0, PLAYBOOKS + STORE),
    Group("fleet-decommission", _files("fleet", "decommission"), 700, 0.7, PLAYBOOKS),
    Group("fleet-restart", _files("fleet", "restart support_bundle"), 500, 1.0, PLAYBOOKS),
    Group("fleet-takeover", _files("fleet", "takeover"), 700, 1.0, PLAYBOOKS + PAIRS),
    Group("fleet-secured", _files("fleet", "secured"), 900, 1.0, PLAYBOOKS + SECURITY),
    Group("fleet-securing", _files("fleet", "migration"), 1100, 1.2, PLAYBOOKS + SECURITY),
    Group("fleet-alerts", _files("fleet", "monitoring"), 1200, 0.5, PLAYBOOKS + ALERTS),
    Group("fleet-runbooks",
          (*_files("fleet", "host_runbooks"), "tests/fleet/test_drills.py::test_normal_load"),
          850, DRILL_CORES, PLAYBOOKS + ALERTS),
    Group("fleet-outage-drills",
          tuple(f"tests/fleet/test_drills.py::test_drill_passes_on_hosts[{begin}_"
                for begin in ("lose", "forget", "disk")),
          950, DRILL_CORES, DRILLS + PAIRS),
    Group("fleet-drills", _files("fleet", "drills"), 1050, DRILL_CORES, DRILLS + PAIRS),
    Group("fleet-drill-safety", _files("fleet", "drill_safety"), 1300, 0.7, DRILLS),
    Group("fleet-large", _files("fleet", "asking_host"), 350, 1.2, PLAYBOOKS),
    Group("fleet-busy", _files("fleet", "no_false_takeover"), 100, ALL_CORES, PAIRS),
    Group("fleet-benchmark", _files("fleet", "apache"), 130, 1.0, ("tests/bench/",)),
    Group("fleet-interrupted", _files("fleet", "interrupted"), 460, 1.0, PLAYBOOKS),
    Group("fleet-rest", ("tests/fleet/",), 700, 0.8, PLAYBOOKS),
    Group("alerts-brokers", _files("interop", "pages_brokers"), 290, 0.5, ALERTS),
    Group("alerts-groups", _files("interop", "pages_groups"), 400, 0.4, ALERTS),
    Group("alerts-pairs", _files("interop", "pages_pairs"), 420, 0.4, ALERTS),
    Group("alerts-rest", _files("interop", "pages runbooks"), 260, 0.4, ALERTS),
    Group("dashboards", _files("interop", "dashboard_schema dashboards drill_panels exposed"),
          210, 0.6, ALERTS),
    Group("timed",
          (*_files("bench", "returning tables"), *_files("unit/testing", "plugin_pytest"),
           *_files("interop", "pair_planned")),
          100, ALL_CORES, PROTOCOL + STORE),
    Group("pairs", ("tests/interop/test_pair", *_files("interop", "drill takeover")), 800, 0.7,
          PAIRS + DRILLS),
    Group("secured", ("tests/interop/secured/",), 290, 1.0, SECURITY),
    Group("grpc", ("tests/interop/grpc/",), 200, 0.6,
          _product("proxy broker/pop wire/pop")),
    Group("from-apache", _files("interop", "migrate migrate_comparison mixed files"), 750, 0.7,
          (*_product("broker/apache"), *STORE)),
    Group("interop-rest", ("tests/interop/",), 800, 0.7, PROTOCOL + _product("client")),
    Group("sim-bugs", _files("sim", "access_bugs cluster_bugs feature_bugs pair_bugs "
                             "pop_bugs proxy_bugs takeover_bugs timer_bugs transaction_bugs"),
          200, 1.0, _product("sim")),
    Group("sim-promises", _files("sim", "promises promises_disk"), 350, 1.0, PAIRS + STORE),
    Group("sim-rest", ("tests/sim/",), 600, 1.0, PAIRS + STORE + _product("sim client")),
    Group("bench", ("tests/bench/",), 900, 1.0, PROTOCOL + STORE),
    Group("packaging", ("tests/install/", "tests/native/"), 300, 1.0,
          ("pyproject.toml", "broker_trio/ops/bundle.py", *_product("native"))),
    Group("hostile", ("tests/fuzz/", "tests/hostile/"), 120, 1.0,
          PROTOCOL + SECURITY + _product("proxy")),
    Group("console", ("tests/unit/console/",), 90, 1.0, _product("console ops/views ops/actions")),
    Group("rest", ("tests/",), 450, 0.9, ("docs/", *PLAYBOOKS, *_product("cli client testing"))),
)  # fmt: skip
BY_NAME: Final = {group.name: group for group in GROUPS}

BY_HAND: Final = {
    "tests/interop/secured/test_consoles.py": "Apache publishes them as source only",
    "tests/interop/secured/test_clients.py::test_go_with_tls": "no release of it has TLS",
}
"""What CI cannot run, with the reason. BROKER_TRIO_SOURCES names the checkouts that they need."""


def group_of(node_id: str, marks: Collection[str]) -> str | None:
    """The name of the group that runs a test, or None."""
    if not any(mark in marks for mark in SLOW_MARKS):
        return FAST
    if node_id.startswith(tuple(BY_HAND)):
        return None
    for group in GROUPS:
        if node_id.startswith(group.paths) and (not group.mark or group.mark in marks):
            return group.name
    return None
