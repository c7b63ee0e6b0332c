"""Tracks each pair's master for failover: its epoch record, lease requests and reachability."""
