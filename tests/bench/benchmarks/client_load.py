"""Runs the loads of the Python client, and prints their figures as one line of JSON.

    python client_load.py NAMESERVER trio|asyncio SCALE

The previous release runs this file too, so it imports only the package's public names.
"""

import json
import secrets
import sys
import time
from contextlib import AsyncExitStack, contextmanager

import anyio

from broker_trio import connect
from broker_trio.worker import Worker

BODY = b"x" * 128
BATCH = 32


@contextmanager
def timed(figures, load, count):
    cpu_before, began = time.process_time(), time.perf_counter()
    yield
    figures[f"{load}_us"] = 1e6 * (time.process_time() - cpu_before) / count
    figures[f"{load}_per_s"] = count / (time.perf_counter() - began)


async def send(mq, topic, count, *, in_flight, batch=1):
    calls = iter(range(count // batch))

    async def keep_sending():
        for _ in calls:
            if batch == 1:
                receipt = await mq.send(topic, BODY)
            else:
                receipt = (await mq.send_batch(topic, [BODY] * batch))[-1]
            assert receipt.complete, receipt

    async with anyio.create_task_group() as tasks:
        for _ in range(in_flight):
            tasks.start_soon(keep_sending)


async def consume_each(messages, count):
    async for message in messages:
        async with message:
            assert message.body == BODY
        count -= 1
        if count == 0:
            break
    assert count == 0


async def consume_batches(messages, count):
    async for batch in messages.batches(100):
        async with batch:
            bodies = [message.body for message in batch]
        count -= bodies.count(BODY)
        if count <= 0:
            break
    assert count <= 0


def make_counting_handler(count, done):
    async def handle(body: bytes):
        nonlocal count
        assert body == BODY
        count -= 1
        if count == 0:
            done.set()

    return handle


async def consume_with_handler(messages, count):
    done = anyio.Event()
    handle = make_counting_handler(count, done)

    async def handle_message(message):
        await handle(message.body)

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(messages.each, handle_message)
        await done.wait()
        tasks.cancel_scope.cancel()


async def measure(nameserver, scale):
    topic, figures = f"load-{secrets.token_hex(4)}", {}
    few, some, many = 100 * scale, 800 * scale, 3_200 * scale
    # Only our environment has OpenTelemetry's API, which a client then asks for every message.
    async with connect(nameserver, tracing=False) as mq, connect(nameserver) as traced:
        await send(mq, topic, 500, in_flight=1)  # This creates the topic, and loads all code.
        with timed(figures, "serial", few):
            await send(mq, topic, few, in_flight=1)
        with timed(figures, "concurrent", some):
            await send(mq, topic, some, in_flight=64)
        await send(traced, f"{topic}-traced", 500, in_flight=1)
        with timed(figures, "traced", some):
            await send(traced, f"{topic}-traced", some, in_flight=64)
        with timed(figures, "send_batch", many):
            await send(mq, topic, many, in_flight=4, batch=BATCH)
        stored = 500 + few + some + many
        # Each consumer reads all messages, so that it pays for none that it only prefetches.
        consumers = {
            "each": consume_each,
            "handler": consume_with_handler,
            "batches": consume_batches,
        }
        for load, consume in consumers.items():
            async with mq.subscribe(topic, group=f"{topic}-{load}", start="first") as messages:
                with timed(figures, load, stored):
                    await consume(messages, stored)
        app, done = Worker(), anyio.Event()
        declare = app.handler(topic, group=f"{topic}-worker", start="first")
        declare(make_counting_handler(stored, done))
        async with AsyncExitStack() as stack:
            with timed(figures, "worker", stored):  # It consumes as soon as it has joined.
                await stack.enter_async_context(app.running(mq))
                await done.wait()
    return figures


if __name__ == "__main__":
    address, backend, size = sys.argv[1:]
    json.dump(anyio.run(measure, address, int(size), backend=backend), sys.stdout)
