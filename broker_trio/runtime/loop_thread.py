"""Runs an event loop in a thread, for programs without one.

The thread is a daemon, so that a program can exit without stopping it.
"""

from concurrent.futures import Future
from threading import Thread
from typing import final

import anyio
from anyio.from_thread import BlockingPortal


@final
class LoopThread:
    """A loop that runs until `stop`. Other threads call functions on it through `portal`."""

    def __init__(self, backend: str) -> None:
        self._ready: Future[BlockingPortal] = Future()
        self._thread = Thread(target=self._run, args=(backend,), name="event loop", daemon=True)
        self._thread.start()
        self.portal = self._ready.result()

    def _run(self, backend: str) -> None:
        try:
            anyio.run(self._main, backend=backend)
        except BaseException as error:
            if self._ready.done():
                raise
            self._ready.set_exception(error)

    async def _main(self) -> None:
        async with BlockingPortal() as portal:
            self._ready.set_result(portal)
            await portal.sleep_until_stopped()

    def stop(self, *, cancel: bool = False) -> None:
        """Accept no more calls and wait until the running ones have ended, or `cancel` them."""
        self.portal.call(self.portal.stop, cancel)
        self._thread.join()
