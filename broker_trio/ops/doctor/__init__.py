"""Finds the problems of a running cluster, and the next command for each.

`cluster_facts.py` asks every server, `judge.py`, `pairs.py` and `security.py` judge the responses,
`groups.py` diagnoses consumer groups, and `checkup.py` runs them all.
"""
