"""Runs a local pair and a set of three under changing load, with backups, retention and failovers.

It exits with 0 if nothing acknowledged was lost and the servers have stopped growing, with 1 on a
finding, and with 5 if it cannot tell, as after less than 20 minutes. A broker warms up for half an
hour, so a shortened run may report that as growth. Ctrl-C ends the run early, with a verdict.
"""

import argparse
import shutil
import sys
import tempfile
from pathlib import Path

import trio

from broker_trio.model.parse.times import read_duration
from tests.bench.soak.report import list_lines, save
from tests.bench.soak.run import soak
from tests.bench.soak.verdict import judge_run

EXIT_CODES = {"pass": 0, "fail": 1, "inconclusive": 5}


def read_arguments():
    parser = argparse.ArgumentParser(prog="python -m tests.bench.soak", description=__doc__)
    parser.add_argument("--duration", default="2h", help="such as 30m (default: %(default)s)")
    parser.add_argument(
        "--rate",
        type=int,
        default=100,
        help="mean messages a second to each set (default: %(default)s)",
    )
    parser.add_argument(
        "--out", type=Path, help="an empty directory for the results (default: a temporary one)"
    )
    asked = parser.parse_args()
    try:
        asked.seconds = read_duration(asked.duration)
    except ValueError as error:
        parser.error(f"--duration: {error}")
    if asked.rate < 1:
        parser.error(f"--rate is {asked.rate}, and must be at least 1")
    if asked.out and asked.out.exists() and (asked.out.is_file() or any(asked.out.iterdir())):
        parser.error(f"--out {asked.out} is not an empty directory: name a new one")
    return asked


def main():
    asked = read_arguments()
    out = (asked.out or Path(tempfile.mkdtemp(prefix="broker-trio-soak-"))).absolute()
    cluster = out / "cluster"
    record = trio.run(soak, cluster, asked.seconds, asked.rate)
    verdict = judge_run(record)
    save(out, record, verdict, asked.rate)
    if verdict.result == "pass":  # Otherwise its logs, stores and ledgers are the evidence.
        shutil.rmtree(cluster)
    sys.stdout.write("\n".join([*list_lines(record, verdict), f"The results are in {out}\n"]))
    return EXIT_CODES[verdict.result]


if __name__ == "__main__":
    sys.exit(main())
