"""Reads and writes frames that repeat an earlier one except for a few values.

answers.py    fills values into the form of an answer
pattern.py    describes a form
values.py     reads and writes the values in it
"""
