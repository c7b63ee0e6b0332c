"""Decides which connections speak TLS.

network.py does so for a broker or nameserver, and opening.py for the connections that its
`RemotingServer` accepts. connect.py gives TLS to a user's program, on Trio or asyncio.
"""
