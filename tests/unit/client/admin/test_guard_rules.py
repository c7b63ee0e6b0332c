"""Each kind of loss is refused, unless no more of it is lost than was confirmed."""

import pytest

from broker_trio.client.admin import guard
from broker_trio.client.admin.guard import Loss, LossRefused, refuse
from broker_trio.model.topic import TopicConfig

TIMERS = Loss().with_pending(Loss(pending={"timer": 7}))


@pytest.mark.parametrize(
    ("loss", "named"),
    [
        (Loss(messages=1), "HELD"),
        (Loss(members=1), "HELD"),
        (Loss(unreadable=2), "2 queues"),
        (Loss(uncounted={"b": "down"}), "down"),
        (TIMERS, "7"),
    ],
)
def test_any_loss_is_refused_and_named(loss, named):
    with pytest.raises(LossRefused, match=f"{named}.*; INSTEAD$") as raised:
        refuse(loss, "HELD", "INSTEAD")
    assert ("HELD" in str(raised.value), raised.value.loss) == (named == "HELD", loss)


@pytest.mark.parametrize("loss", [TIMERS, Loss(unreadable=1), Loss(uncounted={"b": "down"})])
def test_confirmation_covers_only_what_was_counted(loss):
    refuse(Loss(), "")
    refuse(Loss(), "", confirmed=loss)
    refuse(loss, "", confirmed=loss)
    with pytest.raises(LossRefused, match=guard.MORE_THAN_CONFIRMED):
        refuse(loss, "", confirmed=Loss())


@pytest.mark.parametrize(
    ("read", "write", "perm", "hidden", "closed", "unreadable"),
    [
        (3, 4, 6, [], [], 0),
        (1, 2, 6, [1, 2], [2], 1),
        (1, 2, 4, [1, 2], [1, 2], 0),
        (1, 2, 2, [0, 1, 2], [2], 0),
        (3, 4, 0, [0, 1, 2], [0, 1, 2], 0),
    ],
)
def test_queues_that_a_change_takes_from_consumers(read, write, perm, hidden, closed, unreadable):
    before = TopicConfig("T", read_queue_nums=3, write_queue_nums=4)
    after = TopicConfig("T", read_queue_nums=read, write_queue_nums=write, perm=perm)
    assert list(guard.hidden_queues(before, after)) == hidden
    assert list(guard.closed_queues(before, after)) == closed
    assert guard.unreadable_queues(before, after) == unreadable
