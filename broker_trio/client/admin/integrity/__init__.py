"""Asks brokers about damage in their stores, has them verified, and judges their reports.

A *pass* is one run in which a broker reads its store, verifies it and repairs what it can.
"""
