"""Makes `group why` report an operator's pause of a group, instead of the pause's symptoms.

`group why` lists the causes for which a consumer group gets no messages. While a group is paused,
brokers deliver nothing to it, so its members look stuck. judge.py therefore passes the causes that
it has found through `with_pause`. `facts.configs` has the group's settings by broker name.
"""

from typing import Final

from broker_trio.client.admin.problems import listed
from broker_trio.model.group import PAUSED_SINCE, is_paused
from broker_trio.ops.diagnosis.causes import GroupCause, command
from broker_trio.ops.diagnosis.facts import GroupFacts
from broker_trio.ops.text import age_text

EXPLAINED: Final = frozenset(
    {
        "nobody_online",
        "blocked_queue",
        "stuck_member",
        "unassigned_queue",
        "too_slow",
        "not_receiving",
    }
)
"""The kinds of causes that blame members for messages which wait."""


def with_pause(facts: GroupFacts, causes: list[GroupCause]) -> list[GroupCause]:
    """Add the pause to `causes`, and drop those that it explains. A pause is only a warning."""
    paused = {name: config for name, config in facts.configs.items() if is_paused(config)}
    if not paused:
        return causes
    evidence = [f"paused on {listed(paused)}"]
    since = next(iter(paused.values())).attributes[PAUSED_SINCE]
    if since.isdecimal():
        evidence[0] += f", {age_text(int(since), facts.now_ms)}"
    text = "the group is paused, so its messages wait"
    if others := facts.configs.keys() - paused.keys():
        text = "the group is paused on some brokers only"
        evidence.append(f"not paused on {listed(others)}: pause it again, or resume it")
    advice = command("group", "resume", facts.group)
    pause = GroupCause("paused", "warn", text, tuple(evidence), advice)
    return [pause, *(cause for cause in causes if cause.kind not in EXPLAINED)]
