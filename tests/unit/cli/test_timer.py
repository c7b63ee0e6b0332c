"""`produce --delay` and `--at` make timers, which `timer` shows and cancels."""

import json
from datetime import UTC, datetime, timedelta

from tests.unit.cli.live import live


def test_timers_are_counted_listed_and_cancelled() -> None:
    """A broker that is to be removed counts them among what it holds."""
    at = (datetime.now(UTC) + timedelta(days=9)).replace(microsecond=0)
    with live() as cli:
        assert cli.run("timer", "status").stdout == "no timers\n"
        cli.run("produce", "t", "--at", at.isoformat(), "--key", "[red]k", stdin="far\n")
        near = json.loads(cli.run("produce", "t", "--delay", "90m", "--json", stdin="a\n").stdout)
        assert cli.run("timer", "status").stdout.split()[-3:] == ["t", "broker-a", "2"]
        assert cli.json("cluster", "holdings", "broker-a", code=None)["delayed"] == 2
        first, second = cli.json("timer", "list")["timers"]
        assert first["recall_handle"] == near["recall_handle"]
        assert second["due_ms"] == at.timestamp() * 1_000
        shown = cli.run("timer", "list", "t", "--key", "[red]k").stdout
        assert ("[red]k" in shown, shown.endswith("1 of 2 pending timers\n")) == (True, True)

        result = cli.run("timer", "cancel", "t", "[red]k", near["message_id"], code=1)
        assert result.stdout.startswith(f"cancelled {near['message_id']} at broker-a")
        assert "no pending timer [red]k" in result.stderr
        assert cli.json("timer", "list", "t")["timers"] == [second]

        assert "has passed" in cli.run("produce", "t", "--at", "10m", code=2).stderr
        refused = cli.run("produce", "t", "--delay", "41d", stdin="a\n", code=1)
        assert "timers.delay_s_max" in refused.stderr
