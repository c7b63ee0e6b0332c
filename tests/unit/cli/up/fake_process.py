"""Stands in for a child process of `up`."""


class FakeProcess:
    """What a Child needs of trio.Process."""

    def __init__(self, pid: int, returncode: int | None) -> None:
        self.pid, self.returncode = pid, returncode
