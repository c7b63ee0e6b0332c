"""Runs the dashboards with Grafana's libraries, for tests and pictures: see grafana/README.md."""
