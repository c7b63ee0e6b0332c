"""Codes for the reasons why the module rmq_state finds a server not ready, or not safe to stop.

The module returns them in `causes`, so that callers need not compare texts for people.
"""

NOT_INSTALLED = "not_installed"  # the host has no broker-trio
NO_RESPONSE = "no_response"  # of its HTTP port, to its own host
NOT_READY = "not_ready"  # by its page /readyz, as during a recovery
ROUTES = "routes"  # a nameserver lacks some, or does not show the broker
NAMESERVER = "nameserver"  # one that was asked did not respond
REFUSES_SENDS = "refuses_sends"  # the broker is registered, but reports that it takes no sends
PAIR = "pair"  # the broker has no master with a slave in sync, or its status cannot be read
