"""Records when a broker enters and leaves the steps of a send, for tests/bench/timeline.py.

Python imports this file at its start if the directory is on PYTHONPATH. When the broker exits, its
events are written to a file that is named by its process id.
"""

import atexit
import json
import os
import sys
from pathlib import Path
from time import monotonic


def record(owner, method, events):
    function = getattr(owner, method)

    def recorded(*arguments, **options):
        began = monotonic()
        try:
            return function(*arguments, **options)
        finally:
            events.extend([(f"{method} begins", began), (f"{method} ends", monotonic())])

    setattr(owner, method, recorded)


def record_steps():
    from broker_trio.broker.pair.stream.connection import ReplicationConnection  # noqa: PLC0415
    from broker_trio.broker.pipeline import Pipeline  # noqa: PLC0415
    from broker_trio.remoting.connection import Connection  # noqa: PLC0415
    from broker_trio.runtime.fsync_thread import FsyncThread  # noqa: PLC0415
    from broker_trio.store.log.flush import Flusher  # noqa: PLC0415
    from broker_trio.wire.replication import ReplicationFrames  # noqa: PLC0415

    events = []
    record(Connection, "take_turn", events)
    record(Pipeline, "finish_iteration", events)
    record(ReplicationConnection, "push", events)
    record(ReplicationFrames, "receive_data", events)
    record(FsyncThread, "start", events)
    record(Flusher, "_publish", events)
    record(Connection, "_send_outbox", events)
    path = Path(os.environ["TIMELINE_DIRECTORY"], f"{os.getpid()}.json")
    atexit.register(lambda: path.write_text(json.dumps(events)))


if "broker" in sys.orig_argv:
    record_steps()
