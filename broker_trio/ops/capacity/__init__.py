"""Measures the rate that each pair carries within a latency limit, and finds what limits it.

An operator runs this as `broker-trio bench capacity`, against a running cluster. The modules work
together like this:

safety ─▶ run ─┬─▶ steps: the next rate ─▶ load, and readings of both replicas ─┐
               └────────────────────────────◀───────────────────────────────────┘
                   └─▶ verdict ─▶ report, plot

A *load step* holds one rate for a few seconds. It passes if the p99 of a send is within the limit,
no send fails, and nothing falls behind. The rate to *plan with* is 70 % of the highest that passed.

Each gRPC proxy then gets the same search with `proxy_load`, and `proxy_report` sizes its workers.

A disk's *room* is the space left until it nears the level at which unread messages are deleted.
"""
