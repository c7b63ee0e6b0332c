"""Decodes a handler's payload if its values are text or bytes, which `send` stores without JSON.

A `NewType` or an `Annotated` of `str` is a `str` when it is sent, and so is a `StrEnum`'s member.
"""

from collections.abc import Callable
from enum import Enum
from functools import partial
from typing import Annotated, Any, Literal, get_args, get_origin

import msgspec

from broker_trio.client.causes import describe_decode_error, describe_error
from broker_trio.client.errors import BodyUnreadable
from broker_trio.client.produce.annotations import is_pydantic_part, unwrap_annotation
from broker_trio.client.produce.codecs import RAW, TEXT, Json
from broker_trio.client.produce.parts import Decode
from broker_trio.client.produce.pydantic_types import make_value_validator


def make_plain_decoder(kind: Any) -> Decode | None:
    """None if the annotation has other values than text or bytes."""
    bare, metadata = unwrap_annotation(kind)
    if bare is not str and bare is not bytes:
        return _make_choice_decoder(kind, bare)
    decode: Decode = TEXT.decode if bare is str else RAW.decode
    if any(map(is_pydantic_part, metadata)):
        return partial(_decode_checked, decode, make_value_validator(Annotated[bare, *metadata]))
    if metadata:
        return partial(
            _decode_checked, decode, partial(msgspec.convert, type=Annotated[bare, *metadata])
        )
    return decode


def _decode_checked(decode: Decode, check: Callable[[Any], object], body: bytes) -> object:
    """Apply the constraints in an annotation's metadata."""
    value = decode(body)
    try:
        return check(value)
    except msgspec.ValidationError as error:
        raise BodyUnreadable(f"not a valid value: {describe_decode_error(error)}") from error
    except ValueError as error:
        raise BodyUnreadable(f"not a valid value: {describe_error(error)}") from error


def _make_choice_decoder(kind: Any, bare: Any) -> Decode | None:
    """For an enum or a `Literal` of texts. A body may be one of the texts, or its JSON."""
    if isinstance(bare, type) and issubclass(bare, Enum) and issubclass(bare, str):
        texts = [member.value for member in bare]
    elif get_origin(bare) is Literal:
        texts = [choice for choice in get_args(bare) if isinstance(choice, str)]
    else:
        return None
    as_json = {text.encode(): msgspec.json.encode(text) for text in texts}
    decode = Json(kind).decode
    return lambda body: decode(as_json.get(body, body))
