"""How a client gets into a secured cluster.

`credentials.py` signs its requests, `transport.py` adds TLS to its connections, and `profiles.py`
reads both settings from the user's file. `refusals.py` explains why a cluster said no.
"""
