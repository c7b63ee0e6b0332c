"""Sends the logs of embedded servers to `logging`, where pytest captures them.

    ---- Captured log call ----
    WARNING  broker_trio.namesrv  broker.lost why='connection closed' broker='broker-a' …

This happens only while a cluster runs, and not if the test has configured structlog itself.
"""

import logging
from collections.abc import Iterator
from contextlib import contextmanager

import structlog
from structlog.types import EventDict


@contextmanager
def to_logging() -> Iterator[None]:
    """Send structlog's events to `logging.getLogger("broker_trio…")` inside the block."""
    if structlog.is_configured():
        yield
        return
    structlog.configure(
        processors=[
            _drop_insecure_warning,
            structlog.stdlib.filter_by_level,
            structlog.processors.format_exc_info,
            structlog.processors.KeyValueRenderer(key_order=["event"]),
        ],
        wrapper_class=structlog.stdlib.BoundLogger,
        logger_factory=_logger,
        cache_logger_on_first_use=False,
    )
    try:
        yield
    finally:
        structlog.reset_defaults()


def _drop_insecure_warning(_logger: object, _level: str, event: EventDict) -> EventDict:
    """Drop the warning of an open listener: on simulated machines there is no foreign peer."""
    if str(event.get("event", "")).endswith(".insecure"):
        raise structlog.DropEvent
    return event


def _logger(*names: str) -> logging.Logger:
    return logging.getLogger(".".join(("broker_trio", *names)))
