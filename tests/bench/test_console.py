"""Bounds the CPU time of the console's pages at 1,000 topics and groups, and its memory."""

import pytest

from tests.bench import console

pytestmark = pytest.mark.bench


def test_pages_are_fast_and_the_console_is_small():
    figures = console.main(["1000"])[1_000]
    assert {path: ms for path in console.PAGES if (ms := figures["pages"][path][1]) > 300} == {}
    assert figures["peak_mb"] <= 80
