"""Reads and writes frames that repeat an earlier one except for a few values.

responses.py  fills values into the template of a response
pattern.py    describes a template
values.py     reads and writes the values in it
"""
