"""Runs an application's message handlers as a service.

A *handler* is an application's function that is declared with `Worker.handler`. signatures.py reads
its parameters, handlers.py joins the handlers of a group, and app.py runs the groups on a client.
dispatch.py finds each message's handler, calls.py calls it inside of middleware.py, and stats.py
counts the outcomes.

`broker-trio worker` runs an application in one process (process.py) or in several (supervisor.py),
with readiness and metrics over HTTP (probes.py). watchdog.py ends a process that stands still.
"""

from broker_trio.worker.app import Worker
from broker_trio.worker.handlers import HandlerConflict

__all__ = ["HandlerConflict", "Worker"]
