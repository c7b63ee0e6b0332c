"""Generates docs/reference/permissions.md from the rights and effects that routes declare."""

from collections import defaultdict
from typing import Final

from broker_trio.remoting.dispatch import AUDITED
from tests.docs.compatibility import all_routes
from tests.docs.markdown import GENERATED

HEAD: Final = f"""# Permissions by request

{GENERATED}

What an [account](../operating/accounts.md) needs for each request, and which requests get
a line in the [audit log](../operating/accounts.md#audit-log).
"The cluster" is `Cluster:` plus the server's `cluster_name`. A slave serves a request itself
unless the table says that it refuses it, or [forwards](../operating/failover.md#forwarding) it.

| permission | audited | at a slave | requests |
|---|---|---|---|"""
AT_A_SLAVE: Final = {
    "changes": "refused",
    "sends": "forwarded or refused",
    "repairs": "forwarded or refused",
    "coordinates": "forwarded",
    "commits": "served, offset forwarded",
    "pulls": "served, offset forwarded",
}


def page() -> str:
    rows = defaultdict(dict)
    for route in sorted(all_routes(), key=lambda one: one.code):
        audited = "yes" if route.effect in AUDITED else ""
        key = route.rights.text, audited, AT_A_SLAVE.get(route.effect, "")
        rows[key][route.code] = f"{route.code.name} ({route.code.value})"
    lines = [f"| {' | '.join(key)} | {', '.join(rows[key].values())} |" for key in sorted(rows)]
    return "\n".join([HEAD, *lines, ""])
