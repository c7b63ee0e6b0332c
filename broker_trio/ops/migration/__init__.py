"""Helps to replace Apache's broker by ours.

`contents.py` reads what clients can see at a broker, `comparison.py` compares two brokers by that,
and `broker_conf.py` turns Apache's configuration file into ours.
"""
