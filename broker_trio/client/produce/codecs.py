"""Codecs convert values to message bodies and back.

    await mq.send("orders", order, codec=Json(Order))       message.decode(Json(Order))

`Json` and `Msgpack` take pydantic models and any type that msgspec supports, dataclasses among
them; `Pydantic` takes only a model. Any object with the methods `encode` and `decode` is a codec.
`RAW` and `TEXT` do what happens to bytes and text without a codec, and `encode_typed` what happens
to a model, a dataclass or a struct.
"""

from collections.abc import Iterator
from dataclasses import Field, is_dataclass
from functools import partial
from types import UnionType
from typing import (
    Annotated,
    Any,
    ClassVar,
    Final,
    Generic,
    Protocol,
    Self,
    TypeVar,
    Union,
    final,
    get_args,
    get_origin,
)

import msgspec

from broker_trio.client.causes import describe_decode_error, describe_error
from broker_trio.client.errors import BodyUnreadable, MessageIllegal
from broker_trio.client.produce.aliases import dump_model, is_model, load_model

T = TypeVar("T")


class Codec(Protocol[T]):
    """Encodes a value as bytes and decodes it. Its exceptions reach the caller unchanged."""

    def encode(self, value: T, /) -> bytes: ...

    def decode(self, body: bytes, /) -> T: ...


@final
class Raw:
    """Leaves bytes unchanged."""

    def encode(self, value: bytes, /) -> bytes:
        return value

    def decode(self, body: bytes, /) -> bytes:
        return body


@final
class Text:
    """Text as UTF-8."""

    def encode(self, value: str, /) -> bytes:
        return value.encode()

    def decode(self, body: bytes, /) -> str:
        try:
            return body.decode()
        except UnicodeDecodeError as error:
            raise BodyUnreadable(f"not UTF-8: {error.reason}") from error


def _model_to_json(value: Any, *, prefers_aliases: bool = False) -> msgspec.Raw:
    if not is_model(value):
        raise TypeError(f"objects of type {type(value).__name__} cannot be encoded")
    return msgspec.Raw(dump_model(value, prefers_aliases=prefers_aliases))


def _model_to_builtins(value: Any) -> object:
    return msgspec.json.decode(_model_to_json(value))


def _model_from_builtins(kind: Any, value: object) -> object:
    """Decode a nested pydantic model for msgspec, which adds the path to a `ValueError`."""
    if not is_model(kind):
        return value  # msgspec reports that its type is wrong
    try:
        return load_model(kind, msgspec.json.encode(value))
    except ValueError as error:
        raise ValueError(f"not a {kind.__name__}: {describe_error(error)}") from error


@final
class Json(Generic[T]):
    """JSON of pydantic models, structs, dataclasses, typed dicts and builtins, also nested.

    Of a union such as `Placed | Paid`, a body is read as the type that it fits best.
    """

    def __init__(self, kind: type[T] | UnionType) -> None:
        self._encoder = msgspec.json.Encoder(enc_hook=_model_to_json)
        self._decoder: msgspec.json.Decoder[Any] | _UnionDecoder
        try:
            self._decoder = msgspec.json.Decoder(kind, dec_hook=_model_from_builtins)
        except TypeError:  # msgspec takes only unions that it can tell apart by a tag or a shape
            if len(members := list_members(kind)) < 2:
                raise
            self._decoder = _UnionDecoder(members)

    def encode(self, value: T, /) -> bytes:
        try:
            return self._encoder.encode(value)
        except TypeError as error:
            raise MessageIllegal(f"no JSON for this body: {error}") from error

    def decode(self, body: bytes, /) -> T:
        try:
            value: T = self._decoder.decode(body)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            why = describe_decode_error(error)
            raise BodyUnreadable(f"not the JSON that is expected: {why}") from error
        return value


def list_members(kind: Any) -> list[Any]:
    """The types of a union, also behind `Annotated` or a `type` statement; else only `kind`."""
    if get_origin(kind) in (Union, UnionType):
        return [member for argument in get_args(kind) for member in list_members(argument)]
    inner = get_args(kind)[0] if get_origin(kind) is Annotated else getattr(kind, "__value__", None)
    members = [] if inner is None else list_members(inner)
    return members if len(members) > 1 else [kind]


@final
class _UnionDecoder:
    """Decodes a body as the member of a union that fits it best.

    Several types may accept a body, because they ignore unknown fields. The best one drops the
    fewest fields, then adds the fewest defaults, then converts the least.
    """

    def __init__(self, members: list[Any]) -> None:
        self._codecs: list[tuple[str, Codec[Any]]] = [
            (getattr(one, "__name__", str(one)), Pydantic(one) if is_model(one) else Json(one))
            for one in members
        ]

    def decode(self, body: bytes) -> Any:
        given = msgspec.json.decode(body)
        fitting: list[tuple[str, object]] = []
        problems = []
        for name, codec in self._codecs:
            try:
                fitting.append((name, codec.decode(body)))
            except BodyUnreadable as error:
                problems.append(f"{name} ({str(error).partition(': ')[2]})")
        if not fitting:
            raise BodyUnreadable(f"none of {', '.join(problems)}")
        if len(fitting) > 1:
            leaves = set(_walk_leaves(given))
            distances = [_measure_distance(leaves, value) for _, value in fitting]
            least = min(distances)
            fitting = [one for one, far in zip(fitting, distances, strict=True) if far == least]
        if len(fitting) > 1:
            names = " and ".join(name for name, _ in fitting)
            raise BodyUnreadable(f"it fits {names} equally: give each a Literal field as its type")
        return fitting[0][1]


def _walk_leaves(value: object, path: tuple[object, ...] = ()) -> Iterator[tuple[object, object]]:
    """Each scalar of decoded JSON, with the keys that lead to it."""
    if not isinstance(value, dict | list):
        yield path, value
    elif not value:
        yield path, ()
    else:
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _walk_leaves(item, (*path, key))


def _measure_distance(given: set[tuple[object, object]], value: object) -> tuple[int, int, int]:
    """How many of a body's fields the decoded value lacks, adds, and has with another value."""
    given_paths = {path for path, _ in given}
    distances = []
    for body in (JSON.encode(value), encode_typed(value)):  # by names, and by aliases
        own = set(_walk_leaves(msgspec.json.decode(body)))
        paths = {path for path, _ in own}
        distances.append((len(given_paths - paths), len(paths - given_paths), len(given - own)))
    return min(distances)


@final
class Msgpack(Generic[T]):
    """MessagePack of the same types as `Json`; smaller than JSON."""

    def __init__(self, kind: type[T]) -> None:
        self._encoder = msgspec.msgpack.Encoder(enc_hook=_model_to_builtins)
        self._decoder = msgspec.msgpack.Decoder(kind, dec_hook=_model_from_builtins)

    def encode(self, value: T, /) -> bytes:
        try:
            return self._encoder.encode(value)
        except TypeError as error:
            raise MessageIllegal(f"no MessagePack for this body: {error}") from error

    def decode(self, body: bytes, /) -> T:
        try:
            return self._decoder.decode(body)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            why = describe_decode_error(error)
            raise BodyUnreadable(f"not the MessagePack that is expected: {why}") from error


class Model(Protocol):
    """A pydantic 2 model, as far as `Pydantic` uses it: the library itself is not imported."""

    def model_dump_json(self) -> str: ...

    @classmethod
    def model_validate_json(cls, json_data: bytes, /) -> Self: ...


class Dataclass(Protocol):
    """An instance of any dataclass."""

    __dataclass_fields__: ClassVar[dict[str, Field[Any]]]


M = TypeVar("M", bound=Model)
Body = bytes | str | Model | Dataclass | msgspec.Struct
"""What can be sent without a codec."""

_TYPED: Final = msgspec.json.Encoder(enc_hook=partial(_model_to_json, prefers_aliases=True))


def is_typed(body: object) -> bool:
    """Whether it is an instance of a pydantic model, a dataclass or a struct."""
    if isinstance(body, type):
        return False
    return isinstance(body, msgspec.Struct) or is_dataclass(body) or is_model(body)


def encode_typed(body: object) -> bytes:
    """The JSON of a body without a codec, with a model's aliases. Raises `MessageIllegal`."""
    try:
        return _TYPED.encode(body)
    except (TypeError, ValueError, RuntimeError) as error:  # pydantic's is one of the last two
        raise MessageIllegal(f"no JSON for this {type(body).__name__}: {error}") from error


@final
class Pydantic(Generic[M]):
    """JSON of a pydantic model, which validates it when it is decoded."""

    def __init__(self, model: type[M]) -> None:
        self._model = model

    def encode(self, value: M, /) -> bytes:
        return dump_model(value, prefers_aliases=False)

    def decode(self, body: bytes, /) -> M:
        try:
            value: M = load_model(self._model, body)
        except ValueError as error:
            why = describe_error(error)
            raise BodyUnreadable(f"not a {self._model.__name__}: {why}") from error
        return value


RAW: Final = Raw()
TEXT: Final = Text()
JSON: Final[Json[Any]] = Json[Any](object)
"""JSON of builtins: dict, list, str, int, float, bool and None."""
