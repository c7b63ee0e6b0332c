"""`broker-trio cluster`: `command.py` has the group; larger subcommands have their own files.

broker/tables/live_values.py defines the live settings.
"""
