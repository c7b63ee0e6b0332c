"""Runs a test's script on three simulated replicas."""

from broker_trio.sim.simulate import simulate
from tests.simulator.cluster.cluster import sound
from tests.simulator.cluster.pair import TWO_DISKS
from tests.simulator.scenarios.catalogue import silence
from tests.simulator.scenarios.failover.run import Play, perform


def play(script):
    with silence():
        simulate(0, lambda world: perform(world, sound, [Play(script, (TWO_DISKS,))], replicas=3))
