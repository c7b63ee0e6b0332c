"""The header coders that remember give the results of those of `hpack`."""

import hpack
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from broker_trio.proxy.grpc.http2 import HEADER_BYTES_MAX, RepeatingDecoder, RepeatingEncoder

NAMES = st.sampled_from([b":path", b"content-type", b"authorization", b"grpc-timeout", b"te"])
FIELDS = st.tuples(NAMES, st.sampled_from([b"", b"a", b"/", b"b" * 140, b"c" * 300]))
LISTS = st.lists(FIELDS, min_size=1, max_size=4)
SIZES = st.sampled_from([None, None, 0, 100, 4_096])


def outcome(decoder, block):
    try:
        return list(decoder.decode(block, raw=True))
    except hpack.HPACKError:
        return "refused"


@settings(max_examples=60)
@given(st.lists(st.tuples(SIZES, LISTS, st.booleans(), st.booleans()), max_size=8))
def test_decoder_reads_what_any_client_writes(steps):
    encoder, decoder = hpack.Encoder(), RepeatingDecoder()
    for size, headers, huffman, is_secret in steps:
        if size not in (None, encoder.header_table_size):
            encoder.header_table_size = size
        block = encoder.encode([(*field, is_secret) for field in headers], huffman)
        assert decoder.decode(block, raw=True) == headers


@settings(max_examples=100)
@given(st.binary(max_size=12))
def test_decoder_without_a_table_refuses_what_hpack_refuses(block):
    ours, theirs = RepeatingDecoder(), hpack.Decoder(HEADER_BYTES_MAX)
    ours.header_table_size = theirs.header_table_size = 0
    assert outcome(ours, block) == outcome(theirs, block)


@settings(max_examples=60)
@given(st.lists(st.tuples(SIZES, LISTS), max_size=8))
def test_encoder_repeats_no_block_that_the_table_has_outdated(steps):
    encoder, decoder = RepeatingEncoder(), hpack.Decoder()
    for size, headers in steps * 3:
        if size is not None:
            encoder.header_table_size = size
        for _ in range(2):
            assert decoder.decode(encoder.encode(headers), raw=True) == headers


def test_short_block_of_many_fields_is_too_large():
    decoder = RepeatingDecoder()
    decoder.header_table_size = 0
    with pytest.raises(hpack.OversizedHeaderListError):
        decoder.decode(b"\x90" * 1_000, raw=True)
