"""The web console: `broker-trio console`, a process of its own; see docs/console.md.

    browser ─▶ server.py ─▶ front.py ─▶ site.py ─▶ visit.py ─▶ pages/ ─▶ ops/ ─▶ cluster
               HTTP, TLS    Host, size,  routes     session,    templates/
                            headers                 connection

It has no account of its own: every request to the cluster is signed with the visitor's account.
"""
