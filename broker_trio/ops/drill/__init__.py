"""Drills that prove how soon a cluster recovers, and that no acknowledged message is lost.

A *drill* is a fault that an operator injects on purpose into a running master/slave pair or its
nameservers or proxies. `broker-trio drill run` does that on a local cluster, and the playbooks in
playbooks/drills do it on real hosts.

`catalogue.py` lists them and `safety_checks.py` may refuse one. `run/` carries them out and
leaves the records of `records.py` in a directory. `timeline.py` and `verdict.py` judge a directory,
`story.py` puts the outcome into words, and `report.py` and `page.py` write it up.

The *conductor* takes the steps: it injects a fault, and later *heals* (reverts) it. Meanwhile the
*observer* sends the numbered messages of the *ledger*, and records the servers' states as
*samples*. The two communicate through *marks*, which are named, timestamped events in a shared
file.
"""
