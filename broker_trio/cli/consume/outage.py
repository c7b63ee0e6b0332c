"""Decides how long `consume --follow` waits for a broker that cannot be read."""

from typing import Final

import click
import trio

from broker_trio.client.errors import DEPOSED, BrokerRefused
from broker_trio.model.errors import ClientError
from broker_trio.ops.text import escape_controls

IDLE_S: Final = 1.0
OUTAGE_S_MAX: Final = 60.0  # how long `--follow` retries an unreachable broker


class ReadOutage:
    """Limits how long `--follow` retries something that cannot be read, and warns of it once."""

    def __init__(self, subject: str) -> None:
        self._subject = subject
        self._give_up_at: float | None = None

    @property
    def has_begun(self) -> bool:
        return self._give_up_at is not None

    def end(self) -> None:
        self._give_up_at = None

    async def wait_or_raise(self, error: ClientError) -> None:
        """Wait for the next attempt. Raises `error` once the outage has lasted `OUTAGE_S_MAX`."""
        if self._give_up_at is None:
            self._give_up_at = trio.current_time() + OUTAGE_S_MAX
            text = f"cannot read {self._subject}, retrying for {OUTAGE_S_MAX:g} s: {error}"
            click.echo(f"warning: {escape_controls(text)}", err=True)
        elif trio.current_time() >= self._give_up_at:
            raise error
        await trio.sleep(IDLE_S)


def is_lasting_refusal(error: ClientError) -> bool:
    """Return whether asking the same broker again cannot help, as when a right is missing."""
    return isinstance(error, BrokerRefused) and error.code not in DEPOSED
