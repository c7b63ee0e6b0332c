"""Handles HOST_FACTS (26100) with the facts that brokers and nameservers measure alike.

`doctor` sends this request to check each host's clock, open files and disk space.
"""

import msgspec

from broker_trio import __version__
from broker_trio.remoting.dispatch import Request, Response
from broker_trio.runtime.host import open_files
from broker_trio.runtime.seams import Clock, Disk
from broker_trio.wire.bodies.coding.codec import encode_body
from broker_trio.wire.bodies.facts import HostFacts


def facts_response(request: Request, own: HostFacts, clock: Clock, disk: Disk) -> Response:
    """Add version, time, open files and disk space to a server's `own` facts."""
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
    return Response(body=encode_body(facts, request.command.serialize))
