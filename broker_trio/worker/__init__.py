"""Runs an application's message handlers as a service.

handlers.py reads their signatures and calls them, middleware.py wraps them, app.py runs them on a
client, and stats.py counts what they do. `broker-trio worker` runs an application in one process
(process.py) or in several (supervisor.py), with readiness and metrics over HTTP (probes.py).
"""

from broker_trio.worker.app import Worker
from broker_trio.worker.handlers import HandlerConflict

__all__ = ["HandlerConflict", "Worker"]
