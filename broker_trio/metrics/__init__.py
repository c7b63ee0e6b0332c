"""Serves a server's metrics over HTTP.

The tables families_….py list every metric, catalogue.py joins them. At each scrape collector.py
asks the server for its samples, exposition.py writes the page and http.py sends it.

A *family* is one metric name with all its series.
"""
