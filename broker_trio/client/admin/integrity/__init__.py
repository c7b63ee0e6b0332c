"""Asks brokers about damage in their stores, has them verified, and judges their reports.

store/ defines a pass of the scrubber.
"""
