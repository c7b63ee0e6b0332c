"""Compiles the programs under go/, one in each folder, which use Apache's published Go client."""

import shutil
from pathlib import Path

from tests.interop import cache


def go_program(name: str, checkout: Path | None = None) -> Path:
    """The executable of go/NAME, built once for each state of its sources.

    A `checkout` of the client replaces the published one, and sets the build tag of that name.
    """
    cache.require("go")
    module = cache.HERE / "go"
    inputs = [module / "go.mod", *sorted((module / name).glob("*.go"))]
    inputs += sorted(checkout.rglob("*.go")) if checkout else []

    def build(folder: Path) -> None:
        options = []
        if checkout:
            for file in ("go.mod", "go.sum"):
                shutil.copy(module / file, folder)
            replaced = f"-replace=github.com/apache/rocketmq-client-go/v2={checkout.resolve()}"
            cache.run(["go", "mod", "edit", replaced], folder)
            options = ["-tags=checkout", "-mod=mod", f"-modfile={folder / 'go.mod'}"]
        cache.run(["go", "build", *options, "-o", str(folder), f"./{name}"], module)

    return cache.built(f"go-{name}", inputs, build) / name
