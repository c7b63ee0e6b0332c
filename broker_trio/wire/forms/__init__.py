"""Reads and writes frames that repeat an earlier one except for a few values.

requests.py   learns the form of a request, and reads further ones by it
answers.py    fills values into the form of an answer
pattern.py    describes a form for the C functions
"""
