"""The commands that run one server in the foreground, such as `broker-trio broker`."""
