"""The route table: registered brokers, their topics, and the requests about them.

A long change of the table is cut into slices by `yield`s, at which other tasks may run.
"""
