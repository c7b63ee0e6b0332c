"""Replies to the questions of each conversation in order: broker-trio worker assistant:app"""

from broker_trio import Client, Delivered
from broker_trio.worker import Worker

app = Worker()


class ModelBusy(Exception):
    """The model takes no request of this user now."""


async def think(request: str) -> str:
    """Stands for a slow call of a language model."""
    return f"You asked: {request}"


@app.lite_handler("questions", group="assistants", retries_max=2)
async def reply(request: str, message: Delivered, mq: Client) -> None:
    try:
        text = await think(request)
    except ModelBusy:
        message.suspend("1s")  # only this conversation waits
        return
    await mq.send("replies", text, lite_topic=message.lite_topic)
