"""Tests of the register of pending work in one broker."""
