"""`broker-trio broker` and `broker-trio nameserver`: run one server in the foreground."""
