"""Reads a message handler's signature, to decide what a worker passes to each parameter.

The annotations decide: `Delivered` gets the message, and `Client` or `BlockingClient` the client.
One other parameter may take the payload, and its type chooses the codec. A handler of batches takes
lists of messages and payloads. This runs once, when the handler is declared.
"""

import inspect
from collections.abc import Callable, Sequence
from enum import Enum
from typing import Any, Final, NamedTuple, get_args, get_origin

from broker_trio.client.blocking import BlockingClient
from broker_trio.client.connect import Client
from broker_trio.client.consume.queues.delivered import Delivered
from broker_trio.client.consume.received import Received
from broker_trio.client.errors import InvalidArgument
from broker_trio.client.produce.annotations import unwrap_annotation
from broker_trio.client.produce.codecs import Codec, Json, can_json_read
from broker_trio.client.produce.parts import Decode
from broker_trio.worker.plain_payloads import make_plain_decoder


class ArgumentSource(Enum):
    """What a parameter of a handler gets."""

    PAYLOAD = "payload"
    MESSAGE = "message"
    CLIENT = "client"
    BLOCKING_CLIENT = "blocking client"


MESSAGE_TYPES: Final = (Delivered, Received)


class HandlerSignature(NamedTuple):
    """The source of each argument. `decode` is None if the handler takes no payload."""

    sources: tuple[ArgumentSource, ...]
    decode: Decode | None


def name_handler(function: Callable[..., object]) -> str:
    return getattr(function, "__qualname__", repr(function))


def refuse_handler(function: Callable[..., object], why: str) -> InvalidArgument:
    """The error for a function that cannot be a handler."""
    return InvalidArgument(f"handler {name_handler(function)}: {why}")


def read_signature(
    function: Callable[..., object], codec: Codec[Any] | None, *, in_batches: bool = False
) -> HandlerSignature:
    """Find the argument for each parameter of a handler. Raises `InvalidArgument`.

    Without `codec`, the annotation of the payload's parameter chooses the codec.
    """
    sources = []
    decode = None
    for parameter in _list_required_parameters(function):
        bare, _ = unwrap_annotation(parameter.annotation)
        element = _find_element_type(bare)
        is_message_list = unwrap_annotation(element)[0] in MESSAGE_TYPES
        if client := _find_client_source(parameter):
            sources.append(client)
        elif bare in MESSAGE_TYPES or is_message_list:
            if in_batches != is_message_list:
                why = f"{parameter.name} must be list[Delivered] with batch_size, else Delivered"
                raise refuse_handler(function, f"parameter {why}")
            sources.append(ArgumentSource.MESSAGE)
        elif decode is not None:
            why = (
                f"parameter {parameter.name} would be a second payload: annotate it as Delivered "
                "or Client, or give it a default"
            )
            raise refuse_handler(function, why)
        elif in_batches and element is None and codec is None:
            why = f"with batch_size, annotate {parameter.name} as a list, such as list[bytes]"
            raise refuse_handler(function, why)
        else:
            sources.append(ArgumentSource.PAYLOAD)
            one = parameter.replace(annotation=element) if in_batches else parameter
            decode = codec.decode if codec else _choose_decoder(function, one)
    return HandlerSignature(tuple(sources), decode)


def read_hook_signature(function: Callable[..., object]) -> tuple[ArgumentSource, ...]:
    """The same for `on_undecodable`, which gets the error in place of a payload."""
    parameters = _list_required_parameters(function)
    clients = [source for one in parameters[2:] if (source := _find_client_source(one))]
    if len(parameters) != 2 + len(clients) or any(map(_find_client_source, parameters[:2])):
        raise InvalidArgument(
            f"on_undecodable {name_handler(function)} must take the message and the error, and "
            "after them at most a parameter annotated Client or BlockingClient"
        )
    return (ArgumentSource.MESSAGE, ArgumentSource.PAYLOAD, *clients)


def _find_client_source(parameter: inspect.Parameter) -> ArgumentSource | None:
    bare, _ = unwrap_annotation(parameter.annotation)
    if bare is Client:
        return ArgumentSource.CLIENT
    return ArgumentSource.BLOCKING_CLIENT if bare is BlockingClient else None


def _find_element_type(kind: object) -> object:
    """The `T` of `list[T]` or `Sequence[T]`; None for any other annotation."""
    return next(iter(get_args(kind)), None) if get_origin(kind) in {list, Sequence} else None


def _list_required_parameters(function: Callable[..., object]) -> list[inspect.Parameter]:
    try:
        parameters = inspect.signature(function, eval_str=True).parameters.values()
    except NameError as error:
        raise refuse_handler(function, f"{error}: import or define it before the handler") from None
    variadic = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)
    required = [one for one in parameters if one.default is one.empty and one.kind not in variadic]
    for parameter in required:
        if parameter.kind is parameter.KEYWORD_ONLY:
            why = f"parameter {parameter.name} is keyword-only and has no default"
            raise refuse_handler(function, why)
    return required


def _choose_decoder(function: Callable[..., object], parameter: inspect.Parameter) -> Decode:
    kind = parameter.annotation
    if kind is parameter.empty:
        why = (
            f"parameter {parameter.name} has no annotation: give the payload's type, such as "
            "bytes, str or a dataclass, or Delivered for the message itself"
        )
        raise refuse_handler(function, why)
    if decode := make_plain_decoder(kind):
        return decode
    if not can_json_read(kind):
        why = f"JSON cannot be decoded as {kind!r}, the type of {parameter.name}: pass codec=…"
        raise refuse_handler(function, why)
    return Json(kind).decode
