"""Simulated clusters under faults, each an async function of a World; see catalogue.py.

A *stall* is a cut that ends by itself. A message is *owed* to a group while it must still arrive
there.
"""
