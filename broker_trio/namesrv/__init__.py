"""The nameserver: brokers register their topics here, and clients ask it for routes.

app.py puts the server together. routes/ holds the route table and the requests about it, pairs/
the records of which replica is a pair's master; the modules beside them serve administrators and
metrics.
"""
