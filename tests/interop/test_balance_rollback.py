"""Release 0.13.0 opens a store with the offsets of tags, and keeps counting the balance."""

import json
from pathlib import Path

from broker_trio import __version__
from broker_trio.client import blocking
from tests.interop.command_runs import run
from tests.releases import running


def lag_of(nameserver: str) -> dict:
    return json.loads(run(nameserver, "group", "lag", "g", "--json"))["groups"][0]


def test_release_without_tags_opens_a_store_with_a_stopped_one(tmp_path: Path) -> None:
    def consume_one(mq: blocking.BlockingClient, wanted: str) -> None:
        with mq.subscribe("t", group="g", filter=wanted) as messages:
            mq.send("t", "x", tag="noise" if "b" in wanted else "b")
            mq.send("t", "x", tag="a")
            with messages.handling(next(messages)) as message:
                assert message.tag == "a"

    data = tmp_path / "data"
    with running(__version__, data) as new, blocking.connect(new.nameserver) as mq:
        run(new.nameserver, "topic", "create", "t", "--queues", "1")
        consume_one(mq, "a || b")
        consume_one(mq, "a")
    with running("0.13.0", data) as old, blocking.connect(old.nameserver) as mq:
        consume_one(mq, "a")
        (balance,) = lag_of(old.nameserver)["balances"]
        assert (balance["done"], balance["filtered"], balance["unknown"]) == (3, 3, 0)
    # Its tags are not known any more, which must not make `start="first"` repeat their messages.
    with (
        running(__version__, data) as new,
        blocking.connect(new.nameserver) as mq,
        mq.subscribe("t", group="g", filter="a", start="first") as messages,
    ):
        mq.send("t", "last", tag="a")
        assert next(messages).body == b"last"
