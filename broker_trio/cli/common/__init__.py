"""Options, output and exit codes that all commands share.

`cluster_options.py` adds -n, --timeout and --json, `watch.py` adds --watch, `confirmation.py`
asks before a change that loses messages, `output.py` prints results, `exits.py` maps errors to
exit codes.
"""
