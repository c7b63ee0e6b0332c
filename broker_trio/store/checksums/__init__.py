"""Checksums cover every byte of the commit log, in files beside it.

pages.py   computes, encodes and compares them; files.py: keeps them on disk
chunks.py  reads a part of the log together with its checksums
"""
