"""Simulates whole clusters in virtual time, breaks them on purpose, and checks their promises.

simulate.py runs a scenario in a `World` of machines (world.py) with simulated disks, networks and
clocks. cluster/ starts the real servers there, with clients; scenarios/ breaks them; checkers/
judge what the clients saw. Equal seeds give equal runs.
"""
