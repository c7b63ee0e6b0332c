"""Everything that a server needs of the operating system, behind five interfaces.

seams.py defines Clock, Disk, Network and Entropy; the other modules implement them for a running
process and sim/ for simulated ones. supervise.py starts and stops a server. tls/ has the fifth.
"""
