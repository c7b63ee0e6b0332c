"""Lets an alert's text name a replica as the commands do, although its labels lack that name.

A summary writes `{{ $broker }}`, `{{ $server }}` or `{{ $slave }}`, and the notification shows, for
example, "broker-a/1 on mq-1". rule_files.py calls `with_names`, which puts the variable's
definition in front of the text. The definition looks the name up in `brokertrio_replica_info`, up
to a day after the broker's last scrape. Without such a sample, the broker is named by the labels.

That name is the broker name and the replica's id within its master/slave pair. The definitions are
Go templates, which Prometheus evaluates when the alert fires; Python's f-strings double their
braces.
"""

from typing import Final

HOST: Final = '(or .Labels.host (reReplaceAll ":[0-9]+$" "" .Labels.instance))'
"""The host of a series: its name in the inventory, or else the address that is scraped."""


def _define(variable: str, *, fallback: str, matcher: str, value: str) -> str:
    series = f"brokertrio_replica_info{{cluster=%[1]q,{matcher}=%[2]q}}"
    # The factor prefers a current series to that of an earlier broker at the same address.
    query = f"topk(1, 2 * {series} or last_over_time({series}[1d]))"
    return (
        f"{{{{ ${variable} := {fallback} }}}}"
        f'{{{{ range printf "{query}" $labels.cluster {value} | query }}}}'
        f'{{{{ ${variable} = printf "%s on %s" .Labels.name {HOST} }}}}{{{{ end }}}}'
    )


SLAVE: Final = '(printf "%s/%s" $labels.node_id $labels.replica)'
DEFINITIONS: Final = {
    # The broker that was scraped. The alert has the labels `instance` and `node_id`.
    "broker": _define(
        "broker",
        fallback='printf "%s at %s" $labels.node_id $labels.instance',
        matcher="instance",
        value="$labels.instance",
    ),
    # Any server that was scraped. Only a broker is found, and the others keep their `instance`.
    "server": _define(
        "server", fallback="$labels.instance", matcher="instance", value="$labels.instance"
    ),
    # The slave that a master reports on, in the labels `node_id` and `replica`.
    "slave": _define("slave", fallback=SLAVE, matcher="name", value=SLAVE),
}
EXAMPLES: Final = {
    "broker": "broker-a/1 on mq-1",
    "server": "broker-a/1 on mq-1",
    "slave": "broker-a/2 on mq-2",
}


def with_names(text: str) -> str:
    """Return the template of an annotation, with the variables that it uses defined."""
    used = [found for name, found in DEFINITIONS.items() if f"{{{{ ${name} }}}}" in text]
    return "".join(used) + text
