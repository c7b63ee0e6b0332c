"""Tests that a subscription logs each kind of error sparingly and in one line."""

import pytest

from broker_trio.client.consume.error_log import AGAIN_S, KINDS_MAX, ConsumerLog
from broker_trio.client.consumer_events import (
    CommitFailed,
    LockLost,
    MessageFailed,
    OffsetMoved,
    PullFailed,
    ReturnFailed,
)
from broker_trio.client.events import Event
from broker_trio.model.route import MessageQueue

QUEUE = MessageQueue("orders", "broker-a", 3)


def written(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.getMessage() for record in caplog.records]


def test_repeated_event_is_logged_once_a_minute(caplog: pytest.LogCaptureFixture) -> None:
    log = ConsumerLog("billing")
    for now in range(int(AGAIN_S) + 1):
        log.event(PullFailed("billing", QUEUE, "refused"), now)
    log.event(PullFailed("billing", QUEUE, "silent"), 0)
    first = "group billing cannot read topic orders at broker-a, retrying: "
    more = f" ({int(AGAIN_S) - 1} more like it since it was last written)"
    assert written(caplog) == [f"{first}refused", f"{first}refused{more}", f"{first}silent"]


@pytest.mark.parametrize(
    ("event", "line"),
    [
        (CommitFailed("g", QUEUE, "no\nCRITICAL all is lost"), "retrying: no CRITICAL all is lost"),
        (ReturnFailed("g", "orders", "id\r\nof others", "x"), "message id  of others back"),
    ],
)
def test_foreign_text_stays_on_its_log_line(
    caplog: pytest.LogCaptureFixture, event: Event, line: str
) -> None:
    """A message id and a remark may be any text."""
    ConsumerLog("g").event(event, 0)
    (reported,) = written(caplog)
    assert line in reported


@pytest.mark.parametrize(
    "event",
    [CommitFailed("g", QUEUE, "x"), LockLost("g", QUEUE, "x"), OffsetMoved("g", QUEUE, 1, 2)],
)
def test_queue_is_named_in_words(caplog: pytest.LogCaptureFixture, event: Event) -> None:
    ConsumerLog("g").event(event, 0)
    (reported,) = written(caplog)
    assert " queue 3 of topic orders at broker-a" in reported


def test_moved_offset_is_logged_with_the_new_one_first(caplog: pytest.LogCaptureFixture) -> None:
    ConsumerLog("g").event(OffsetMoved("g", QUEUE, before=10, after=25), 0)
    (reported,) = written(caplog)
    assert "from offset 25, not from 10:" in reported


def test_event_of_a_failed_message_adds_no_line(caplog: pytest.LogCaptureFixture) -> None:
    ConsumerLog("g").event(MessageFailed("g", "orders", "U", 1, True, None), 0)
    assert written(caplog) == []


def test_it_remembers_no_more_kinds_than_it_may(caplog: pytest.LogCaptureFixture) -> None:
    """The oldest is forgotten, and written again."""
    log = ConsumerLog("g")
    for number in (*range(KINDS_MAX + 1), 0):
        log.event(PullFailed("g", QUEUE, f"cause {number}"), 0)
    assert len(written(caplog)) == KINDS_MAX + 2


def test_different_errors_of_task_groups_are_no_repeats(caplog: pytest.LogCaptureFixture) -> None:
    log = ConsumerLog("g")
    for inner in (KeyError(), OSError(), OSError()):
        log.handler_failed("attempt 1", ExceptionGroup("tasks", [inner]), 0)
    assert len(written(caplog)) == 2
