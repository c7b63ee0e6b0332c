"""Signatures, the rights that requests need, and the requests about accounts."""
