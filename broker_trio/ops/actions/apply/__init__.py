"""Brings topics and consumer groups to their declared entries, for `topic apply`, `group apply`.

    read every broker once ─▶ a `Change` for each entry that differs ─▶ count the loss of each
                           ─▶ refuse them all, or make them one by one

Each entry declares one topic or group (model/settings/declared_entries.py). The caller may expect a
broker that it knows from elsewhere, as a playbook does from its inventory. A dry run plans for that
broker even if it does not run yet, and any other run is incomplete without it.
"""
