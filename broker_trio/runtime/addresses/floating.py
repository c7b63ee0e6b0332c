"""Adds, announces and removes a floating IPv4 address on a Linux host.

A pair's floating address is held by the host of its current master, and moves with a failover.

It needs `ip` and `ss` of iproute2, CAP_NET_ADMIN to change addresses and CAP_NET_RAW for ARP.
The playbooks' preflight runs this file on hosts where nothing is installed yet, so it imports the
standard library alone: with the arguments ADDRESS and PEER it prints the obstacle, if there is one.
"""

import json
import select
import shutil
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from ipaddress import IPv4Address, IPv4Interface
from typing import Final, NamedTuple, final

LIFETIME_S: Final = 3  # the kernel removes the address unless it is renewed within this time
COMMAND_S: Final = 5.0
PROBES: Final = 2
PROBE_S: Final = 0.05  # how long the responses to one probe are waited for
ETHERTYPE_ARP: Final = 0x0806
EVERYBODY: Final = b"\xff" * 6
NOBODY: Final = IPv4Address(0)
ARP: Final = struct.Struct("!8s6s4s6s4s")  # head; hardware and IP address of sender and target
ARP_REQUEST: Final = struct.pack("!HHBBH", 1, 0x0800, 6, 4, 1)  # for IPv4 over Ethernet


class LocalAddress(NamedTuple):
    """Describes an address of this host. A floating one is known by its short lifetime."""

    device: str
    interface: IPv4Interface
    is_floating: bool
    has_arp: bool


@final
class FloatingAddress:
    """Manages one address. `peers` are the hosts of the other replicas, which may still have it.

    Methods raise `OSError`. Call `obstacle` first, and the other methods only if it returns "".
    """

    def __init__(self, address: str, *peers: str) -> None:
        self._ip = IPv4Address(address)
        self.peers: Sequence[str] = peers
        self._device = ""
        self.is_at_peer = False  # as found by the last call of `obstacle`

    def obstacle(self) -> str:
        """Find the address's device, and return why this host must not take it, or ""."""
        if not (shutil.which("ip") and shutil.which("ss")):
            return f"{self._ip} needs the programs ip and ss: install iproute2"
        fixed = [one for one in local_addresses() if not one.is_floating]
        if own := [one.device for one in fixed if one.interface.ip == self._ip]:
            return f"{self._ip} is this host's own address on {own[0]}: choose a free one"
        networks = {one.interface.network: one.device for one in fixed if one.has_arp}
        around = [one for one in networks if one.network_address < self._ip < one.broadcast_address]
        if not around:
            known = ", ".join(map(str, networks)) or "none with ARP"
            return f"{self._ip} is in no network of this host ({known}): choose one that is"
        self._device = networks[max(around, key=lambda one: one.prefixlen)]
        if other_holders := ", ".join(sorted(self._find_other_holders())):
            where = f"{other_holders} on {self._device}"
            return f"{self._ip} is held by another machine ({where}): choose a free one"
        return ""

    def hold(self) -> None:
        """Add or renew the address. As a /32 it is never the source of outgoing connections."""
        life = ("valid_lft", str(LIFETIME_S), "preferred_lft", str(LIFETIME_S))
        _run("ip", "address", "replace", f"{self._ip}/32", "dev", self._device, *life)

    def announce(self) -> None:
        """Send a gratuitous ARP request, by which neighbours learn where the address is."""
        with self._arp_socket() as sock:
            self._request(sock, self._ip, self._ip)

    def drop(self) -> None:
        """Reset the connections to the address, and remove it unless it has expired.

        Without the reset a client that waits for a response would wait until its own timeout.
        """
        if any(one.is_floating and one.interface.ip == self._ip for one in local_addresses()):
            try:
                _run("ss", "--kill", "--tcp", "-n", "state", "established", "src", str(self._ip))
            finally:
                _run("ip", "address", "flush", "dev", self._device, "to", f"{self._ip}/32")

    def _find_other_holders(self) -> set[str]:
        """Return the hardware addresses that respond for the address, but not for a peer."""
        holders = self._holders(self._ip)
        peers: set[str] = set()
        for host in self.peers:
            if holders - peers:
                peers |= self._holders(IPv4Address(socket.gethostbyname(host)))
        self.is_at_peer = bool(holders & peers)
        return holders - peers

    def _holders(self, wanted: IPv4Address) -> set[str]:
        """Ask who has an address. A probe names no sender, so it changes nobody's ARP cache."""
        found: set[str] = set()
        with self._arp_socket() as sock:
            for _ in range(PROBES):
                self._request(sock, NOBODY, wanted)
                left = PROBE_S
                deadline = time.monotonic() + left
                while left > 0 and select.select([sock], [], [], left)[0]:
                    _, hardware, sender, _, _ = ARP.unpack(sock.recv(ARP.size).ljust(ARP.size))
                    if sender == wanted.packed:
                        found.add(hardware.hex(":"))
                    left = deadline - time.monotonic()
                if found:
                    break
        return found

    @contextmanager
    def _arp_socket(self) -> Iterator[socket.socket]:
        with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as sock:
            sock.bind((self._device, ETHERTYPE_ARP))
            yield sock

    def _request(self, sock: socket.socket, sender: IPv4Address, target: IPv4Address) -> None:
        packet = ARP.pack(ARP_REQUEST, sock.getsockname()[4], sender.packed, b"", target.packed)
        sock.sendto(packet, (self._device, ETHERTYPE_ARP, 0, 0, EVERYBODY))


def local_addresses() -> list[LocalAddress]:
    """Return the IPv4 addresses of this host."""
    return [
        LocalAddress(
            device["ifname"],
            IPv4Interface((one["local"], one["prefixlen"])),
            is_floating=one["prefixlen"] == 32 and one["valid_life_time"] <= LIFETIME_S,
            has_arp={"UP", "BROADCAST"} <= set(device["flags"]) and "NOARP" not in device["flags"],
        )
        for device in json.loads(_run("ip", "-json", "-4", "address", "show"))
        for one in device.get("addr_info", ())
    ]


def _run(*words: str) -> str:
    try:
        done = subprocess.run(  # noqa: S603 -- the words are fixed, a checked address or a device
            words, capture_output=True, text=True, timeout=COMMAND_S, check=False
        )
    except subprocess.TimeoutExpired as error:
        raise TimeoutError(f"{' '.join(words)}: timed out after {COMMAND_S:g} s") from error
    if done.returncode:
        raise OSError(f"{' '.join(words)}: {done.stderr.strip()}")
    return done.stdout


if __name__ == "__main__":
    sys.stdout.write(FloatingAddress(*sys.argv[1:]).obstacle())
