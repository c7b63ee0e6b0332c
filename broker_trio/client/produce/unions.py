"""Chooses among the members of a union that neither library reads as a whole.

msgspec refuses a union of dataclasses or of structs without tags, and pydantic one with a struct.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Any, final

import msgspec

from broker_trio.client.errors import BodyUnreadable


@final
class BestFit:
    """Decodes a body as the member of a union that fits it best.

    Several types may accept a body, because they ignore unknown fields. The best one drops the
    fewest fields, then adds the fewest defaults, then converts the least. To find that out, each
    value is written again by all `encoders`.
    """

    def __init__(
        self,
        decoders: Sequence[tuple[str, Callable[[bytes], object]]],
        encoders: Sequence[Callable[[object], bytes]],
    ) -> None:
        self._decoders = decoders
        self._encoders = encoders

    def decode(self, body: bytes) -> Any:
        given = msgspec.json.decode(body)
        fitting: list[tuple[str, object]] = []
        problems = []
        for name, decode in self._decoders:
            try:
                fitting.append((name, decode(body)))
            except BodyUnreadable as error:
                problems.append(f"{name} ({str(error).partition(': ')[2]})")
        if not fitting:
            raise BodyUnreadable(f"none of {', '.join(problems)}")
        if len(fitting) > 1:
            leaves = set(_walk_leaves(given))
            distances = [self._measure_distance(leaves, value) for _, value in fitting]
            least = min(distances)
            fitting = [one for one, far in zip(fitting, distances, strict=True) if far == least]
        if len(fitting) > 1:
            names = " and ".join(name for name, _ in fitting)
            raise BodyUnreadable(f"it fits {names} equally: give each a Literal field as its type")
        return fitting[0][1]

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
