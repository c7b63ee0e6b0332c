"""Encodes and decodes messages as the commit log stores them.

record.py   one record; burst_records.py: many in one pass; properties.py: their properties
batch.py    the body of a batch send; traces.py: the body of a trace message
"""
