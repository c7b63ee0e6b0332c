"""Runs work on a cluster for commands and drills, and says what went wrong.

`run.py` opens the connections, and `application_client.py` a client that sends and consumes.
`advice.py` turns errors of the client into a `Failure` with the next command.
`default_nameservers.py` finds the cluster that this host belongs to, and `identity.py` the account
and the TLS settings for it.
"""
