"""Provides RocketMQ's table of codes and flags."""

import json
from pathlib import Path

import pytest

SPEC = Path(__file__).parents[1] / "codes.json"


@pytest.fixture(scope="module")
def spec():
    return json.loads(SPEC.read_text())
