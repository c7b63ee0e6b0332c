"""`broker-trio produce`, whose options are in command.py.

stdin_lines.py reads the lines, sending.py sends them, and tally.py accounts for each.
"""
