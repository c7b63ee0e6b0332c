"""Makes the header of a pull."""


def pull_fields(**changes: str) -> dict[str, str]:
    return {
        "consumerGroup": "G", "topic": "T", "queueId": "0", "queueOffset": "0", "maxMsgNums": "32",
        "sysFlag": "6", "commitOffset": "0", "suspendTimeoutMillis": "15000", "subscription": "*",
        "subVersion": "0", "expressionType": "TAG", **changes,
    }  # fmt: skip
