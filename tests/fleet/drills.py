"""Runs a drill by its playbook, and judges its report again."""

import shlex
from pathlib import Path
from typing import Any, Final

from broker_trio.ops.drill.run.directories import write_report
from tests.fleet.plays import Fleet, figure

CLUSTER: Final = "lab"
LINES_MAX: Final = 40
FIGURES: Final = (
    "verdict", "rto_s", "after_heal_s", "gap_s", "acknowledged", "lost", "duplicated", "failed",
    "unknown", "decided",
)  # fmt: skip


def verdict_line(output: str) -> str:
    """The last line of a drill's output, which must fit a screen."""
    lines = output.splitlines()
    assert len(lines) <= LINES_MAX, output
    return lines[-1]


def drilled(fleet: Fleet, name: str, *words: str, **more: object) -> dict[str, Any]:
    """Run it; the document of its report, made anew here from what was fetched."""
    keep = fleet.directory / "drills"
    fleet.wait_until_healthy()
    before = set(keep.glob("*"))
    power = [fleet.cli, "lab", "poweron", "--lab", fleet.lab.name]
    play = fleet.play(
        f"drills/{name}", *words, good=False,
        pair="broker-a", confirm=CLUSTER, drill_keep=str(keep),
        drill_poweron_command=shlex.join(power), drill_steady=3, **more,
    )  # fmt: skip
    fetched = set(keep.glob("*")) - before
    assert fetched, play.output[-3000:]
    (directory,) = fetched
    made = write_report(Path(directory))
    figure(f"drill {name}", **{key: made[key] for key in FIGURES}, reasons=made["reasons"])
    assert (made["verdict"], made["reasons"]) == ("pass", []), play.output[-3000:]
    assert play.code == 0, play.output[-3000:]
    assert verdict_line(play.output) == f"PASS: {name}", play.output
    assert "healthy: both replicas are in sync" in play.output, play.output
    assert made["lost"] == made["duplicated"] == made["out_of_order"] == 0
    assert (directory / "report.html").stat().st_size > 10_000
    return made | {"output": play.output, "folder": directory}


def found_in(made: dict[str, Any]) -> dict[str, bool | None]:
    """Each demand, and whether it holds."""
    return {check["name"]: check["ok"] for check in made["checks"]}


def pages_in(made: dict[str, Any]) -> set[str]:
    """Pages that began to fire during the drill; Prometheus answered all the while."""
    assert not made["alerts_missed"]
    figure(f"alerts of {made['drill']}", fired=made["alerts"])
    return {one["name"] for one in made["alerts"] if one["firing"] and one["severity"] == "page"}


def left(fleet: Fleet) -> list[str]:
    """What a drill must not leave on any host: its rules, drop-ins, files, timers."""
    command = (
        "ls -d /run/systemd/system/*.d/90-drill.conf /var/lib/broker-trio/*/.drill-fill*"
        " /etc/broker-trio/secrets/*.drill /run/broker-trio-drill/*"
        " /var/lib/broker-trio-drill/* 2>/dev/null;"
        " nft list tables | grep broker_trio_drill;"
        " systemctl list-units --no-legend 'broker-trio-drill*'; true"
    )
    return [
        f"{host.name}: {line}"
        for host in fleet.lab.plan.hosts
        for line in fleet.lab.ssh(host.name, command).stdout.splitlines()
    ]
