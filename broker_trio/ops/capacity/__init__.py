"""Measures the rate that each pair carries within a latency limit, and finds what limits it.

safety ─▶ run ─┬─▶ steps: the next rate ─▶ load, and readings of both replicas ─┐
               └────────────────────────────◀───────────────────────────────────┘
                   └─▶ verdict ─▶ report, plot

Each gRPC proxy then gets the same search with `proxy_load`, and `proxy_report` sizes its workers.
"""
