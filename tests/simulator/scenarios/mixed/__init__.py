"""Mixes consumers, messages, an operator's changes and faults, and accounts for every message.

This is the scenario `mixed` of the simulator. A run passes through these modules:

seed ─▶ draw ─▶ steps ─▶ run ─▶ members, producer, operator, faults ─▶ model ─▶ checks
                  ▲                                                              │ fails
                  └───────────────────────── shrink ◀────────────────────────────┘

A *mixed run* simulates a random sequence of client work, faults and operator's commands. The *run's
plan* is drawn from a seed: the brokers' mode (single or a pair, and how durable) and a list of
*plan steps*, such as sends, consumers that join or crash, commands and faults. A step's `verb` says
what it does. A plan that fails is *shrunk* to a few steps that fail in the same way.

The *model* tracks, independently of the brokers, which messages each group is owed, and each is a
*debt*. The cluster is *calm* while no fault is active and all brokers are healthy. A *disturbance*
is a fault, a member that crashes or takes queues over, or a change of offsets, after which messages
may come again.

broker/lite/ defines shared, exclusive and wildcard lite groups, and broker/balance/ a dead letter
that is returned or dismissed.

The scenario has one topic and no Java client, worker, SQL filter or message above 8 KiB. It checks
the order of messages only in lite topics, and not the verdict of `group why`. It promotes no slave
of a pair without automatic failover while the master is down. Retention is brought about by old
file times, and a restore by copying files, without the playbook.
"""
