"""Gives the tests of pair commands the healthy pair of the replicas' own tests."""

from tests.unit.broker.pair.conftest import found  # noqa: F401
