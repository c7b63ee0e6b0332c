"""A broker finds out from a real kernel whether its host has the floating IP address."""

import os
import subprocess
import sys

import pytest

from tests.interop.cache import give_up, require

ADDRESS = "192.0.2.9"
ASK = f"from broker_trio.runtime.network import is_local; print(is_local({ADDRESS!r}))"
STEPS = f"""
echo "$2" > /proc/sys/net/ipv4/ip_nonlocal_bind
ip link set lo up
ip link add one type veth peer name two
ip address add 192.0.2.1/24 dev one
ip link set one up
ip link set two up
"$0" -c "$1"
ip address add {ADDRESS}/32 dev one
"$0" -c "$1"
ip address delete {ADDRESS}/32 dev one
"$0" -c "$1"
"""


@pytest.mark.parametrize("nonlocal_bind", ["0", "1"])
def test_address_is_local_only_while_an_interface_has_it(nonlocal_bind):
    """With `ip_nonlocal_bind`, which hosts of load balancers set, any address can be bound."""
    require("unshare", "ip")
    if os.geteuid():
        give_up("a network namespace needs root")
    command = ["unshare", "--net", "sh", "-ec", STEPS, sys.executable, ASK, nonlocal_bind]
    assert subprocess.check_output(command, text=True).split() == ["False", "True", "False"]
