"""The nameserver: brokers register their topics here, and clients ask it for routes.

app.py puts the server together. routes/ holds the route table and the requests about it, pairs/
the epoch records, which say which replica is a pair's master. The modules beside them serve
administrators and metrics.
"""
