"""Receives the signals that stop a program: Ctrl-C, SIGTERM, and SIGHUP of a closed terminal."""

import signal
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager

import trio

from broker_trio.cli.common import streams


def ending_signals() -> list[signal.Signals]:
    """With SIGHUP, unless it is ignored: `nohup` starts programs that outlive their terminal."""
    stays = signal.getsignal(signal.SIGHUP) is signal.SIG_IGN
    return [signal.SIGINT, signal.SIGTERM, *([] if stays else [signal.SIGHUP])]


@contextmanager
def signals_heeded() -> Iterator[AsyncIterator[int]]:
    """Yield the numbers of signals as they come, in a running loop that no output holds up."""
    streams.serve()
    with trio.open_signal_receiver(*ending_signals()) as signals:
        yield signals
