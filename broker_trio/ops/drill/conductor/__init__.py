"""Takes the steps of a drill, the same on a local cluster and on hosts.

The conductor has two ways to inject faults, and reads the cluster's state from the marks:

                 ┌─ faults ─▶ local_cluster.py      signals to the processes of `up`
    sequence.py ─┤        or  playbook.py    requests to the playbook, which has root on the hosts
                 └─ marks.py ◀─▶ watchers.py, beside the ledger

The conductor learns about the cluster only from the marks. That lets it work beside the ledger of
another release, so a playbook brings its own conductor along, packed by archive.py.
"""
