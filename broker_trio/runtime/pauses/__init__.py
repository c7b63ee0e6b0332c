"""Measures the steps of the event loop, and keeps those of the garbage collector short."""
