"""Tests what a server takes from its own settings file, and what it reports on it."""

import errno
import hashlib
from contextlib import asynccontextmanager

import msgspec
import pytest
import trio

from broker_trio.broker.config import BrokerConfig, check
from broker_trio.model.settings.load import load
from broker_trio.runtime.config_file import (
    POLL_S,
    SETTLE_S,
    ConfigFile,
    FileFollower,
    FileReport,
    FollowedList,
)

STARTED = """\
nameservers = ["ns1:9876", "ns2:9876"]
[replication]
key_file = "/etc/pair.key"
peer = "b:10911"
others = ["c:10911"]
"""
EDITED = STARTED.replace("ns2", "ns3").replace("c:", "d:")
TAKEN_S = POLL_S + SETTLE_S + 0.01


class Server:
    """A broker's file and lists. `refusal` is its response to each offer."""

    def __init__(self, environ):
        self.data: bytes | OSError = STARTED.encode()
        self.refusal = ""
        self.offers = []
        self.decodings = 0
        started = load(BrokerConfig, STARTED, environ, check)
        self.lists = {"nameservers": started.nameservers, "peers": started.replication.peers}
        self.follower = FileFollower(
            ConfigFile(self._read, environ, started, self._check),
            nameservers=self._follow("nameservers", lambda config: config.nameservers),
            peers=self._follow("peers", lambda config: config.replication.peers),
        )

    def _read(self):
        if isinstance(self.data, OSError):
            raise self.data
        return self.data

    def _check(self, config):
        self.decodings += 1
        return check(config)

    def _follow(self, name, in_file):
        def take(addresses):
            self.offers.append(addresses)
            if not self.refusal:
                self.lists[name] = addresses
            return self.refusal

        return FollowedList(in_file, lambda: self.lists[name], take)

    async def write(self, text):
        self.data = text.encode() if isinstance(text, str) else text
        await trio.sleep(TAKEN_S)
        return self.follower.report()


@asynccontextmanager
async def running(**environ):
    server = Server(environ)
    async with trio.open_nursery() as nursery:
        server.follower.start(nursery)
        await trio.sleep(TAKEN_S)
        yield server
        nursery.cancel_scope.cancel()


async def test_new_lists_are_taken_and_need_no_restart(autojump_clock):
    async with running() as server:
        assert await server.write(EDITED) == FileReport(
            file_sha256=hashlib.sha256(EDITED.encode()).hexdigest(),
            nameservers=("ns1:9876", "ns3:9876"),
            peers=("b:10911", "d:10911"),
        )
        assert (await server.write(EDITED.replace('["d:10911"]', "[]"))).peers == ("b:10911",)


async def test_an_unchanged_file_is_neither_decoded_nor_offered_again(autojump_clock):
    async with running() as server:
        await server.write(EDITED)
        await trio.sleep(60)
        assert (server.decodings, len(server.offers)) == (2, 2)


async def test_a_declined_list_waits_with_its_reason_and_is_offered_again(autojump_clock):
    async with running() as server:
        server.refusal = "c is in sync"
        report = await server.write(STARTED.replace("c:", "d:"))
        assert report.waiting == "the file's list of peers is not in force: c is in sync"
        assert report.peers == ("b:10911", "c:10911")
        server.refusal = ""
        await trio.sleep(POLL_S)
        report = server.follower.report()
        assert (report.peers, report.waiting) == (("b:10911", "d:10911"), "")


async def test_a_report_takes_no_list_and_does_not_call_it_in_force(autojump_clock):
    async with running() as server:
        server.data = EDITED.encode()
        assert "list of nameservers is not in force" in server.follower.report().waiting
        assert server.offers == []


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (OSError(errno.EACCES, "Permission denied", "/etc/hidden"), "Permission denied"),
        (b"\xff hidden", "has a mistake"),
        (EDITED + "hidden", "has a mistake"),
        (EDITED + 'mode = "hidden"', "has a mistake"),
        (EDITED.replace("d:", "b:"), "has a mistake"),
        pytest.param("hidden = " + "[" * 5_000, "has a mistake", id="nested too deeply"),
        ("", "ends without nameservers"),
        (EDITED.partition("others")[0], "ends without replication.others"),
    ],
)
async def test_an_unusable_file_changes_nothing_and_shows_no_value(autojump_clock, data, why):
    async with running() as server:
        report = await server.write(data)
        assert why in report.waiting
        assert b"hidden" not in msgspec.json.encode(report)
        assert server.offers == []
        assert (await server.write(EDITED)).waiting == ""


async def test_no_beginning_of_a_file_offers_a_list_that_the_whole_file_lacks(autojump_clock):
    async with running() as server:
        for length in range(len(EDITED) + 1):
            await server.write(EDITED[:length])
        assert server.offers == [("ns1:9876", "ns3:9876"), ("b:10911", "d:10911")]


async def test_a_list_that_a_complete_section_omits_is_emptied(autojump_clock):
    async with running() as server:
        report = await server.write(STARTED.partition("others")[0] + "[store]")
        assert (report.peers, report.waiting) == (("b:10911",), "")


async def test_a_list_that_only_one_poll_has_read_is_not_taken(autojump_clock):
    async with running() as server:
        for number in range(100):
            server.data = STARTED.replace("ns2", f"other{number}").encode()
            await trio.sleep(SETTLE_S / 2)
        assert server.offers == []


async def test_a_variable_still_overrides_the_file(autojump_clock):
    async with running(BROKER_TRIO__NAMESERVERS="fixed:9876") as server:
        report = await server.write(EDITED)
        assert (report.nameservers, report.waiting) == (("fixed:9876",), "")
        assert report.peers == ("b:10911", "d:10911")


async def test_only_keys_that_need_a_restart_are_pending(autojump_clock):
    async with running() as server:
        report = await server.write(f"trace_on = false\n{EDITED}[store]\nretention_hours = 1")
        assert (report.pending_restart, report.waiting) == (("trace_on",), "")
        assert report.peers == ("b:10911", "d:10911")
        assert (await server.write(EDITED)).pending_restart == ()


async def test_leaving_the_pair_is_a_pending_restart(autojump_clock):
    async with running() as server:
        report = await server.write(STARTED.partition("[replication]")[0])
        assert "replication.peer" in report.pending_restart
        assert server.offers == []
