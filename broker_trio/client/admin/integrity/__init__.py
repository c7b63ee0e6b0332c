"""Asks brokers about damage in their stores, has them verified, and judges their reports."""
