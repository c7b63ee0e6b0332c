"""The commands that show a master/slave pair and change its master by hand.

command.py     declares the commands
carry_out.py   prints, confirms and runs a command's plan
status.py      `pair status`; work.py adds the progress of long-running work to it
adopt.py       `pair adopt`
pause.py       `pair pause` and `pair resume`

client/admin/pairs/__init__.py defines the terms of a pair's statuses, such as view and verdict.
"""
