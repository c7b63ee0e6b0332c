"""Provides another Python for the hosts."""

import subprocess

from broker_trio.ops.lab.base_cache import cache_directory, locked
from broker_trio.ops.lab.plan import Mount


def python(version: str) -> Mount:
    """A Python of conda-forge, as /opt/pythonVERSION in the hosts."""
    prefix = cache_directory().with_name("pythons") / version
    prefix.parent.mkdir(exist_ok=True)
    with locked(prefix.parent / "lock"):
        if not (prefix / "bin/python").exists():
            words = ["micromamba", "create", "-qy", "-p", prefix, "-c", "conda-forge"]
            subprocess.run([*words, f"python={version}"], check=True, timeout=900)
    return Mount(str(prefix), f"/opt/python{version}")
