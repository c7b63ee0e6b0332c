"""Tests the bodies of admin responses: connections, producers, statistics and replication."""

import pytest

from broker_trio.model.subscription import SubscriptionData
from broker_trio.wire.bodies.coding.codec import decode_body, encode_body
from broker_trio.wire.bodies.connection import (
    ClientConnection,
    ConsumerConnection,
    ProducerInfo,
    decode_producer_connection,
    decode_producer_table,
    encode_producer_connection,
    encode_producer_table,
)
from broker_trio.wire.bodies.stats import (
    BrokerStatsData,
    BrokerStatsItem,
    HAClientInfo,
    HAConnectionInfo,
    HARuntimeInfo,
    decode_ha_status,
)
from broker_trio.wire.frames.command import Serialize

JSON, CBOR = Serialize.JSON, Serialize.CBOR
BOTH = pytest.mark.parametrize("serialize", [JSON, CBOR])
ONE = ClientConnection("cid", "1.2.3.4:5", "JAVA", 400)


@BOTH
def test_consumer_connection(serialize: Serialize) -> None:
    """203: Apache's sample with one subscription."""
    body = ConsumerConnection(
        [ONE],
        {"T1": SubscriptionData("T1")},
        "CONSUME_PASSIVELY",
        "CLUSTERING",
        "CONSUME_FROM_LAST_OFFSET",
    )
    data = encode_body(body, serialize)
    assert decode_body(data, serialize, ConsumerConnection) == body
    if serialize is JSON:
        assert data == (
            b'{"connectionSet":[{"clientAddr":"1.2.3.4:5","clientId":"cid","language":"JAVA",'
            b'"version":400}],"consumeFromWhere":"CONSUME_FROM_LAST_OFFSET",'
            b'"consumeType":"CONSUME_PASSIVELY","messageModel":"CLUSTERING",'
            b'"subscriptionTable":{"T1":{"classFilterMode":false,"codeSet":[],'
            b'"expressionType":"TAG","subString":"*","subVersion":0,"tagsSet":[],"topic":"T1"}}}'
        )


@BOTH
def test_producers(serialize: Serialize) -> None:
    """204 and 328; a language without a name is left out."""
    assert decode_producer_connection(encode_producer_connection([ONE], serialize), serialize) == [
        ONE
    ]
    table = {"PG": [ProducerInfo("cid", "1.2.3.4", None, 400, 5)]}
    data = encode_producer_table(table, serialize)
    assert decode_producer_table(data, serialize) == table
    if serialize is JSON:
        assert data == (
            b'{"data":{"PG":[{"clientId":"cid","lastUpdateTimestamp":5,"remoteIP":"1.2.3.4",'
            b'"version":400}]}}'
        )


@BOTH
def test_broker_stats(serialize: Serialize) -> None:
    """315: Apache's sample."""
    stats = BrokerStatsData(stats_day=BrokerStatsItem(1, 0.5, 2.0))
    data = encode_body(stats, serialize)
    assert decode_body(data, serialize, BrokerStatsData) == stats
    if serialize is JSON:
        assert data.startswith(b'{"statsDay":{"avgpt":2.0,"sum":1,"tps":0.5},"statsHour":{')


@BOTH
def test_ha_status(serialize: Serialize) -> None:
    """907: Apache's sample with the members of both roles."""
    info = HARuntimeInfo(
        master=True,
        ha_connection_info=[HAConnectionInfo("h:1", 1, 2, in_sync=True)],
        ha_client_runtime_info=HAClientInfo("m:1", max_offset=9),
    )
    data = encode_body(info, serialize)
    assert decode_ha_status(data, serialize) == info
    if serialize is JSON:
        assert data == (
            b'{"haClientRuntimeInfo":{"lastReadTimestamp":0,"lastWriteTimestamp":0,'
            b'"masterAddr":"m:1","masterFlushOffset":0,"maxOffset":9,"transferredByteInSecond":0},'
            b'"haConnectionInfo":[{"addr":"h:1","diff":2,"inSync":true,"slaveAckOffset":1,'
            b'"transferFromWhere":0,"transferredByteInSecond":0}],"inSyncSlaveNums":0,'
            b'"master":true,"masterCommitLogMaxOffset":0}'
        )
