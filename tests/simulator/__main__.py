"""Runs the simulator's command: `python -m tests.simulator`, in the root of a checkout."""

from tests.simulator.command import sim

if __name__ == "__main__":
    sim()
