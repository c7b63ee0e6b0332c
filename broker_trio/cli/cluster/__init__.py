"""`broker-trio cluster`: `command.py` has the group; larger subcommands have their own files."""
