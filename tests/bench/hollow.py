"""A broker that does no work for batches and pulls: the most that any faster handler could reach.

It reads and decodes each request as usual, and then repeats the answer that it gave to an equal
request before. So only Trio, the socket and the frames remain. It stores and checks nothing.
"""

import os
from pathlib import Path
from unittest import mock

from broker_trio.model.codes import RequestCode
from broker_trio.remoting.connection import Connection
from tests.bench import peers

CODE, OPAQUE = slice(8, 10), slice(13, 17)  # in a frame with a ROCKETMQ header
STARTUP = """import sys
if "broker" in sys.orig_argv:
    from tests.bench.hollow import hollow_out
    hollow_out()
"""


def key_of(command):
    """What equal requests have in common, or None for those that are handled as usual."""
    ext = command.ext
    if command.code == RequestCode.PULL_MESSAGE:
        return ext["topic"], ext["queueId"], ext["queueOffset"]
    is_batch = command.code == RequestCode.SEND_BATCH_MESSAGE
    return "batch" if is_batch and ext["b"] == "Batches" else None


def hollow_out():
    handle, known = Connection._handle, {}

    def repeat(self, command, now):
        key = key_of(command)
        if key in known:
            head, rest = known[key]
            self._queue([head, command.opaque.to_bytes(4), rest])
            return
        queued = len(self._outbox)
        handle(self, command, now)
        answer = b"".join(self._outbox[queued:])
        if key and answer[CODE] == b"\0\0":
            known[key] = answer[: OPAQUE.start], answer[OPAQUE.stop :]

    Connection._handle = repeat


def start(folder: Path) -> peers.Contender:
    """As `peers.start_ours`; Python runs `STARTUP` in each process that this starts."""
    (startup := folder / "startup").mkdir(parents=True)
    (startup / "sitecustomize.py").write_text(STARTUP)
    with mock.patch.dict(os.environ, PYTHONPATH=f"{startup}:{peers.ROOT}"):
        return peers.start_ours(folder / "data")
