"""Gives a broker the disk and the distant slave of a cloud, by tests/peers/cloud.c."""

import subprocess
from pathlib import Path

FSYNC_US = 1_000
ROUND_TRIP_US = 2_000
SOURCE = Path(__file__).parents[3] / "peers" / "cloud.c"


def build_delays(directory: Path, master_port: int) -> dict[str, str]:
    """Compile the library, and return the variables with which a replica loads it."""
    library = directory / "cloud.so"
    if not library.exists():
        command = ["cc", "-O2", "-shared", "-fPIC", "-o", library, SOURCE, "-ldl", "-lpthread"]
        subprocess.run(command, check=True, timeout=120)
    return {
        "LD_PRELOAD": str(library),
        "CLOUD_FSYNC_US": str(FSYNC_US),
        "CLOUD_RTT_US": str(ROUND_TRIP_US),
        "CLOUD_PORTS": f" {master_port + 1} ",
    }
