"""`broker-trio consume`: `command.py` prints what `queues.py` or `lite_topics.py` reads."""
