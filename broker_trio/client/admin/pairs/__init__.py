"""The admin client for pairs does the work of `pair status`, `promote` and similar commands.

A *pair* is a master and its slave. A *view* is the statuses of both and of the nameservers.

pairs.py      `mq.admin.pairs`, which programs and the command line call
statuses.py   asks every replica and nameserver; view.py: holds their responses, and the checks
verdict.py    judges a view; plans.py: turns a view into the actions of a command
failover.py   whom a manual failover fences and promotes; stores.py: which replica lost its store
report.py     reads `pair status --json` back into a view, for the playbooks
"""
