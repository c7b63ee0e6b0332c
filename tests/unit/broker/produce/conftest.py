"""Runs a test of admission on both ways of a send."""

import pytest

from tests.unit.broker.produce.ways import Way


@pytest.fixture(params=["burst", "single"])
def way(request, monkeypatch):
    return Way(monkeypatch, is_burst=request.param == "burst")
