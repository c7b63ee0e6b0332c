"""Receives the signals that stop a command: Ctrl-C, SIGTERM, and SIGHUP of a closed terminal."""

import signal
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager

import trio

from broker_trio.cli.common import streams


def ending_signals() -> list[signal.Signals]:
    """Return the signals that stop a command. SIGHUP is left out if ignored, as under `nohup`."""
    stays = signal.getsignal(signal.SIGHUP) is signal.SIG_IGN
    return [signal.SIGINT, signal.SIGTERM, *([] if stays else [signal.SIGHUP])]


@contextmanager
def signals_heeded() -> Iterator[AsyncIterator[int]]:
    """Yield the stop signals as they arrive, and keep a stalled stdout from blocking the loop."""
    streams.serve()
    with trio.open_signal_receiver(*ending_signals()) as signals:
        yield signals
