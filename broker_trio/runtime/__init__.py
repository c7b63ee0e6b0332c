"""Everything that a server needs of the operating system, behind five interfaces.

seams.py defines Clock, Disk, Network and Entropy, and tls/ defines Tls. The other modules implement
them for a real process, and sim/ for simulated ones. supervise.py starts and stops a server.
"""
