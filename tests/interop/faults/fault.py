"""Describes a fault: what is done to a running cluster, which alerts that raises, how it is fixed.

do(site) ─▶ the alerts of `raises` fire ─▶ undo(site) ─▶ they are resolved, the pair is healthy
"""

import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final

from tests.interop.breakable import Site

SENDS: Final = ("orders", "--rate", "50", "--tasks", "4")
MANY_LARGE: Final = ("bills", "--rate", "12", "--tasks", "8", "--size", "500000")


def fix(site: Site) -> None:
    """Lets all that was broken work again."""
    site.pair.fix()


def let_go(site: Site) -> None:
    """Ends what lasts as long as the fault, and fixes the pair."""
    site.held.close()
    site.pair.fix()


def plant(text: str) -> Callable[[Site], None]:
    """Puts these figures on the page that Prometheus scrapes beside the real ones."""

    def do(site: Site) -> None:
        site.planted.text = lambda: text

    return do


@contextmanager
def repeating(act: Callable[[], object], every_s: float) -> Iterator[None]:
    """Calls `act` again and again in a thread, with a pause before each call."""
    over = threading.Event()

    def work() -> None:
        while not over.wait(every_s):
            act()

    thread = threading.Thread(target=work)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()


@dataclass(frozen=True)
class AlertFault:
    """What is done, which alerts it must raise, and how it is fixed.

    `load`: words of `bench produce`; without them nobody sends. `calm`: what is done before the
    fault and after its load, so that none of its alerts fires for another reason. `finds`: by
    alert, what a command of its runbook prints while the fault is there. `never`: alerts that
    must not fire, although they would have had the time.
    """

    says: str
    raises: set[str]
    do: Callable[[Site], object]
    undo: Callable[[Site], object] = fix
    load: tuple[str, ...] = ()
    calm: Callable[[Site], object] = lambda _: None
    cluster: str = "DefaultCluster"
    finds: Mapping[str, str] = field(default_factory=dict)
    never: frozenset[str] = frozenset()
