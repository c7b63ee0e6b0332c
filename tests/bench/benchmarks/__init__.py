"""The benchmarks. Each function that `catalogue.py` lists measures one published table."""
