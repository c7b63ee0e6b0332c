"""Signatures equal those of the standard library's HMAC."""

import hmac
from base64 import b64encode

import pytest

from broker_trio.model.access.secret import Secret
from broker_trio.wire.access.signing import Signer, signed_names
from broker_trio.wire.frames.command import Command


@pytest.mark.parametrize("length", [63, 64, 65])
def test_secret_around_the_size_of_a_block_signs_again_and_again(length):
    sign = Signer("user", Secret("s" * length), by="ann")
    signed = sign(sign(Command(10, ext={"z": True, "n": 5}, body=b"body")))
    expected = hmac.digest(b"s" * length, b"userann5truebody", "sha1")
    assert signed.ext["Signature"] == b64encode(expected).decode()


def test_mark_of_a_query_is_signed_from_java_4_9_4_on():
    marked = {"_UNIQUE_KEY_QUERY": "true"}
    cases = [(399, {}), (399, marked), (400, marked)]
    assert [len(signed_names(Command(12, ext=ext, version=v))) for v, ext in cases] == [0, 0, 1]
