"""Every runbook with commands for a host has a case in which they are typed on one."""

from tests.fleet.host_faults import CASES, IN_THEIR_OWN_TESTS
from tests.interop.runbooks import RUNBOOKS, on_hosts


def test_every_command_of_a_host_has_its_fault() -> None:
    named = {path.stem for path in RUNBOOKS if on_hosts(path.stem)}
    assert named == CASES.keys() | IN_THEIR_OWN_TESTS
