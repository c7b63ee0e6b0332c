"""Gives the tests of HTTPS their certificates."""

from tests.unit.runtime.tls.conftest import files  # noqa: F401
