"""Administers accounts and their rights.

`accounts.py` sends the requests, `documents.py` reads, writes and compares accounts as an inventory
lists them, and `plain_acl.py` translates the accounts of RocketMQ 4.

An account has a secret and *policy entries*, each of which allows or denies actions on a resource,
such as `Pub` on `Topic:orders`.
"""
