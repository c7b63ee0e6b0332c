"""Raises the alerts of a pair by real faults; see test_pages.py."""

import pytest

from tests.interop.faults.pairs import PAIRS
from tests.interop.paging import fires_and_is_resolved, running  # noqa: F401 -- a fixture

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("name", PAIRS)
def test_an_alert_fires_on_its_fault_and_is_resolved(running, name, capsys):  # noqa: F811
    fires_and_is_resolved(running, name, capsys)
