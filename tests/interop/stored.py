"""Reads all that consumers can get of a topic, with our client."""

from broker_trio.client.blocking import BlockingClient


def read_bodies(mq: BlockingClient, topic: str) -> list[str]:
    mq.wait(mq.client.session.routes.refresh, topic)  # the kept one may name a former master
    puller, found = mq.client.pull("inspector"), []
    for queue in mq.wait(puller.queues, topic):
        offset = 0
        while (pulled := mq.wait(puller.pull, queue, offset)).messages:
            found += pulled.messages
            offset = pulled.next_offset
    return [message.body.decode() for message in found]
