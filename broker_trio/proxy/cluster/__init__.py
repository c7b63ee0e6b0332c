"""What a proxy knows of the cluster, and what it tells the masters of its clients."""
