"""Injects faults into a monitored site, and checks that their alerts fire and resolve."""

import time
from collections.abc import Callable, Iterator
from contextlib import nullcontext

import pytest

from tests.interop.breakable import Site, site
from tests.interop.error_panels import ERRORS, wait_shown
from tests.interop.faults import FAULTS
from tests.interop.faults.fault import AlertFault
from tests.interop.runbooks import CommandOutput, commands, others, run, run_other
from tests.interop.seen_firing import record, report
from tests.waiting import leave_time_for, wait_for

CALM_S, FIRES_S, RESOLVES_S = 240.0, 240.0, 300.0
NEVER_S = 6.0  # a scrape, and twice the wait of an alert


@pytest.fixture(scope="module")
def running(
    tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest
) -> Iterator[Site]:
    """One site for the faults of a file; the report is printed when the last of them is over."""
    with site(tmp_path_factory.mktemp("pages")) as found:
        yield found
    capture = request.config.pluginmanager.getplugin("capturemanager")
    with capture.global_and_fixture_disabled():
        print(f"\n{report()}")  # noqa: T201


def what_fires(running: Site) -> str:
    return str(running.watch.firing()) if running.prometheus.running else "no Prometheus"


def wait_until(running: Site, true: Callable[[], bool], seconds: float) -> float:
    """How long it took. Raises `AssertionError` with what fires after `seconds`."""
    began = time.monotonic()
    wait_for(true, lambda: what_fires(running), seconds, pause_s=0.5)
    return round(time.monotonic() - began, 1)


def carry_out(running: Site, fault: AlertFault) -> dict[str, int]:
    """The commands of the fault's runbooks, each once, while it is there; how many each has.

    Those that change something come last, as they end the fault.
    """
    names, substitutions = sorted(fault.raises), running.substitutions()
    spoke: dict[str, CommandOutput] = {}
    for name in names:
        for command in others(name):
            spoke.setdefault(command, run_other(command, substitutions))
    for name in names:
        for command in commands(name):
            if command not in spoke:
                spoke[command] = run(running.watch, command)
    assert [one.failure for one in spoke.values() if one.failure] == []
    found = {name: [spoke[one] for one in (*others(name), *commands(name))] for name in names}
    for name, reported in found.items():
        assert reported, f"the runbook of {name} has no command that runs here"
    for name, text in fault.finds.items():
        assert any(text in one.text for one in found[name]), f"{text} is not in {found[name]}"
    return {name: len(reported) for name, reported in found.items()}


def note(capsys: pytest.CaptureFixture[str], text: str) -> None:
    with capsys.disabled():
        print(f"\n{text}")  # noqa: T201


def fires_and_is_resolved(running: Site, name: str, capsys: pytest.CaptureFixture[str]) -> None:
    """Each alert of the fault fires while it is there, is seen and worked on, and ends with it."""
    fault, watch = FAULTS[name], running.watch
    expected = fault.raises
    running.pair.fix()
    fault.calm(running)
    wait_until(running, lambda: not (expected | fault.never) & watch.firing().keys(), CALM_S)
    seen = dict[str, float]()
    with running.load(*fault.load) if fault.load else nullcontext():
        began = time.monotonic()

        def all_seen() -> bool:
            for alert in watch.firing().keys() & expected:
                seen.setdefault(alert, round(time.monotonic() - began, 1))
            return seen.keys() == expected

        try:
            fault.do(running)
            wait_until(running, all_seen, FIRES_S)
            for panel in ERRORS.get(name, ()):
                wait_shown(watch, panel, fault.cluster)
            if fault.never:
                leave_time_for("an alert that must not fire", NEVER_S)
                assert not fault.never & watch.firing().keys()
            done = carry_out(running, fault)
        finally:
            output = ", ".join(f"{one} {after} s" for one, after in seen.items())
            note(capsys, f"{name}: fired: {output}")
            fault.undo(running)
    fault.calm(running)
    resolved_s = wait_until(running, lambda: not expected & watch.firing().keys(), RESOLVES_S)
    record(name, expected)
    note(capsys, f"{name}: resolved {resolved_s} s, commands {done}")
