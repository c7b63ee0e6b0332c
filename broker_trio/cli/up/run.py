"""The main loop of `up`: starts the servers, reports on them, and stops them at the end.

It ends on a signal, or when a server dies that is not restarted. On a terminal it also updates the
*live line*, the last line of the screen, which shows the cluster's message rates.
"""

import signal
from typing import Final, final

import trio

from broker_trio.cli.common.ending import signals_heeded
from broker_trio.cli.up.children import Child, Fleet
from broker_trio.cli.up.on_demand import UpConsole, UpProxy
from broker_trio.cli.up.pairs import WatchedPairs
from broker_trio.cli.up.plan import UpPlan
from broker_trio.cli.up.scrape import Totals, totals_of
from broker_trio.cli.up.view import UpView, memory_text, rates_text, waiting_text
from broker_trio.ops.http import http_get
from broker_trio.proxy import has_packages

POLL_S: Final = 1.0


@final
class Ending:
    """The first cause for which `up` ends."""

    def __init__(self, view: UpView) -> None:
        self.asked = trio.Event()
        self.failed = False
        self._view = view

    def signalled(self, number: int) -> None:
        """End because of a signal; further ones change nothing."""
        if not self.asked.is_set():
            self._view.stopping(signal.Signals(number).name)
            self.asked.set()

    def died(self, child: Child, again_s: float) -> None:
        """End because a child died, unless it starts again in `again_s` seconds."""
        self._view.died(child, again_s)
        if again_s:
            return
        self.failed = True
        if not self.asked.is_set():
            self._view.stopping(f"{child.plan.label} ended")
            self.asked.set()


async def run(
    plan: UpPlan,
    view: UpView,
    environ: dict[str, str],
    *,
    restart_after_s: float = 0.0,
    nameserver_option: str = "",
) -> int:
    """Start the cluster, show it, stop it. Returns 0 after a signal and a clean end of all."""
    ending = Ending(view)
    fleet = Fleet(plan, environ, ending.died, view.restarted, restart_after_s=restart_after_s)
    pairs = WatchedPairs(plan, nameserver_option)
    async with trio.open_nursery() as nursery:
        await nursery.start(_heed_signals, ending)
        async with trio.open_nursery() as watchers:
            try:
                await _start_and_wait(fleet, view, ending, watchers, environ, pairs=pairs)
                with trio.move_on_after(2 * POLL_S):
                    await pairs.hold_still(view.missing)
            finally:
                with trio.CancelScope(shield=True):  # bounded: children are killed after a while
                    clean = await fleet.stop()
                watchers.cancel_scope.cancel()  # some wait to restart a child
        nursery.cancel_scope.cancel()
    code = 0 if clean and not ending.failed else 1
    view.stopped(code)
    return code


async def _start_and_wait(
    fleet: Fleet,
    view: UpView,
    ending: Ending,
    watchers: trio.Nursery,
    environ: dict[str, str],
    *,
    pairs: WatchedPairs,
) -> None:
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_end_when_asked, ending, nursery.cancel_scope)
        nursery.start_soon(_report_waiting, fleet, view)
        await fleet.start(watchers)
        if fleet.failed:
            await ending.asked.wait()
            return
        status = await pairs.wait_healthy(view.missing)
        console = UpConsole(fleet.plan, environ)
        proxies = [UpProxy(fleet.plan, environ)] if has_packages() else []
        for one in (console, *proxies):
            await nursery.start(one.serve, view.on_demand_died)
        view.ready(
            fleet.children, pairs.seen, console.url, [one.address for one in proxies], status
        )
        nursery.start_soon(pairs.watch, view.changed, view.missing if view.shows_concerns else None)
        if view.live:
            nursery.start_soon(_show_rates, fleet, view)
        await ending.asked.wait()


async def _end_when_asked(ending: Ending, scope: trio.CancelScope) -> None:
    await ending.asked.wait()
    scope.cancel()


async def _heed_signals(
    ending: Ending, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
) -> None:
    with signals_heeded() as signals:
        task_status.started()
        async for number in signals:
            ending.signalled(number)


async def _report_waiting(fleet: Fleet, view: UpView) -> None:
    """Show why a child is not ready yet, such as a long recovery."""
    while True:
        await trio.sleep(POLL_S)
        waiting = [child for child in fleet.children if not child.ready.is_set()]
        for child in waiting:
            response = await http_get(child.plan.http, "/readyz", fleet.plan.identity)
            if response is not None and not child.ready.is_set():
                view.waiting(child, waiting_text(response.body))
        if fleet.children and not waiting:
            return


async def _show_rates(fleet: Fleet, view: UpView) -> None:
    """Update the live line once a second, or name the brokers that do not respond."""
    brokers = [child.http for child in fleet.children if child.plan.kind == "broker"]
    before = Totals()
    since = trio.current_time()
    first = True
    while True:
        now = await totals_of(brokers, fleet.plan.identity)
        at = trio.current_time()
        if now is None:
            identity = fleet.plan.identity
            silent = [one for one in brokers if await http_get(one, "/livez", identity) is None]
            view.rates(f"no response from {', '.join(silent) or 'a broker'}")
        else:
            if not first:
                text = rates_text(before, now, max(at - since, 0.001))
                view.rates(f"{text}  memory {memory_text(fleet.children)}")
            before = now
            since = at
            first = False
        await trio.sleep(POLL_S)
