"""Collects the bodies that `consume` would print."""

from broker_trio.cli.consume.printing import Printing


class CollectedBodies(Printing):
    def __init__(self):
        super().__init__(as_json=False, left=None)
        self.bodies = []

    def take(self, message):
        self.bodies.append(message.body.decode())
