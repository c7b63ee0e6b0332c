"""Proves a backup by restoring it beside the running cluster.

This is `broker-trio backup drill`, which an operator or a schedule runs. It goes as follows:

    backup ─▶ a store in a work directory ─▶ a broker of its own ─▶ pulls ─▶ compared with the log

That broker knows no nameserver and no other replica, and its store is deleted afterwards.
"""
