"""Reads a message handler's signature, to decide what a worker passes to each parameter.

The annotations decide: `Delivered` gets the message, and `Client` the client. One other parameter
may take the payload, and its type chooses the codec. This runs once, when the handler is declared.
"""

import inspect
from collections.abc import Callable
from enum import Enum
from typing import Any, NamedTuple

from broker_trio.client.connect import Client
from broker_trio.client.consume.queues.delivered import Delivered
from broker_trio.client.consume.received import Received
from broker_trio.client.errors import InvalidArgument
from broker_trio.client.produce.codecs import RAW, TEXT, Codec, Json, can_json_read


class ArgumentSource(Enum):
    """What a parameter of a handler gets."""

    PAYLOAD = "payload"
    MESSAGE = "message"
    CLIENT = "client"


class HandlerSignature(NamedTuple):
    """The source of each argument. `decode` is None if the handler takes no payload."""

    sources: tuple[ArgumentSource, ...]
    decode: Callable[[bytes], object] | None


def name_handler(function: Callable[..., object]) -> str:
    return getattr(function, "__qualname__", repr(function))


def refuse_handler(function: Callable[..., object], why: str) -> InvalidArgument:
    """The error for a function that cannot be a handler."""
    return InvalidArgument(f"handler {name_handler(function)}: {why}")


def read_signature(function: Callable[..., object], codec: Codec[Any] | None) -> HandlerSignature:
    """Find the argument for each parameter of a handler. Raises `InvalidArgument`.

    Without `codec`, the annotation of the payload's parameter chooses the codec.
    """
    sources = []
    decode = None
    for parameter in _list_required_parameters(function):
        if parameter.kind is parameter.KEYWORD_ONLY:
            why = f"parameter {parameter.name} is keyword-only and has no default"
            raise refuse_handler(function, why)
        if parameter.annotation is Delivered or parameter.annotation is Received:
            sources.append(ArgumentSource.MESSAGE)
        elif parameter.annotation is Client:
            sources.append(ArgumentSource.CLIENT)
        elif decode is None:
            sources.append(ArgumentSource.PAYLOAD)
            decode = (codec or _choose_codec(function, parameter)).decode
        else:
            why = (
                f"parameter {parameter.name} would be a second payload: annotate it as Delivered "
                "or Client, or give it a default"
            )
            raise refuse_handler(function, why)
    return HandlerSignature(tuple(sources), decode)


def _list_required_parameters(function: Callable[..., object]) -> list[inspect.Parameter]:
    try:
        parameters = inspect.signature(function, eval_str=True).parameters.values()
    except NameError as error:
        raise refuse_handler(function, f"{error}: import or define it before the handler") from None
    variadic = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)
    return [one for one in parameters if one.default is one.empty and one.kind not in variadic]


def _choose_codec(function: Callable[..., object], parameter: inspect.Parameter) -> Codec[Any]:
    kind = parameter.annotation
    if kind is parameter.empty:
        why = (
            f"parameter {parameter.name} has no annotation: give the payload's type, such as "
            "bytes, str or a dataclass, or Delivered for the message itself"
        )
        raise refuse_handler(function, why)
    if kind is bytes:
        return RAW
    if kind is str:
        return TEXT
    if not can_json_read(kind):
        why = f"JSON cannot be decoded as {kind!r}, the type of {parameter.name}: pass codec=…"
        raise refuse_handler(function, why)
    return Json(kind)
