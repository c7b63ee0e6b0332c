"""Handles HOST_FACTS (26100) with the facts that brokers and nameservers measure alike.

`doctor` sends this request to check each host's clock, open files and disk space.
"""

from typing import Any

import msgspec

from broker_trio import __version__
from broker_trio.remoting.dispatch import Request, Response
from broker_trio.runtime.config_file import FileFollower
from broker_trio.runtime.host import open_files
from broker_trio.runtime.seams import Clock, Disk
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.bodies.facts import HostFacts


def facts_response(
    request: Request, own: HostFacts, clock: Clock, disk: Disk, follower: FileFollower[Any] | None
) -> Response:
    """Add version, time, open files, disk space and the state of its file to a server's facts."""
    usage = disk.usage()
    files = open_files()
    facts = msgspec.structs.replace(
        own,
        version=__version__,
        wall_ms=clock.wall_ms(),
        open_files=files.used,
        open_files_max=files.limit,
        disk_total=usage.total,
        disk_free=usage.free,
    )
    if follower is not None and follower.file is not None:
        report = follower.report()
        facts = msgspec.structs.replace(
            facts, pending_restart=list(report.pending_restart), waiting=report.waiting
        )
    return Response(body=encode_body(facts, request.command.serialize))
