"""Chooses among the members of a union that neither library reads as a whole.

msgspec refuses a union of dataclasses or of structs without tags, and pydantic one with a struct.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Any, final, get_args

import msgspec

from broker_trio.client.errors import BodyUnreadable
from broker_trio.client.produce.annotations import name_annotation, unwrap_annotation
from broker_trio.client.produce.records import list_record_fields, read_layout


@final
class _UnionMember:
    """What tells that a body was written as one member of a union, even if it cannot be read."""

    def __init__(self, kind: Any) -> None:
        self.name = name_annotation(kind)
        bare, _ = unwrap_annotation(kind)
        self._fields = list_record_fields(bare) or []
        self._choices = {one.key: get_args(one.kind) for one in self._fields if one.is_literal}
        if self._fields and (layout := read_layout(bare)).get("tag") is not None:
            self._choices[layout["tag_field"]] = (layout["tag"],)

    def count_claimed_keys(self, given: object) -> int:
        """How many of the keys it knows; 0 if a required one is absent, or a tag is another's."""
        if not isinstance(given, dict):
            return 0
        if any(field.is_required and field.key not in given for field in self._fields):
            return 0
        if any(key in given and given[key] not in some for key, some in self._choices.items()):
            return 0
        return len(given.keys() & {*self._choices, *(field.key for field in self._fields)})


@final
class BestFit:
    """Decodes a body as the member of a union that fits it best.

    Several types may accept a body, because they ignore unknown fields. The best one drops the
    fewest fields, then adds the fewest defaults, then converts the least. To find that out, each
    value is written again by all `encoders`. `decoders` has each member with its decoder.
    """

    def __init__(
        self,
        decoders: Sequence[tuple[Any, Callable[[bytes], object]]],
        encoders: Sequence[Callable[[object], bytes]],
    ) -> None:
        self._members = [(_UnionMember(kind), decode) for kind, decode in decoders]
        self._encoders = encoders

    def decode(self, body: bytes) -> Any:
        given = msgspec.json.decode(body)
        fitting: list[tuple[str, object]] = []
        problems: dict[_UnionMember, str] = {}
        for member, decode in self._members:
            try:
                fitting.append((member.name, decode(body)))
            except BodyUnreadable as error:
                problems[member] = f"{member.name} ({str(error).partition(': ')[2]})"
        if not fitting:
            raise BodyUnreadable(f"none of {', '.join(problems.values())}")
        if len(fitting) > 1:
            leaves = set(_walk_leaves(given))
            distances = [self._measure_distance(leaves, value) for _, value in fitting]
            least = min(distances)
            fitting = [one for one, far in zip(fitting, distances, strict=True) if far == least]
        value = fitting[0][1]
        # Members may agree, as on an empty list. Only the text tells equal named tuples apart.
        if any(other != value or repr(other) != repr(value) for _, other in fitting[1:]):
            names = " and ".join(name for name, _ in fitting)
            raise BodyUnreadable(f"it fits {names} equally: give each a Literal field as its type")
        # A body of one member with a wrong value must not pass for a member with fewer fields.
        for member, problem in problems.items():
            claimed = member.count_claimed_keys(given)
            if claimed and claimed > self._count_kept_keys(given, value):
                raise BodyUnreadable(f"it has the fields of {problem}")
        return value

    def _count_kept_keys(self, given: dict[str, object], value: object) -> int:
        written = [msgspec.json.decode(encode(value)) for encode in self._encoders]
        return max(len(given.keys() & one) if isinstance(one, dict) else 0 for one in written)

    def _measure_distance(
        self, given: set[tuple[object, object]], value: object
    ) -> tuple[int, int, int]:
        """How many of a body's fields the decoded value lacks, adds, and has with another value."""
        given_paths = {path for path, _ in given}
        distances = []
        for encode in self._encoders:
            own = set(_walk_leaves(msgspec.json.decode(encode(value))))
            paths = {path for path, _ in own}
            distances.append((len(given_paths - paths), len(paths - given_paths), len(given - own)))
        return min(distances)


def _walk_leaves(value: object, path: tuple[object, ...] = ()) -> Iterator[tuple[object, object]]:
    """Each scalar of decoded JSON, with the keys that lead to it."""
    if not isinstance(value, dict | list):
        yield path, value
    elif not value:
        yield path, ()
    else:
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _walk_leaves(item, (*path, key))
