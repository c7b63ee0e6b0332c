"""Each kind of loss is refused, unless no more of it is lost than was confirmed."""

import pytest

from broker_trio.client.admin import guard
from broker_trio.client.admin.guard import Loss, LossRefused, must_count, refuse
from broker_trio.model.lite import LITE_EXPIRATION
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


@pytest.mark.parametrize("loss", [TIMERS, Loss(unreadable=1), Loss(members=1)])
def test_confirmation_covers_only_what_was_counted(loss):
    refuse(Loss(), "")
    refuse(Loss(), "", confirmed=loss)
    refuse(loss, "", confirmed=loss)
    with pytest.raises(LossRefused, match=guard.MORE_THAN_CONFIRMED):
        refuse(loss, "", confirmed=Loss())


def test_only_consent_to_any_loss_covers_a_broker_that_was_not_counted():
    loss = Loss(uncounted={"b": "down"})
    assert not must_count(accept_loss=True)
    assert must_count(accept_loss=loss)
    with pytest.raises(LossRefused, match=guard.NOT_COUNTED):
        refuse(loss, "", confirmed=loss)


@pytest.mark.parametrize(
    ("kind", "before", "after", "is_sooner"),
    [
        ("LITE", "-1", "60", True),
        ("LITE", "60", "59", True),
        ("LITE", "60", "60", False),
        ("LITE", "60", "-1", False),
        ("NORMAL", "-1", "60", False),
    ],
)
def test_only_a_shorter_expiration_of_a_parent_can_delete(kind, before, after, is_sooner):
    old = TopicConfig("T", attributes={"message.type": kind, LITE_EXPIRATION: before})
    new = TopicConfig("T", attributes={"message.type": "LITE", LITE_EXPIRATION: after})
    assert guard.expires_sooner(old, new) is is_sooner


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
