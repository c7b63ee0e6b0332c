"""Tests the handles, lists and bodies of pop."""

import pytest

from broker_trio.model.errors import RemoteProtocolError
from broker_trio.wire.frames.command import Serialize
from broker_trio.wire.pop.bodies import ACKS_MAX, BatchAck, ack_bits, decode_batch_ack
from broker_trio.wire.pop.handles import PopHandle, parse_handle, popped_messages
from broker_trio.wire.pop.headers import PopMessageResponseHeader
from broker_trio.wire.records.record import record_parts


def record(offset, properties=b"", times=0):
    host = bytes(8)
    parts = record_parts("T", 1, offset, 0, 0, 0, 0, host, 0, host, times, 0, b"x", properties)
    return b"".join(parts)


def make_response(**lists):
    return PopMessageResponseHeader(pop_time=5, invisible_time=6, revive_qid=7, rest_num=0, **lists)


def test_handle_is_built_from_the_lists_unless_the_message_has_one():
    body = record(3, b"POP_CK\x0190 1 2 3 1 b 0 91\x02", 2) + record(11)
    again, fresh = popped_messages(make_response(start_offset_info="0 1 10;1 0 90"), body, "b")
    assert (PopHandle(90, 1, 2, 3, "1", "b", 0, 91), 3) == (again.handle, again.attempt)
    assert (str(fresh.handle), fresh.attempt) == ("10 5 6 7 0 b 1 11", 1)


@pytest.mark.parametrize("lists", [{"order_count_info": "0 1 0;0 qo1%11 4"}, {"attempts": "5"}])
def test_attempt_comes_from_the_lists(lists):
    assert [one.attempt for one in popped_messages(make_response(**lists), record(11), "b")] == [5]


@pytest.mark.parametrize("lists", [{"attempts": "1,2"}, {"start_offset_info": "0 1 x"}])
def test_unreadable_lists_raise(lists):
    with pytest.raises(RemoteProtocolError):
        popped_messages(make_response(**lists), record(11), "b")


@pytest.mark.parametrize("text", ["", "1 2 3 4 0 b 1", "1 2 3 4 0 b x 1"])
def test_unreadable_handle_raises(text):
    with pytest.raises(RemoteProtocolError, match="no handle"):
        parse_handle(text)


@pytest.mark.parametrize(
    "entry",
    [
        b'{"c":"G","t":"T","r":"1","so":100,"q":1,"rq":2,"pt":3,"it":4,"b":"AQI="}',
        b'{"consumerGroup":"G","topic":"T","retry":"1","startOffset":100,"queueId":1,'
        b'"bitSet":"AQI="}',
    ],
)
def test_batch_ack_reads_javas_bit_set(entry):
    (ack,) = decode_batch_ack(b'{"brokerName":"b","acks":[%s]}' % entry, Serialize.JSON)
    assert (ack.stored_topic, ack.queue_id, ack.offsets()) == ("%RETRY%G_T", 1, [100, 109])
    assert ack.bits == ack_bits(100, [109, 100])


@pytest.mark.parametrize("bits", ["!", "ä", ack_bits(0, range(ACKS_MAX + 1))], ids=len)
def test_bad_bit_set_raises(bits):
    with pytest.raises(RemoteProtocolError):
        BatchAck("G", "T", 0, 0, bits).offsets()
