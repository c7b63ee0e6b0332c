"""Copies the files that a restore brings back to a new disk."""

import random

from broker_trio.sim.disk import SimDisk


def restore(original, seed=2, kept=()):
    disk = SimDisk(random.Random(seed))
    disk.crash(power=True)
    disk.put_in(original.copy_files(("commitlog/*", "config/*", *kept)))
    disk.restart()
    return disk
