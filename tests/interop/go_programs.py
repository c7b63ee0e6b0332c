"""Compiles the programs under go/, one in each directory, which use Apache's published
Go client.
"""

from pathlib import Path

from tests.interop import cache


def go_program(name: str) -> Path:
    """The executable of go/NAME, built once for each state of its sources."""
    cache.require("go")
    module = cache.HERE / "go"
    inputs = [module / "go.mod", *sorted((module / name).glob("*.go"))]

    def build(directory: Path) -> None:
        cache.run(["go", "build", "-o", str(directory), f"./{name}"], module)

    return cache.built(f"go-{name}", inputs, build) / name
