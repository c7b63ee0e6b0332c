"""Only an error with a message's position, or the field `late`, stands for a stored write."""

import pytest

from broker_trio.wire.frames.command import Command
from broker_trio.wire.sends.reply import read_code

POSITION = {"queueOffset": "0"}


@pytest.mark.parametrize(
    ("code", "ext", "read"),
    [
        (1, POSITION, 12),
        (1, POSITION | {"late": "SLAVE_NOT_AVAILABLE"}, 11),
        (1, {"late": "FLUSH_DISK_TIMEOUT"}, 10),
        (1, {"late": "SUCCESS"}, 12),
        (1, {}, 1),
        (0, POSITION, 0),
        (10, POSITION, 10),
    ],
)
def test_error_for_a_stored_write_is_read_as_apache_s_code(code, ext, read):
    assert read_code(Command(code, ext=ext)) == read
