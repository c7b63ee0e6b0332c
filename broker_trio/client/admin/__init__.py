"""The admin client, `mq.admin`: see `Admin` in admin.py for its parts.

Each part has a module: `Topics`, `Groups`, `Offsets` … A change is counted first (guard.py, loss/)
and refused if it would lose unread messages. asking.py asks many brokers at once; problems.py has
the errors.

A dead letter *waits* until an operator sends it back for consumption, or *dismisses* it: marks it
as needing no attention. It stays stored in both cases. A *reserved* broker takes only topics that
have a retention of their own.
"""
