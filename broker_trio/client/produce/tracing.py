"""Carries W3C trace context in the properties of messages, if OpenTelemetry is installed.

    producer   span "send TOPIC" ──▶ traceparent, tracestate, baggage as properties
    consumer   those properties ──▶ span "process TOPIC" as a child of the producer's, and the
                                    baggage in the handler's context

Spans follow OpenTelemetry's conventions for messaging. Without a configured SDK no span is ever
exported: the context of a surrounding span is still carried, but without one no span is made, which
saves 10 µs a message.
"""

import importlib
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Any, Final, final

SCOPE: Final = "broker_trio"
TRACEPARENT: Final = "traceparent"
BAGGAGE: Final = "baggage"
NO_SPAN: Final[AbstractContextManager[Mapping[str, str]]] = nullcontext({})


@final
class Tracing:
    """Makes spans around sends and the handling of messages. `tracing_of` creates it."""

    def __init__(self, trace: Any, propagate: Any, context: Any, client_id: str) -> None:
        self._trace = trace
        self._propagate = propagate
        self._context = context
        self._client_id = client_id
        self._current = context.get_current
        self._tracer = trace.get_tracer(SCOPE)
        self._proxy_provider = trace.ProxyTracerProvider()

    def sending(
        self, topic: str, message_id: str | None, count: int = 1
    ) -> AbstractContextManager[Mapping[str, str]]:
        """The span of a send, current inside the block; yields the properties that carry it."""
        if self._is_unexported():
            return NO_SPAN
        return self._trace_send(topic, message_id, count)

    def is_traced(self, properties: Mapping[str, str]) -> bool:
        """Whether the handling of a message with these properties needs `processing`."""
        return TRACEPARENT in properties or BAGGAGE in properties or not self._is_unexported()

    def _is_unexported(self) -> bool:
        """Whether there is no surrounding span and no SDK that would export a new one."""
        if self._current() or not isinstance(self._tracer, self._trace.ProxyTracer):
            return False
        # The SDK may be set up at any time, and the proxy then returns its tracer. This is three
        # times as fast as `get_tracer_provider`, which searches the environment.
        self._tracer = self._proxy_provider.get_tracer(SCOPE)
        return isinstance(self._tracer, self._trace.ProxyTracer)

    @contextmanager
    def _trace_send(
        self, topic: str, message_id: str | None, count: int
    ) -> Iterator[dict[str, str]]:
        attributes: dict[str, str | int] = {
            **self._attributes("send", topic),
            "messaging.batch.message_count": count,
        }
        if message_id is not None:
            attributes["messaging.message.id"] = message_id
        with self._tracer.start_as_current_span(
            f"send {topic}", kind=self._trace.SpanKind.PRODUCER, attributes=attributes
        ):
            carrier: dict[str, str] = {}
            self._propagate.inject(carrier)
            yield carrier

    @contextmanager
    def processing(
        self, topic: str, message_id: str, properties: Mapping[str, str], group: str
    ) -> Iterator[None]:
        """The span of a message's handling, a child of the span that the message carries."""
        attributes = {
            **self._attributes("process", topic),
            "messaging.consumer.group.name": group,
            "messaging.message.id": message_id,
        }
        carried = self._propagate.extract(dict(properties))
        # A span takes only its parent from `carried`. The baggage must be made current as well.
        token = self._context.attach(self._context.Context({**self._current(), **carried}))
        try:
            with self._tracer.start_as_current_span(
                f"process {topic}",
                context=carried,
                kind=self._trace.SpanKind.CONSUMER,
                attributes=attributes,
            ):
                yield
        finally:
            self._context.detach(token)

    def _attributes(self, operation: str, topic: str) -> dict[str, str]:
        return {
            "messaging.system": "rocketmq",
            "messaging.operation.name": operation,
            "messaging.destination.name": topic,
            "messaging.client.id": self._client_id,
        }


def no_span(
    _topic: str, _message_id: str | None, _count: int = 1, /
) -> AbstractContextManager[Mapping[str, str]]:
    """Stands for `Tracing.sending` in a client without tracing."""
    return NO_SPAN


def tracing_of(client_id: str, *, wanted: bool) -> Tracing | None:
    """The client's `Tracing`; None if it is not wanted or OpenTelemetry is not installed."""
    if not wanted:
        return None
    try:
        trace = importlib.import_module("opentelemetry.trace")
        propagate = importlib.import_module("opentelemetry.propagate")
        context = importlib.import_module("opentelemetry.context")
    except ImportError:
        return None
    return Tracing(trace, propagate, context, client_id)
