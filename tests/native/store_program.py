"""Holds a program that writes a store, with or without the C module."""

WRITTEN = """
import hashlib, sys
from broker_trio import native
from broker_trio.sim.file import SimFile
from tests.simulator.scenarios.catalogue import run
from broker_trio.sim.stream import SimStream

digest = hashlib.sha256()

def watch(owner, name):
    method = getattr(owner, name)
    def watched(self, *arguments):
        digest.update(arguments[-1])
        return method(self, *arguments)
    setattr(owner, name, watched)

watch(SimFile, "write_at")
watch(SimStream, "send_all")
print(bool(native.REFERENCES), run(sys.argv[1], 3).trace, digest.hexdigest())
"""
