"""Runs each axis of the growth benchmark at a small size."""

import pytest

from tests.bench import growth

pytestmark = pytest.mark.bench
SMALL = {"topics": 10, "groups": 20, "connections": 20, "log": 0.02, "brokers": 1}


@pytest.mark.parametrize("axis", growth.AXES)
def test_an_axis_replaces_its_own_section_only(axis):
    text, picture, _ = growth.section(axis, (SMALL[axis],), idle_s=0.2)
    before = growth.PAGE.read_text().split("\n## ")
    after = growth.with_section(growth.PAGE.read_text(), text).split("\n## ")
    assert sum(old != new for old, new in zip(before, after, strict=True)) == 1
    assert "longest step, ms" in picture
