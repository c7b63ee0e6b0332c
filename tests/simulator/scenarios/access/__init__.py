"""Scenarios of accounts, of rotations, and of the way from an open cluster to a secured one."""
