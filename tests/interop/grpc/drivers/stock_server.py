"""A grpcio server with its default settings, which accepts each send and holds each receive.

Arguments: its address, and a file with its key and certificate.
"""

import asyncio
import sys
from pathlib import Path

import grpc


async def send(_request, _context):
    return b""


async def receive(_request, _context):
    await asyncio.Event().wait()


async def serve(address, pem):
    methods = {
        "SendMessage": grpc.unary_unary_rpc_method_handler(send),
        "ReceiveMessage": grpc.unary_stream_rpc_method_handler(receive),
    }
    service = grpc.method_handlers_generic_handler("apache.rocketmq.v2.MessagingService", methods)
    server = grpc.aio.server(handlers=[service])
    server.add_secure_port(address, grpc.ssl_server_credentials([(pem, pem)]))
    await server.start()
    await server.wait_for_termination()


asyncio.run(serve(sys.argv[2], Path(sys.argv[3]).read_bytes()))
