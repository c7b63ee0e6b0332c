"""Makes and reads the bodies that Apache's tools exchange with a broker."""

import json
import re

HEARTBEAT = {
    "clientID": "c",
    "consumerDataSet": [
        {
            "groupName": "G", "consumeType": "CONSUME_PASSIVELY", "messageModel": "CLUSTERING",
            "consumeFromWhere": "CONSUME_FROM_LAST_OFFSET",
            "subscriptionDataSet": [{"topic": "T", "subString": "*", "subVersion": 1}],
        }
    ],
    "producerDataSet": [{"groupName": "P"}],
}  # fmt: skip


def topic(name="T", **more):
    return {
        "topic": name, "defaultTopic": "TBW102", "readQueueNums": "4", "writeQueueNums": "4",
        "perm": "6", "topicFilterType": "SINGLE_TAG", "order": "false", **more,
    }  # fmt: skip


def java(body):
    """Apache's object-keyed JSON with the keys made texts of `topic/queue`."""
    keyed = re.sub(
        r'\{"brokerName":"([^"]*)","queueId":(\d+),"topic":"([^"]*)"\}:', r'"\3/\2":', body.decode()
    )
    return json.loads(re.sub(r"([{,])(\d+):", r'\1"\2":', keyed))
