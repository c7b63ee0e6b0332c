"""Gives a broker a history for the console's charts."""

from broker_trio.runtime.slices import at_once
from broker_trio.wire.history import MinuteFigures


def record(broker, subject, *lags):
    for minute, lag in enumerate(lags, 1):
        at_once(broker.parts.history.hour.record(minute, {subject: MinuteFigures(4, 1.5, lag)}))
