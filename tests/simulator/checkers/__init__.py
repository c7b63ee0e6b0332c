"""Checks the history of a simulated run against the rules of docs/internals/promises-proved.md."""
