"""Typed bodies of requests and responses, one module for each family of request codes.

Each body is a struct for `encode_body` and `decode_body` of `coding/codec.py`. Where its module has
an `encode_…` or `decode_…` function, use that: it knows the body's limits, keys or outer struct.
"""
