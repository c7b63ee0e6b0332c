"""Builds the protobuf requests that simulated gRPC clients send to a proxy.

`pb` holds the message classes of RocketMQ's gRPC API, and a `Proto` is any such message. A `handle`
is the receipt handle that identifies one delivery of a message.
"""

from typing import Any

from broker_trio.proxy.grpc.schema import Proto, pb

# The address by which a client claims to have reached the proxy.
ENDPOINTS: dict[str, Any] = {"addresses": [{"host": "balancer", "port": 443}]}


def _duration(seconds: float) -> dict[str, int]:
    return {"seconds": int(seconds), "nanos": round(seconds % 1 * 1e9)}


def _names(group: str, topic: str) -> dict[str, object]:
    return {"group": {"name": group}, "topic": {"name": topic}}


def route(topic: str) -> Proto:
    return pb.QueryRouteRequest(topic={"name": topic}, endpoints=ENDPOINTS)


def assignment(group: str, topic: str) -> Proto:
    return pb.QueryAssignmentRequest(**_names(group, topic), endpoints=ENDPOINTS)


def send(topic: str, message_id: str, body: bytes = b"body", **system: object) -> Proto:
    """Build the request of a send. `system`: further fields of `SystemProperties`."""
    properties = {"message_id": message_id, **system}
    message = {"topic": {"name": topic}, "body": body, "system_properties": properties}
    return pb.SendMessageRequest(messages=[message])


def receive(
    group: str,
    topic: str,
    *,
    poll_s: float = 0.0,
    invisible_s: float = 30.0,
    queue: Proto = None,
    count: int = 32,
) -> Proto:
    """Build a receive: a push consumer's with a `queue`, otherwise a simple consumer's."""
    return pb.ReceiveMessageRequest(
        group={"name": group},
        message_queue=queue or {"topic": {"name": topic}},
        batch_size=count,
        auto_renew=queue is not None,
        invisible_duration=None if queue else _duration(invisible_s),
        long_polling_timeout=_duration(poll_s),
    )


def ack(group: str, topic: str, *handles: str) -> Proto:
    entries = [{"receipt_handle": handle} for handle in handles]
    return pb.AckMessageRequest(**_names(group, topic), entries=entries)


def change(group: str, topic: str, handle: str, seconds: float) -> Proto:
    """Build the request that makes a received message visible again after `seconds`."""
    return pb.ChangeInvisibleDurationRequest(
        **_names(group, topic), receipt_handle=handle, invisible_duration=_duration(seconds)
    )


def dead_letter(group: str, topic: str, handle: str) -> Proto:
    return pb.ForwardMessageToDeadLetterQueueRequest(**_names(group, topic), receipt_handle=handle)


def decision(topic: str, message_id: str, transaction_id: str, *, commit: bool) -> Proto:
    return pb.EndTransactionRequest(
        topic={"name": topic},
        message_id=message_id,
        transaction_id=transaction_id,
        resolution="COMMIT" if commit else "ROLLBACK",
    )


def heartbeat(group: str) -> Proto:
    return pb.HeartbeatRequest(group={"name": group})


def producer_settings(*topics: str) -> Proto:
    publishing = {"topics": [{"name": topic} for topic in topics]}
    return pb.TelemetryCommand(settings={"client_type": "PRODUCER", "publishing": publishing})


def consumer_settings(group: str, topic: str, language: str = "JAVA") -> Proto:
    subscription = {"group": {"name": group}, "subscriptions": [{"topic": {"name": topic}}]}
    settings = {"subscription": subscription, "user_agent": {"language": language}}
    return pb.TelemetryCommand(settings=settings)


def received(responses: list[Proto]) -> tuple[Proto, list[Proto]]:
    """The status and the messages of a receive."""
    (status,) = [one.status for one in responses if one.HasField("status")]
    return status, [one.message for one in responses if one.HasField("message")]
