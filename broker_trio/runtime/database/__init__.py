"""The Database seam, an SQLite file of a Disk: its interface (seam.py) and its real version."""
