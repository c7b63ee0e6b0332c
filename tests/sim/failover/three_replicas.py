"""Runs a test's script on three simulated replicas."""

from broker_trio.sim.cluster.cluster import sound
from broker_trio.sim.scenarios.catalogue import silence
from broker_trio.sim.scenarios.failover.run import Play, perform
from broker_trio.sim.simulate import simulate


def play(script):
    with silence():
        simulate(0, lambda world: perform(world, sound, [Play(script, "D")], replicas=3))
