"""YAML that PyYAML cannot convert is refused like any other mistake in a file."""

from io import BytesIO

import pytest

from broker_trio.cli.common.tree_files import read_tree
from broker_trio.ops.errors import Failure


@pytest.mark.parametrize(
    "data",
    [b"a: !!timestamp {=: b}", b"a: 1" + b":1" * 200 + b".5", b"? !!str {=: a}\n: 1"],
    ids=["tag of another type", "huge number of base 60", "mapping as a key"],
)
def test_odd_yaml_ends_in_a_failure_and_not_in_a_traceback(data):
    with pytest.raises(Failure):
        read_tree(BytesIO(data))
