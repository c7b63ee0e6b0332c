"""Silences the log, to which hostile requests would write thousands of lines."""

import logging

import pytest
import structlog


@pytest.fixture(autouse=True)
def silence():
    """Drop every log line; what a server logs is the concern of its own tests."""
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    yield
    structlog.reset_defaults()
