"""Accounts, their secrets and their rights, and the settings of the section [auth]."""
