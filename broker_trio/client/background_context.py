"""Holds an `async with` block open in a task of its own, so that any task may begin and end it.

`async with` must begin and end in the same task. A fixture, a notebook's cells and a web
framework's hooks run in different ones. So `start` and `close` of clients and subscriptions use
`BackgroundContext`. `EnteringTask` covers a fixture that uses `async with` all the same.
"""

from collections.abc import Iterator
from contextlib import AbstractAsyncContextManager, contextmanager
from typing import final

import anyio

from broker_trio.client.errors import ClientError
from broker_trio.runtime.root_task import start_root_task


@final
class BackgroundContext:
    """Enters a context manager and leaves it, at the latest at the end of the event loop."""

    def __init__(self, context: AbstractAsyncContextManager[object]) -> None:
        self._context = context
        self._entered = anyio.Event()
        self._leave = anyio.Event()
        self._left = anyio.Event()
        self._error: Exception | None = None

    async def enter(self) -> None:
        """Enter the context in a task of its own.

        Raises what entering the context raises. Cancelled: the context is left again.
        """
        start_root_task(self._hold)
        try:
            await self._entered.wait()
        except BaseException:
            self._leave.set()
            raise
        self._raise()

    def release(self) -> None:
        """Begin to leave the context, without waiting."""
        self._leave.set()

    async def leave(self) -> None:
        """Leave the context, and wait for that.

        Raises what leaving the context raises, or the error that ended it before.
        """
        self._leave.set()
        await self._left.wait()
        self._raise()

    def _raise(self) -> None:
        error = self._error
        self._error = None
        if error is not None:
            raise error

    async def _hold(self) -> None:
        try:
            async with self._context:
                self._entered.set()
                await self._leave.wait()
        except Exception as error:  # noqa: BLE001 -- `enter` or `leave` raises it: a root task cannot
            self._error = error
        finally:
            self._entered.set()
            self._left.set()


@final
class EnteringTask:
    """Lets an `async with` block be left by another task than the one that entered it.

    pytest-asyncio enters a fixture's block in one task, and leaves it in another. The block holds a
    task group with one child, and AnyIO lets only the entering task leave that group. Once the
    entering task has ended, it is enough to wait for the child.
    """

    def __init__(self) -> None:
        self._id = anyio.get_current_task().id
        self._child_ended = anyio.Event()
        self._error: Exception | None = None

    @property
    def is_current(self) -> bool:
        return anyio.get_current_task().id == self._id

    @contextmanager
    def running_child(self) -> Iterator[None]:
        """Wraps the body of the group's child."""
        try:
            yield
        except Exception as error:
            self._error = error
            raise
        finally:
            self._child_ended.set()

    async def leave_for_it(self, what: str) -> None:
        """Wait for the child, which was told to end, and raise its error.

        Raises `ClientError` if the entering task still runs, because it stays inside the group.
        """
        with anyio.CancelScope(shield=True):
            await self._child_ended.wait()
        if self._error is not None:
            raise self._error
        if any(task.id == self._id for task in anyio.get_running_tasks()):
            raise ClientError(
                f"one task entered this {what} with `async with`, and another one left it: call "
                "its start() and close() instead, which any tasks may do"
            )
