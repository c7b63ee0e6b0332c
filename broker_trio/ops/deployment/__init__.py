"""Plans what takes a cluster from its present state to the inventory's. Does no I/O.

    the hosts' files and processes ─▶ DeployedServer ─┐
    the inventory ──────────────────▶ Server ─────────┼─▶ make_plan ─▶ DeploymentPlan
    `broker-trio status` ───────────▶ ClusterStatus ──┘

The playbooks read the hosts, show the plan, and carry it out in this order:

1. Replicas and proxies that leave are stopped. A master switches over first.
2. All servers get their files, and new ones start, with the list of nameservers that is in force.
3. That list changes, by one nameserver in each *step* (nameserver_steps.py).
4. Servers restart one at a time, if they need something that only a start applies (restarts.py).

A server *leaves* if the inventory no longer has it. One that its host keeps, with its data, at
another address is said to move.
"""
