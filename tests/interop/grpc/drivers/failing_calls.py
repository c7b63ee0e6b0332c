"""Makes calls that fail, with grpcio on one connection, and times the small sends after them.

Arguments: the address, the topic, a group, and the calls' metadata as JSON. It prints the seconds
of the slowest send after each kind of failure as JSON, and exits with an error if one fails.
"""

import json
import sys
import time
from contextlib import suppress

import grpc
from rocketmq.grpc_protocol import service_pb2

SERVICE = "/apache.rocketmq.v2.MessagingService"
TIMEOUT_S = 20
address, topic, group = sys.argv[2:5]
metadata = list(json.loads(sys.argv[5]).items())
channel = grpc.secure_channel(address, grpc.ssl_channel_credentials())
send_call = channel.unary_unary(f"{SERVICE}/SendMessage")
receive_call = channel.unary_stream(f"{SERVICE}/ReceiveMessage")


def send(body, **options):
    message = {"topic": {"name": topic}, "body": body}
    message["system_properties"] = {"message_id": "m", "message_type": "NORMAL"}
    request = service_pb2.SendMessageRequest(messages=[message]).SerializeToString()
    return send_call.future(request, TIMEOUT_S, metadata, **options)


def poll(timeout_s):
    request = service_pb2.ReceiveMessageRequest(
        group={"name": group},
        message_queue={"topic": {"name": topic}, "id": -1},
        filter_expression={"type": "TAG", "expression": "absent"},
        batch_size=1,
        invisible_duration={"seconds": 30},
        long_polling_timeout={"seconds": 15},
    )
    return receive_call(request.SerializeToString(), timeout_s, metadata)


def time_out():
    for call in [poll(0.05) for _ in range(300)]:
        with suppress(grpc.RpcError):  # Our proxy may respond just before the deadline.
            list(call)


def cancel_polls():
    calls = [poll(TIMEOUT_S) for _ in range(100)]
    send(b"behind the polls").result()
    for call in calls:
        assert call.cancel(), "the poll has ended by itself"


def compress():
    body = b"".join(b"%d" % (number * number) for number in range(20_000))
    for _ in range(3):
        send(body, compression=grpc.Compression.Gzip).exception()  # Only our proxy refuses it.


def exceed():
    # Behind HAProxy, the stock server's reset replaces its status.
    code = send(bytes(5_000_000)).code()
    assert code not in {grpc.StatusCode.OK, grpc.StatusCode.DEADLINE_EXCEEDED}, code


def time_send():
    began = time.monotonic()
    response = service_pb2.SendMessageResponse.FromString(send(b"small").result())
    assert response.status.code in {0, 20000}, response  # The stock server's response is empty.
    return time.monotonic() - began


time_send()
seconds = {}
for act in (time_out, cancel_polls, compress, exceed):
    act()
    seconds[act.__name__] = max(time_send() for _ in range(5))
sys.stdout.write(json.dumps(seconds))
