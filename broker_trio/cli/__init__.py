"""The command line: `main.py` imports the module of a command when it is typed.

A module or directory is one command; `common/` holds their options, output and exit codes.
The engines are libraries in `ops/` and `client/admin/`: commands read options, call them,
and print.
"""
