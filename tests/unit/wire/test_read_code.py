"""Only an error with a message's position stands for a stored send."""

import pytest

from broker_trio.wire.frames.command import Command
from broker_trio.wire.sends.reply import read_code

POSITION = {"queueOffset": "0"}


@pytest.mark.parametrize(
    ("code", "ext", "read"), [(1, POSITION, 12), (1, {}, 1), (0, POSITION, 0), (10, POSITION, 10)]
)
def test_error_of_a_replaced_master_is_read_as_a_late_copy(code, ext, read):
    assert read_code(Command(code, ext=ext)) == read
