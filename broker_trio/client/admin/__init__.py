"""The admin client, `mq.admin`: see `Admin` in admin.py for its parts.

Each part has a module: `Topics`, `Groups`, `Offsets` … A change is counted first (guard.py, loss/)
and refused if it would lose unread messages. asking.py asks many brokers at once, partial.py
keeps a partial answer from looking whole, and problems.py has the errors.

A resolved dead letter stays stored, whether it was sent back or dismissed. A broker is *drained*
once an operator has made it read-only in the routes, so that producers leave it.
"""
