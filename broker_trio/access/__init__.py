"""Accounts and rights in a broker or nameserver; `control.py` puts the parts together.

gate.py lets requests in, by the decisions of judge.py, and reports them to audit.py.
table.py holds the accounts, table_file.py saves them, and spreading.py merges them with the tables
of other servers. user_requests.py changes them, and queries.py handles queries about access.

A *would-be denial* is a request that fails a check: the mode `enforcing` refuses it, and
`permissive` only notes it. wire/access/rows.py defines the table's rows and buckets.
"""
