"""Runs pairs under `takeover = "auto"`, by the rules of docs/internals/failover-rules.md."""
