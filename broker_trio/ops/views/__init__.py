"""Reads a cluster and returns JSON trees, which the command line and the console both show."""
