"""`broker-trio cluster`: `command.py` has the group; larger subcommands have their own files.

client/admin/loss/settings.py defines the live settings.
"""
