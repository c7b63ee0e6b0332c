"""Drills that prove how soon a cluster recovers, and that no acknowledged message is lost.

`catalogue.py` lists them and `safety_checks.py` may refuse one. `run/` carries them out and
leaves the records of `records.py` in a folder. `timeline.py` and `verdict.py` judge a folder,
`report.py` and `page.py` write it up.
"""
