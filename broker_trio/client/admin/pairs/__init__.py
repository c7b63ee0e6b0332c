"""The admin client for pairs does the work of `pair status`, `promote` and similar commands.

A *view* is the statuses of a pair's replicas and of the nameservers; its `master` is the one with a
lease. A server is *silent* if it gave no status. The *verdict* is the judgement of a pair's
health from a view, and says what an operator should do.

pairs.py      `mq.admin.pairs`, which programs and the command line call
statuses.py   asks every replica and nameserver; view.py: holds their responses, and the checks
verdict.py    judges a view; plans.py: turns a view into the actions of a command
failover.py   whom a manual failover fences and promotes; stores.py: which replica lost its store
automatic.py  tells the verdict what a pair is about to do by itself
forced_loss.py  tells what `promote --accept-loss` would lose
report.py     reads `pair status --json` back into a view, for the playbooks

broker/pair/ defines a store id, a proposal and a promised epoch. In a master's status, `follower`
is the store id of the connected slave. An epoch record's `members` are the ids of the one or two
stores that are in sync, and its `min` is the copies that an acknowledged send needs.

`kept_of(status)` is what a replica has on disk.
"""
