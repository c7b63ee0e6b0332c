"""A user's program that leaves unfinished work in a store, and later finishes it.

    python release_program.py begin|finish|finish-restored NAMESERVER FORMAT

It uses only what the release of that store format had, so that it runs with that release's
package and with ours. `finish` prints what it received, as JSON.
"""

import json
import sys
from functools import partial

import trio

from broker_trio import connect

ORDERS = [f"order {number}" for number in range(20)]
DELAY_S = 10  # This is one of the delay levels, and 11 is none.


async def receive(mq, topic, count, *, may_repeat=False, **options):
    """Acknowledge `count` messages, and return their bodies."""
    bodies = []
    async with mq.subscribe(topic, group=f"{topic}-readers", start="first", **options) as messages:
        async for message in messages:
            async with message:
                body = message.body.decode()
                if not (may_repeat and body in bodies):
                    bodies.append(body)
            if len(bodies) == count:
                break
    return bodies


async def receive_chat(mq, count):
    """Acknowledge `count` messages of a lite topic, and return their offsets and bodies."""
    received = []
    async with mq.subscribe_lite("chats", group="bots", lite_topics=["ada"]) as messages:
        async for message in messages:
            async with message:
                received.append([message.lite_offset, message.body.decode()])
            if len(received) == count:
                break
    return received


async def dismiss_second_of_three_dead_letters(mq):
    async with mq.subscribe("refunds", group="clerks", start="first") as refunds:
        for count, body in enumerate(("older", "dismissed", "newer"), 1):
            await mq.send("refunds", body)
            refund = await anext(refunds)
            async with refund:
                refund.reject("no order")
            # Rejects are sent in the background, so a later one could overtake this one.
            while len(await mq.admin.dead_letters.peek("clerks", count)) < count:  # noqa: ASYNC110
                await trio.sleep(0.05)
    (queue,) = (await mq.admin.dead_letters.of("clerks")).queues
    assert await mq.admin.dead_letters.dismiss(queue, [(1, 2)]) == 1


async def leave_undecided(_message):
    return None


async def commit(_message):
    return True


async def begin(mq, store_format):
    for body in ORDERS:
        await mq.send("orders", body, tag="new", keys=[body.replace(" ", "-")], ordering_key="ada")
    await receive(mq, "orders", 5, ordered=True)
    await mq.send("payments", "nonsense")
    async with mq.subscribe("payments", group="cashiers", start="first") as payments:
        payment = await anext(payments)
        async with payment:
            payment.reject("no amount")
    if store_format >= 5:
        await mq.admin.topics.create("refunds", {})
        await dismiss_second_of_three_dead_letters(mq)
    if store_format >= 4:
        await mq.admin.lite.create_parent("chats")
        await mq.admin.lite.create_group("bots", "chats")
        await mq.send("chats", "read", lite_topic="ada")
        await receive_chat(mq, 1)
        await mq.send("chats", "unread", lite_topic="ada")
    if store_format >= 3:
        for body in ("acknowledged", "leased"):
            await mq.send("jobs", body, ordering_key="ada")
        await receive(mq, "jobs", 1, mode="pop")
    if store_format >= 2:
        mq.answer_checks("decided", leave_undecided, group="shop")
        async with mq.transaction("decided", "committed"):
            pass
        with trio.CancelScope() as interruption:
            async with mq.transaction("decided", "undecided"):
                interruption.cancel()
                await trio.sleep_forever()
        await mq.send("later", "timer", delay=DELAY_S + 1)
    await mq.send("later", "delay level", delay=DELAY_S)


async def finish(mq, store_format, *, is_restored=False):
    if store_format >= 2:
        mq.answer_checks("decided", commit, group="shop")
    received = {"orders": await receive(mq, "orders", 15, ordered=True)}
    if store_format >= 5:
        waiting = await mq.admin.dead_letters.peek("clerks", 3, first=True)
        received["refunds"] = [bytes(letter.body).decode() for letter in waiting]
    if store_format >= 4:
        await mq.send("chats", "sent afterwards", lite_topic="ada")
        received["chats"] = await receive_chat(mq, 2)
    if store_format >= 3:
        received["jobs"] = await receive(mq, "jobs", 1, mode="pop")
    if store_format >= 2:
        received["decided"] = sorted(await receive(mq, "decided", 2))
    # A message that became due during the backup is delivered again after the restore.
    later = await receive(mq, "later", min(store_format, 2), may_repeat=is_restored)
    received["later"] = sorted(later)
    sys.stdout.write(json.dumps(received))


STEPS = {"begin": begin, "finish": finish, "finish-restored": partial(finish, is_restored=True)}


async def main(step, nameserver, store_format):
    with trio.fail_after(150):
        async with connect(f"rocketmq://{nameserver}", group="shop") as mq:
            await STEPS[step](mq, int(store_format))


if __name__ == "__main__":
    trio.run(main, *sys.argv[1:])
