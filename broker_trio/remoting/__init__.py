"""Serves and opens connections that speak remoting, RocketMQ's request protocol over TCP.

`RemotingServer` accepts them, `Connection` reads requests and sends responses, and
`Dispatcher` finds the handler of each request. `RemotingClient` opens connections and sends
requests; bridge.py lets it use a server's `Network`. wire/ has the format of the frames. http/
serves HTTP.

The bursts of a round are stored together as its *batch*.
"""
