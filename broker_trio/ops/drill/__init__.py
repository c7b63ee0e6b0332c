"""Drills that prove how soon a cluster recovers, and that no acknowledged message is lost.

A drill injects its fault into a running pair or its nameservers or proxies. `broker-trio drill run`
does that on a local cluster, and the playbooks in playbooks/drills do it on real hosts.

`catalogue.py` lists the drills and `safety_checks.py` may refuse one. `run/` carries them out and
leaves the records of `records.py` in a directory. `timeline.py` and `verdict.py` judge a directory,
`story.py` puts the outcome into words, and `report.py` and `page.py` write it up.

The *conductor* takes the steps: it injects a fault, and later *heals* (reverts) it. Meanwhile the
*observer* sends the numbered messages of the ledger (ops/ledger), and reads them back at the end.
"The ledger" also names this test client. The observer records the state that each server reports at
each poll as a *sample*. Conductor and observer communicate through *drill marks*, which are named,
timestamped events in a shared file, such as `fault`, `healed` and `whole` (the pair is healthy).
"""
