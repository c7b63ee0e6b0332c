"""Accounts and TLS of an inventory.

`modes` has what the inventory wants, `files` the secrets and certificates of a host, `changes` the
safety checks of a running cluster, and `rotation` what rotate.yml checks and waits for.
"""
