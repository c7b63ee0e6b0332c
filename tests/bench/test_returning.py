"""Bounds what a thousand TLS clients that return at one moment cost a secured pair."""

import pytest
import trio

from broker_trio.runtime.host import raise_open_files
from tests.bench import peers, returning
from tests.speed import slowness

pytestmark = pytest.mark.bench


def test_a_thousand_clients_are_served_in_ten_seconds(tmp_path):
    """The limits are by the clock, so the machine must be idle.

    The ten seconds are those of a good machine: this process plays all clients, and their
    handshakes keep its core busy all the time.
    """
    raise_open_files()
    ours = peers.start_ours(tmp_path, "--secure", pair=True)
    try:
        figures = trio.run(returning.measure, ours, 1_000)
    finally:
        ours.stop()
    assert figures["all_served_s"] <= 10 * slowness(), figures
    assert figures["loop_late_at_most_ms"] <= 50, figures
    assert figures["lease_left_min_ms"] > 0, figures
