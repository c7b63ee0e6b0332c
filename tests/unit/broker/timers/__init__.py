"""Tests of timer messages in one broker."""
