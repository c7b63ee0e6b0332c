"""The pytest plugin that saves CPU time around the tests: on compiling, and on finding garbage."""

import gc
import os
import sys
from collections.abc import Generator

import pytest

YOUNG_OBJECTS_MAX = 50_000
"""With Python's default, a test's cluster is scanned many times before it becomes garbage."""


def pytest_configure() -> None:
    """Cache bytecode, or each process that a test starts would compile all that it imports."""
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    sys.dont_write_bytecode = False
    gc.set_threshold(YOUNG_OBJECTS_MAX)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Hide the modules and tests from the garbage collector, because they live until the end."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.enable()
