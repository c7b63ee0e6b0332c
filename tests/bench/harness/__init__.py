"""What all benchmarks share: servers, loads, the warm-up, turns and tables."""
