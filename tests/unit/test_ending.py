"""The limits of tests/conftest.py, on test files of their own."""

import signal

import pytest

from tests import conftest

pytest_plugins = ["pytester"]

WAITS = """
import subprocess, threading

def test_waits_for_a_child():
    with subprocess.Popen(["sleep", "0.4"], stdout=subprocess.PIPE) as child:
        child.stdout.readline()

def test_waits_for_a_thread():
    threading.Event().wait()

def test_ends():
    pass
"""


@pytest.mark.slow
def test_a_test_that_waits_for_ever_fails_and_the_others_run(
    pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It is named, with the line where it waited."""
    monkeypatch.setattr(conftest, "LIMIT_S", 0.1)
    monkeypatch.setenv("COLUMNS", "200")
    pytester.makepyfile(WAITS)
    result = pytester.runpytest_inprocess(
        "-p", "no:randomly", "-p", "no:asyncio", plugins=[conftest]
    )
    result.assert_outcomes(failed=2, passed=1)
    result.stdout.fnmatch_lines(
        ["*child.stdout.readline()*", "FAILED*test_waits_for_a_thread*Timeout*"]
    )


def test_ctrl_c_is_heeded_where_the_shell_had_it_ignored() -> None:
    """`pytest &` gives SIGINT its usual meaning, also for the programs that tests start."""
    before = signal.signal(signal.SIGINT, signal.SIG_IGN)
    try:
        conftest.pytest_configure()
        assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
    finally:
        signal.signal(signal.SIGINT, before)
