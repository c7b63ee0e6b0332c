"""A broker that does no work for pulls: the most that any faster handler could reach.

It reads each pull by its form as usual, and then repeats the answer that it gave to an equal one
before. So only Trio, the socket and the frames remain. It checks, commits and reads nothing.
"""

import os
from pathlib import Path
from unittest import mock

from broker_trio.broker.consume.known_pulls import KnownPulls
from broker_trio.remoting.dispatch import Served
from tests.bench import peers

OPAQUE = slice(13, 17)  # in a frame with a ROCKETMQ header
STARTUP = """import sys
if "broker" in sys.orig_argv:
    from tests.bench.hollow import hollow_out
    hollow_out()
"""


def hollow_out():
    serve, known = KnownPulls._serve, {}

    def repeat(self, session, facts, cut):
        key = facts.header.topic, cut.values[1:]
        if key in known:
            head, rest = known[key]
            return Served(facts.code, 1, cut.size, [head, cut.opaque.to_bytes(4), rest])
        if served := serve(self, session, facts, cut):
            answer = b"".join(served.answers)
            known[key] = answer[: OPAQUE.start], answer[OPAQUE.stop :]
        return served

    KnownPulls._serve = repeat


def start(folder: Path) -> peers.Contender:
    """As `peers.start_ours`; Python runs `STARTUP` in each process that this starts."""
    (startup := folder / "startup").mkdir(parents=True)
    (startup / "sitecustomize.py").write_text(STARTUP)
    with mock.patch.dict(os.environ, PYTHONPATH=f"{startup}:{peers.ROOT}"):
        return peers.start_ours(folder / "data")
