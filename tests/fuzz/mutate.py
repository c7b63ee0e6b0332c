"""Mutates valid bytes and feeds them to a decoder, which must keep one rule without exception.

    bytes end in a value or in the decoder's own error, which is mostly RemoteProtocolError.

Mutations work where codecs are weak: lengths become negative, huge or off by one, bytes flip,
pieces repeat, vanish or come from another seed. Everything follows from one number, so that a
find is replayed by its seed.

Few such mutants are still JSON or CBOR. `reshape` changes the decoded value instead, which a test
then encodes with a right checksum or encryption.
"""

import random
from collections.abc import Callable, Sequence

from broker_trio.model.errors import RemoteProtocolError

NASTY = tuple(
    number.to_bytes(size, "big", signed=True)
    for size in (1, 2, 4, 8)
    for number in (0, 1, -1, (1 << 8 * size - 1) - 1, -(1 << 8 * size - 1))
)
TOKENS = (
    b"{",
    b"}",
    b"[",
    b"]",
    b'"',
    b"'",
    b":",
    b",",
    b"\\",
    b"\\u",
    b"$ref",
    b"\x01",
    b"\x02",
    b"e9",
)
SIZE_MAX = 4096
NUMBERS = (0, 1, -1, 2**31, 2**40, 2**63 - 1, -(2**63), 2**64 - 1, 10**400)
TEXTS = ("", "..", "../outside", "config/../../../outside", "log/1", "a\0", "é\n", "x" * 300)
OTHER_TYPES = (None, True, 7, 1.5, "text", [], [[]], {}, {"a": {}})

Decoder = Callable[[bytes], object]
Refusal = type[Exception] | tuple[()]


class FuzzerFoundError(AssertionError):
    """A decoder let another exception out; the message holds the bytes."""


def mutate(rng: random.Random, data: bytes, others: Sequence[bytes]) -> bytes:
    """One to four changes to `data`."""
    mutant = bytearray(data)
    for _ in range(rng.randint(1, 4)):
        at = rng.randint(0, len(mutant))
        match rng.randrange(7):
            case 0:
                piece = rng.choice(NASTY)
                mutant[at : at + len(piece)] = piece
            case 1 if mutant:
                mutant[at - 1] ^= 1 << rng.randrange(8)
            case 2:
                del mutant[at : at + rng.randint(1, 16)]
            case 3:
                mutant[at:at] = mutant[at : at + rng.randint(1, 32)] * rng.randint(1, 3)
            case 4:
                mutant[at:at] = rng.choice(TOKENS) * rng.choice((1, 1, 2, 200))
            case 5:
                other = rng.choice(others)
                mutant[at:] = other[rng.randint(0, len(other)) :]
            case _:
                mutant[at : at + 4] = rng.randbytes(rng.randint(0, 8))
    return bytes(mutant[:SIZE_MAX])


def reshape(rng: random.Random, value: object) -> object:
    """Return a copy in which one member is changed, missing, repeated or of another type."""
    if rng.random() < 0.05:
        return rng.choice(OTHER_TYPES)
    match value:
        case dict() if value:
            key = rng.choice(list(value))
            if rng.random() < 0.1:
                return {name: member for name, member in value.items() if name != key}
            return value | {key: reshape(rng, value[key])}
        case list() | tuple() if value:
            at = rng.randrange(len(value))
            changed = reshape(rng, value[at])
            members = rng.choice(([changed], [changed], [value[at], changed], []))
            return [*value[:at], *members, *value[at + 1 :]]
    return _change_scalar(rng, value)


def _change_scalar(rng: random.Random, value: object) -> object:
    match value:
        case bool():
            return not value
        case int():
            return rng.choice((*NUMBERS, value - 1, value + 1, value // 2, value * 2))
        case str():
            mutant = mutate(rng, value.encode(), [b""]).decode(errors="replace")
            return rng.choice((mutant, rng.choice(TEXTS)))
        case bytes():
            at = rng.randint(0, len(value))
            changed = value[:at] + mutate(rng, value[at : at + 64], [b""]) + value[at + 64 :]
            return rng.choice((changed, changed, value[:at], value * 2))
    return rng.choice(OTHER_TYPES)


def forge(rng: random.Random, value: object, encode: Callable[[object], bytes]) -> bytes:
    """Encode a value wrongly: mostly in its structure, and sometimes in its bytes."""
    if rng.random() < 0.2:
        data = encode(value)
        return mutate(rng, data, [data])
    for _ in range(rng.randint(1, 2)):
        value = reshape(rng, value)
    return encode(value)


def survives(decoder: Decoder, data: bytes, refusal: Refusal = RemoteProtocolError) -> bool:
    """Whether `decoder` gave a value. Raises FuzzerFoundError for any other exception."""
    try:
        decoder(data)
    except refusal:
        return False
    except Exception as problem:
        raise FuzzerFoundError(f"{type(problem).__name__} on {data.hex()}") from problem
    return True


def hunt(
    decoder: Decoder,
    seeds: Sequence[bytes],
    rounds: int,
    seed: int,
    refusal: Refusal = RemoteProtocolError,
) -> tuple[int, int]:
    """(values, refusals) over `rounds` mutants; raises FuzzerFoundError at the first find."""
    rng = random.Random(seed)
    values = 0
    for _ in range(rounds):
        values += survives(decoder, mutate(rng, rng.choice(seeds), seeds), refusal)
    return values, rounds - values
