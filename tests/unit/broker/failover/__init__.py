"""Tests the decisions of automatic failover."""
