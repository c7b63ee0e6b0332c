"""Release 0.8.0 opens a store with tallies, and what it moves is not counted afterwards."""

import json
from pathlib import Path

from broker_trio import __version__
from broker_trio.client import blocking
from tests.interop.command_runs import run
from tests.releases import running
from tests.unit.cli.commands import invoke
from tests.waiting import wait_for


def lag_of(nameserver: str) -> dict:
    return json.loads(run(nameserver, "group", "lag", "g", "--json"))["groups"][0]


def test_a_rollback_keeps_the_offsets_and_makes_the_skips_unknown(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with running(__version__, data) as new:
        nameserver = new.nameserver
        run(nameserver, "topic", "create", "t", "--queues", "1")
        run(nameserver, "group", "create", "g")
        with blocking.connect(nameserver) as mq:
            for _ in range(5):
                mq.send("t", "x")
        run(nameserver, "offset", "reset", "g", "t", "--queue", "0", "--to-offset", "2", "--yes")
        (balance,) = lag_of(nameserver)["balances"]
        assert balance["skipped_by_cause"]["reset"] == 2
    with running("0.8.0", data) as old:
        nameserver = old.nameserver
        lag = lag_of(nameserver)
        (balance,) = lag["balances"]
        assert (lag["lag"], balance["unknown"], balance["skipped"]) == (3, 2, None)
        run(nameserver, "offset", "reset", "g", "t", "--queue", "0", "--to-offset", "4", "--yes")
    with running(__version__, data) as new:
        nameserver = new.nameserver
        (balance,) = lag_of(nameserver)["balances"]
        assert (balance["waiting"], balance["unknown"], balance["skipped"]) == (1, 4, None)


def test_dismissed_dead_letters_wait_during_a_rollback_and_not_after_it(tmp_path: Path) -> None:
    def count_waiting(nameserver: str) -> int:
        return json.loads(run(nameserver, "dlq", "count", "g", "--json"))["messages"]

    data = tmp_path / "data"
    with running(__version__, data) as new:
        run(new.nameserver, "topic", "create", "t", "--queues", "1")
        with blocking.connect(new.nameserver) as mq, mq.subscribe("t", group="g") as messages:
            for cause in ("no price", "too late"):
                mq.send("t", "x")
                with messages.handling(next(messages)) as message:
                    message.reject(cause)
        wait_for(lambda: count_waiting(new.nameserver) == 2, "the dead letters")
        run(new.nameserver, "dlq", "dismiss", "g", "--cause", "price", "--yes")
    with running("0.9.0", data) as old:
        assert count_waiting(old.nameserver) == 2
        refused = invoke("dlq", "dismiss", "g", "--yes", "-n", old.nameserver, code=1)
        assert "older than 0.10.0" in refused.stderr
    with running(__version__, data) as new:
        assert count_waiting(new.nameserver) == 1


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
