"""Talks to the processes around this one: notify.py to systemd, children.py to those it starts."""
