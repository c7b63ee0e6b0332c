"""Waiting pops are tried in their order, only when that may help, and each gets one response."""

from contextlib import asynccontextmanager
from functools import partial
from types import SimpleNamespace

import pytest
import trio

from broker_trio.broker.pop import waiting
from broker_trio.broker.pop.waiting import FIRST_TRY_S, Poll, Unfinished, WaitingPops
from broker_trio.model.codes import ResponseCode
from broker_trio.model.errors import Refused
from broker_trio.remoting.dispatch import PARKED, Request, Response
from broker_trio.sim.clock import SimClock
from broker_trio.wire.frames.command import Command
from tests.unit.broker.fakes import FakeSession

EMPTY, FULL = 210, 209


class Line:
    """Polls by name. Each try takes the next of `outcomes[name]`, or else finds nothing."""

    def __init__(self, count_max):
        self.clock = SimClock()
        self.pops = WaitingPops(self.clock, count_max)
        self.session = FakeSession()
        self.tries, self.codes, self.outcomes, self.commands = [], {}, {}, {}

    def take(self, name, *outcomes, seconds=10, **fields):
        self.outcomes[name] = list(outcomes)
        command = self.commands[name] = Command(1, ext={"exp": "x"}, body=b"x", remark="x")
        usual = {"group": "G", "topic": "T", "queue_id": -1, "is_ordered": False, "is_pop": True}
        poll = Poll(
            request=Request(self.session, command, 0.0, partial(self._respond, name)),
            until=self.clock.monotonic() + seconds,
            attempt=partial(self._try, name),
            respond_empty=lambda is_full: Response(FULL if is_full else EMPTY),
            **usual | fields,
        )
        if (result := self.pops.take(poll)) is not PARKED:
            self.codes[name] = result.code

    def _respond(self, name, _request, response):
        assert name not in self.codes
        self.codes[name] = response.code

    def _try(self, name):
        self.tries.append(name)
        outcome = self.outcomes[name].pop(0) if self.outcomes[name] else None
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    async def wake(self):
        """Return the polls that are tried then."""
        self.tries.clear()
        self.pops.wake("G", "T")
        await trio.sleep(0.01)
        return self.tries


@asynccontextmanager
async def waiting_line(count_max=99):
    """At its end nothing may be left of the polls."""
    line = Line(count_max)
    async with trio.open_nursery() as nursery:
        await nursery.start(line.pops.run)
        yield line
        await trio.sleep(100)
        pops = line.pops
        assert (pops.lines, pops._by_session, pops._deadlines) == ({}, {}, [])
        assert (pops.count, pops._filter_chars) == (0, 0)
        nursery.cancel_scope.cancel()


def read_for(seconds):
    return Unfinished(partial(trio.sleep, seconds))


async def test_poll_ends_at_its_deadline_and_keeps_nothing_large(autojump_clock):
    async with waiting_line() as line:
        for name, seconds in (("late", 3), ("early", 1), ("at once", 0)):
            line.take(name, seconds=seconds)
        command = line.commands["late"]
        assert (command.ext, command.body, command.remark) == ({}, b"", None)
        for expected in (["at once"], ["at once", "early"]):
            await trio.sleep(0.99)
            assert line.codes == dict.fromkeys(expected, EMPTY)
        assert line.tries == ["late", "early", "at once"]


async def test_polls_that_would_find_nothing_either_are_not_tried(autojump_clock):
    async with waiting_line() as line:
        line.take("notification", is_pop=False)
        line.take("served", None, Response())
        line.take("first")
        line.take("same")
        line.take("ordered", is_ordered=True)
        line.take("other queue", queue_id=1)
        line.take("other filter", expression="red")
        line.take("other group", group="H")
        counts = [line.pops.pops_at(*one) for one in (("G", "T", -1), ("G", "T", 1), ("G", "U", 1))]
        assert counts == [5, 1, 0]
        assert await line.wake() == ["served", "first", "ordered", "other queue", "other filter"]
        assert line.codes == {"served": 0}


async def test_refusal_of_one_poll_leaves_the_message_to_the_next(autojump_clock):
    async with waiting_line() as line:
        line.take("refused", None, Refused(ResponseCode.NO_PERMISSION, "no"))
        line.take("responds itself", None, PARKED)
        line.take("next", None, Response())
        await line.wake()
        assert line.codes == {"refused": ResponseCode.NO_PERMISSION, "next": 0}


async def test_polls_wait_behind_one_that_reads_and_are_all_tried_then(autojump_clock):
    async with waiting_line() as line:
        line.take("reads", read_for(1), read_for(1))
        await trio.sleep(0.5)
        line.take("empty", seconds=0)
        line.take("found", Response())
        assert line.tries == ["reads"] * 2
        await trio.sleep(0.6)
        assert line.codes == {"empty": EMPTY, "found": 0}


async def test_event_during_a_read_has_the_line_tried_again(autojump_clock):
    async with waiting_line() as line:
        line.take("first", None, None, Response())
        line.take("reads", None, read_for(1), queue_id=1)
        await line.wake()
        assert await line.wake() == []
        await trio.sleep(1)
        assert line.codes == {"first": 0}


async def test_failed_read_is_the_response(autojump_clock):
    async def fail():
        raise Refused(ResponseCode.SYSTEM_ERROR, "no")

    async with waiting_line() as line:
        line.take("reads", Unfinished(fail), Unfinished(fail))
        await trio.sleep(0.1)
        assert line.codes == {"reads": ResponseCode.SYSTEM_ERROR}


async def test_poll_whose_first_try_does_not_end_is_never_called_empty(autojump_clock):
    async with waiting_line() as line:
        line.take("reads", read_for(9), read_for(9), seconds=1)
        await trio.sleep(0.9 + FIRST_TRY_S)
        assert line.codes == {}
        await trio.sleep(0.2)
        assert line.codes == {"reads": ResponseCode.SYSTEM_BUSY}
    assert line.tries == ["reads"] * 2


async def test_repeated_pop_replaces_the_one_that_its_client_has_given_up(autojump_clock):
    async with waiting_line() as line:
        for name, attempt_id in (("first", "a"), ("other", "b"), ("again", "a")):
            line.take(name, attempt_id=attempt_id)
        assert (line.codes, line.pops.count) == ({"first": EMPTY}, 2)


@pytest.mark.parametrize("limit", ["count", "connection", "filters"])
async def test_poll_beyond_a_limit_does_not_wait(autojump_clock, monkeypatch, limit):
    monkeypatch.setattr(waiting, "FILTER_CHARS_MAX", 10 if limit == "filters" else 99)
    async with waiting_line(2 if limit == "count" else 99) as line:
        line.take("first", expression="x" * 4)
        line.take("second", expression="x" * 6)
        line.session.parked_full = limit == "connection"
        line.take("third", expression="x")
        assert line.codes == {"third": FULL}


async def test_client_that_leaves_ends_only_its_own_polls(autojump_clock):
    async with waiting_line() as line:
        line.take("pop", client_id="c")
        line.take("notification", client_id="c", is_pop=False)
        line.take("other", client_id="d")
        for topic in "UT":
            line.pops.end_polls("G", topic, "c")
        assert line.codes == {"pop": EMPTY, "notification": EMPTY}


async def test_stop_responds_to_all_and_lets_no_more_wait(autojump_clock):
    async with waiting_line() as line:
        line.take("tried")
        line.take("sent elsewhere")
        line.take("reads", read_for(9), read_for(9))
        moved = line.commands["sent elsewhere"]
        await line.pops.respond_to_all(lambda one: Response(16) if one.command is moved else None)
        line.take("late", topic="U")
        assert line.codes == {"tried": EMPTY, "sent elsewhere": 16, "reads": 14, "late": FULL}


async def test_message_in_a_retry_topic_wakes_the_pops_of_its_group(autojump_clock):
    async with waiting_line() as line:
        line.take("own")
        line.take("other", group="H")
        for topic, expected in (("%RETRY%G+T", ["own"]), ("G+T", []), ("T", ["other", "own"])):
            line.tries.clear()
            line.pops.arrived([SimpleNamespace(topic=topic)])
            await trio.sleep(0.01)
            assert sorted(line.tries) == expected


async def test_long_line_lets_other_tasks_run(autojump_clock, monkeypatch):
    monkeypatch.setattr(waiting, "SERVED_A_STEP", 2)
    async with waiting_line() as line:
        for number in range(20):
            line.take(number, None, Response())
        line.pops.wake_all()
        counts = [0]
        while counts[-1] < 20:
            await trio.lowlevel.checkpoint()
            counts.append(len(line.codes))
        assert 5 <= len(set(counts)) <= 11
