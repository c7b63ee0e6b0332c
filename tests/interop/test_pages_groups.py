"""Raises the alerts of groups, transactions, nameservers and proxies; see test_pages.py."""

import pytest

from tests.interop.faults.canary import CANARY
from tests.interop.faults.groups import GROUPS
from tests.interop.faults.nameservers import NAMESERVERS
from tests.interop.faults.proxies import PROXIES
from tests.interop.faults.transactions import TRANSACTIONS
from tests.interop.paging import fires_and_is_resolved, running  # noqa: F401 -- a fixture

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("name", GROUPS | TRANSACTIONS | NAMESERVERS | PROXIES | CANARY)
def test_an_alert_fires_on_its_fault_and_is_resolved(running, name, capsys):  # noqa: F811
    fires_and_is_resolved(running, name, capsys)
