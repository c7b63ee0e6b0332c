"""A broker's registration in its three forms."""

import re
import tracemalloc
import zlib
from struct import pack

import pytest

from broker_trio.model.errors import RemoteProtocolError
from broker_trio.model.topic import DataVersion, TopicConfig
from broker_trio.runtime.slices import at_once
from broker_trio.wire.bodies import register
from broker_trio.wire.bodies.coding.codec import decode_body
from broker_trio.wire.bodies.register import (
    PART,
    RegisterBrokerBody,
    encode_register_body,
    read_register_body,
)
from broker_trio.wire.bodies.topic_config import TopicConfigSerializeWrapper
from broker_trio.wire.frames.command import Serialize
from tests.unit.wire.whole import decode_register_body

JSON, CBOR = Serialize.JSON, Serialize.CBOR
NOW = 479

# Produced by Apache's classes.
SAMPLE = (
    b'{"filterServerList":[],"topicConfigSerializeWrapper":{'
    b'"dataVersion":{"counter":0,"stateVersion":0,"timestamp":1795406085767},'
    b'"mappingDataVersion":{"counter":0,"stateVersion":0,"timestamp":1795406085767},'
    b'"topicConfigTable":{"T1":{"attributes":{"message.type":"NORMAL"},"order":false,"perm":6,'
    b'"readQueueNums":8,"topicFilterType":"SINGLE_TAG","topicName":"T1","topicSysFlag":0,'
    b'"writeQueueNums":8}},"topicQueueMappingDetailMap":{},"topicQueueMappingInfoMap":{}}}'
)
VERSION = DataVersion(timestamp=1795406085767)
T1 = TopicConfig("T1", attributes={"message.type": "NORMAL"})
BODY = RegisterBrokerBody(
    TopicConfigSerializeWrapper(VERSION, {"T1": T1}, mapping_data_version=VERSION)
)


def compressed(*sections: bytes) -> bytes:
    return zlib.compress(b"".join(sections), 9)


def piece(text: bytes) -> bytes:
    return pack(">i", len(text)) + text


ONE_TOPIC = (
    piece(b'{"counter":1,"stateVersion":0,"timestamp":2}'),
    pack(">i", 1),
    piece(b'T1 8 8 6 SINGLE_TAG {"message.type":"NORMAL"}'),
    piece(b"[]"),
)


def test_apache_s_sample_both_ways() -> None:
    """The plain form, byte for byte."""
    assert decode_register_body(SAMPLE, JSON, version=NOW) == BODY
    assert encode_register_body(BODY, JSON) == SAMPLE


@pytest.mark.parametrize("serialize", [JSON, CBOR])
def test_round_trip(serialize: Serialize) -> None:
    """Both serialisations carry everything."""
    body = RegisterBrokerBody(BODY.topic_config_serialize_wrapper, ["f:1"])
    assert (
        decode_register_body(encode_register_body(body, serialize), serialize, version=NOW) == body
    )


TABLE = b'"T1":{"topicName":"T1"},"T2":{"topicName":"T2","perm":4}'


@pytest.mark.parametrize(
    ("table", "more"),
    [
        (TABLE, b""),
        (b'"T1":null,' + TABLE, b""),  # in both readers what is null is not there
        (
            b'"T0":{"topicName":"T0","perm":"6","order":"TRUE"},' + TABLE,
            b',"filterServerList":null',
        ),
        (b'"T0":{"topicName":"T0","perm":6e0},' + TABLE, b',"unknown":{"a":[1]}'),
        (b"'T0':{topicName:'T0',}," + TABLE, b""),
        (b'"T0":{"$ref":"$.topicConfigSerializeWrapper.topicConfigTable.T2"},' + TABLE, b""),
    ],
)
def test_chunked_body_equals_the_complete_body(table: bytes, more: bytes) -> None:
    """Cut into parts or not, each topic is read by the one tolerant reader."""
    versions = b'"dataVersion":{"counter":"3"},"topicQueueMappingInfoMap":{"S":{"epoch":1}}'
    text = b'{"topicConfigSerializeWrapper":{%b,"topicConfigTable":{%b}}%b}'
    data = text % (versions, table, more)
    assert decode_body(data, JSON, RegisterBrokerBody) == decode_register_body(
        data, JSON, version=NOW
    )


def test_a_long_table_comes_in_parts() -> None:
    """Each is read when it is asked for, and none has more than its share."""
    topics = {f"T{number}": TopicConfig(f"T{number}") for number in range(2 * PART + 1)}
    data = encode_register_body(
        RegisterBrokerBody(TopicConfigSerializeWrapper(VERSION, topics)), JSON
    )
    body, parts = at_once(read_register_body(data, JSON, version=NOW))
    assert body.topic_config_serialize_wrapper == TopicConfigSerializeWrapper(VERSION)
    assert [len(part) for part in parts] == [PART, PART, 1]


def test_a_long_table_is_split_a_piece_at_a_time() -> None:
    topics = {f"T{number}": TopicConfig(f"T{number}") for number in range(3_000)}
    body = RegisterBrokerBody(TopicConfigSerializeWrapper(VERSION, topics))
    data = encode_register_body(body, JSON)
    pauses = list(read_register_body(data, JSON, version=NOW))
    assert len(pauses) == len(data) // register.PIECE_BYTES > 1
    assert body == decode_register_body(data, JSON, version=NOW)


@pytest.mark.parametrize(
    "text",
    [
        b'{W:{T:{A,B,C},"topicQueueMappingInfoMap":{"S":{"epoch":1},"U":{"epoch":2}}}}',
        b'{W:{T:{A,B,"a":null,C,"b":{"topicName":"again"}}}}',
        b'{W:{T:{A,"x":{"attributes":{},"y":{},"topicName":"x"},B,C}}}',
        b'{W:{T:{A,"x},":{"topicName":"x},"},"\\"},\\"":{"topicName":"y"},B}}}',
        b'{"other":{T:{A,B}},W:{T:{C}}}',
        b"{W:{T:{A,B},T:{C}}}",
        b'{W:{"topicConfigTable" :{A,B,C}}}',
    ],
)
def test_pieces_give_the_same_table_wherever_they_end(text: bytes, monkeypatch) -> None:
    """Also where a text or another member looks like the table, or like the end of a topic."""
    words = {name.upper(): b'"%b":{"topicName":"%b"}' % (name, name) for name in (b"a", b"b", b"c")}
    words |= {b"W": b'"topicConfigSerializeWrapper"', b"T": b'"topicConfigTable"'}
    data = re.sub(rb"\b[ABCTW]\b", lambda found: words[found[0]], text)
    expected = decode_body(data, JSON, RegisterBrokerBody)
    for size in range(len(data)):
        monkeypatch.setattr(register, "PIECE_BYTES", size)
        assert expected == decode_register_body(data, JSON, version=NOW)


@pytest.mark.parametrize(
    "table", [b'"T":{"perm":6}', b'"T":7', b'"T":{"topicName":"T","perm":{}}', b'"T":[]']
)
def test_a_bad_topic_is_refused_in_parts_too(table: bytes) -> None:
    """The same error wherever it is found."""
    data = b'{"topicConfigSerializeWrapper":{"topicConfigTable":{%b,%b}}}' % (TABLE, table)
    with pytest.raises(RemoteProtocolError):
        decode_register_body(data, JSON, version=NOW)


def test_no_body_is_an_empty_table() -> None:
    """Then the version is all zero."""
    body = decode_register_body(b"", JSON, version=NOW)
    assert body.topic_config_serialize_wrapper.topic_config_table == {}
    assert body.topic_config_serialize_wrapper.data_version == DataVersion()


def test_before_3_0_11_the_body_is_the_bare_wrapper() -> None:
    """The same text means another thing from version 37 on."""
    text = b'{"dataVersion":{"counter":3},"topicConfigTable":{"T1":{"topicName":"T1"}}}'
    old = decode_register_body(text, JSON, version=36).topic_config_serialize_wrapper
    assert old.data_version.counter == 3
    assert old.topic_config_table == {"T1": TopicConfig("T1")}
    new = decode_register_body(text, JSON, version=37).topic_config_serialize_wrapper
    assert new.topic_config_table == {}


def test_null_wrapper_is_an_empty_one() -> None:
    """Java writes null where a broker has nothing to say."""
    text = b'{"topicConfigSerializeWrapper":null,"filterServerList":null}'
    assert decode_register_body(text, JSON, version=NOW) == RegisterBrokerBody()


def test_compressed_with_and_without_mapping() -> None:
    """V5_0_0 adds a section; older brokers end before it."""
    mapping = b'{"topic":"T1","bname":"broker-a","totalQueues":4}'
    new = compressed(*ONE_TOPIC, pack(">i", 1), piece(mapping))
    wrapper = decode_register_body(
        new, JSON, version=413, compressed=True
    ).topic_config_serialize_wrapper
    assert wrapper.data_version == DataVersion(timestamp=2, counter=1)
    assert wrapper.topic_config_table == {"T1": T1}
    assert wrapper.topic_queue_mapping_info_map == {
        "T1": {"topic": "T1", "bname": "broker-a", "totalQueues": 4}
    }
    old = decode_register_body(compressed(*ONE_TOPIC), JSON, version=412, compressed=True)
    assert old.topic_config_serialize_wrapper.topic_config_table == {"T1": T1}


def test_compressed_round_trip_drops_the_same_fields_as_apache() -> None:
    """`order`, `topicSysFlag` and the mapping's version have no place in the compressed form."""
    topics = {"T1": T1, "T2": TopicConfig("T2", 1, 2, 4, "MULTI_TAG", topic_sys_flag=1, order=True)}
    wrapper = TopicConfigSerializeWrapper(
        DataVersion(1, 2, 3), topics, topic_queue_mapping_info_map={"T1": {"topic": "T1"}}
    )
    data = encode_register_body(RegisterBrokerBody(wrapper, ["f:1"]), JSON, compressed=True)
    read = decode_register_body(data, JSON, version=NOW, compressed=True)
    expected = TopicConfigSerializeWrapper(
        DataVersion(1, 2, 3),
        {"T1": T1, "T2": TopicConfig("T2", 1, 2, 4, "MULTI_TAG")},
        topic_queue_mapping_info_map={"T1": {"topic": "T1"}},
    )
    assert read == RegisterBrokerBody(expected, ["f:1"])


@pytest.mark.parametrize(
    "data",
    [
        b"no zlib",
        compressed(*ONE_TOPIC)[:-8],
        compressed(),
        compressed(pack(">i", -1)),
        compressed(pack(">i", 2**31 - 1)),
        compressed(ONE_TOPIC[0], pack(">i", 2**31 - 1)),
        compressed(*ONE_TOPIC),  # the mapping section is missing for this version
        compressed(ONE_TOPIC[0], pack(">i", 1), piece(b"T1 8 8"), *ONE_TOPIC[3:], pack(">i", 0)),
        compressed(ONE_TOPIC[0], pack(">i", 1), piece(b"T1 8 x 6 S {}"), *ONE_TOPIC[3:]),
        compressed(ONE_TOPIC[0], pack(">i", 1), piece(b"\xff 8 8 6 S {}"), *ONE_TOPIC[3:]),
        compressed(piece(b"[]"), *ONE_TOPIC[1:], pack(">i", 0)),
        compressed(*ONE_TOPIC, pack(">i", 1), piece(b'"text"')),
    ],
)
def test_damaged_compressed_bodies(data: bytes) -> None:
    """Cut, negative, absurd or not text: RemoteProtocolError, with nothing allocated for it."""
    with pytest.raises(RemoteProtocolError):
        decode_register_body(data, JSON, version=NOW, compressed=True)


def test_a_bomb_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """More than the limit is refused after the limit's worth of work."""
    monkeypatch.setattr("broker_trio.wire.bodies.register.INFLATED_MAX", 1000)
    bomb = zlib.compress(bytes(1_000_000), 9)
    with pytest.raises(RemoteProtocolError, match="more than 1000"):
        decode_register_body(bomb, JSON, version=NOW, compressed=True)


def test_a_bomb_is_refused_without_being_kept_in_memory() -> None:
    bomb = zlib.compress(bytes(register.INFLATED_MAX + 1), 1)
    tracemalloc.start()
    try:
        with pytest.raises(RemoteProtocolError, match="inflates"):
            decode_register_body(bomb, JSON, version=NOW, compressed=True)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < register.INFLATED_MAX // 8
