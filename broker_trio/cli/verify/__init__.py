"""`broker-trio verify`: its options, and what it prints."""
