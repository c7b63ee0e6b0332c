"""The one HTTP/1.1 server, for the console and for the metrics and probes of servers and workers.

connection.py serves the requests of one connection with h11, on any event loop. listener.py accepts
connections on Trio, and puts TLS on them.
"""
