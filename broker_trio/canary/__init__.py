"""The canary: sends and consumes a message each second on every path that clients use.

    nameservers ─▶ paths.py: which paths exist ─▶ one task for each ─▶ stats.py ─▶ /metrics
                                                  probes.py, proxy_probe.py

A *path* is one way into the cluster: the nameservers, a master's own address, a pair's floating or
balancer address, or one proxy to one broker. A *probe* is one test of a path. The canary is an
ordinary client with an account, so it sees faults that no server knows of.
"""
