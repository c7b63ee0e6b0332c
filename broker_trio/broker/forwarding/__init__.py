"""Queues the requests that a replica may not handle now, then handles or forwards them.

After a change of master, clients with an old route still send to the former one. It relays their
requests, so that they do not fail (rule T10 in docs/internals/failover-rules.md).

parts.py        creates all of the following for one replica
router.py       decides by the role whether a request is handled, refused or forwarded
forwarder.py    queues sends, then stores, forwards or refuses them
consumers.py    forwards the offset commits and queue locks of consumers, in every pair
held.py         is the queue of both, with its limits
link.py         carries rounds of requests to the master
receiver.py     receives them there
distant.py      is the session of a client whose request was forwarded
replay.py       calls the ordinary handlers for requests that were queued or forwarded
draining.py     delays a clean stop while clients still use this replica as their master

A *forwarding round* is a batch of clients' requests that travels to the master as one request.
broker/pair/ says when a slave is attached, and when a replica leads.
"""
