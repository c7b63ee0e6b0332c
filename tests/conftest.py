"""Which tests a run takes, and what each has: Ctrl-C reaches it and its children, and it ends."""

import signal
from collections.abc import Generator, Iterator
from contextlib import contextmanager

import pytest
import structlog
from hypothesis import HealthCheck, settings

pytest_plugins = ["tests.selection"]

LIMIT_S = 300.0
LIMITS_S = {
    "slow": 1_800.0,
    "fuzz": 1_800.0,
    "interop": 1_800.0,
    "bench": 7_200.0,
    "fleet": 7_200.0,
}
AGAIN_S = 10.0  # what cleans up after a test that did not end has so long for each step

# On a busy machine a time limit for each example fails by chance.
settings.register_profile("untimed", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("untimed")


def pytest_configure() -> None:
    """Heed SIGINT: shells start background jobs with it ignored, and children inherit that.

    `pytest &` would wait for ever for programs that a test interrupts.
    """
    signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.fixture(autouse=True, scope="module")
def default_logging() -> None:
    """`capture_logs` leaves structlog configured, and later clusters would then log to stdout."""
    structlog.reset_defaults()


@contextmanager
def limited(item: pytest.Item) -> Iterator[None]:
    """Fail what waits for what never comes, with the line where it waits."""
    limit_s = max((LIMITS_S.get(mark.name, 0.0) for mark in item.iter_markers()), default=0.0)
    limit_s = limit_s or LIMIT_S

    def end(*_: object) -> None:
        pytest.fail(f"{item.nodeid} did not end within {limit_s:g} s")

    before = signal.signal(signal.SIGALRM, end)
    timer = signal.setitimer(signal.ITIMER_REAL, limit_s, AGAIN_S)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, *timer)
        signal.signal(signal.SIGALRM, before)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup(item: pytest.Item) -> Generator[None, object, object]:
    """Fixtures, which start programs."""
    with limited(item):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object, object]:
    """The test."""
    with limited(item):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None, object, object]:
    """Fixtures again, which stop programs."""
    with limited(item):
        return (yield)
