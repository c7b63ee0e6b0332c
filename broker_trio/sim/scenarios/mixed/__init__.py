"""Mixes consumers, messages, an operator's changes and faults, and accounts for every message.

This is the scenario `mixed` of `broker-trio sim`. A run passes through these modules:

seed ─▶ draw ─▶ steps ─▶ run ─▶ members, producer, operator, faults ─▶ model ─▶ checks
                  ▲                                                              │ fails
                  └───────────────────────── shrink ◀────────────────────────────┘

A *plan* is the list of steps drawn from a seed. The *model* tracks, independently of the brokers,
which messages each group must still get: the group is *owed* them. A plan that fails is *shrunk* to
a few steps that fail in the same way.
"""
