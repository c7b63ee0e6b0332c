"""Encodes a response that carries an entire table, such as all topics, groups or offsets.

A small table is encoded at once. A large one is encoded by a task in slices.
"""

import msgspec

from broker_trio.remoting.dispatch import Later, Request, Response
from broker_trio.runtime.slices import in_slices
from broker_trio.wire.bodies.coding.in_parts import encode_in_parts
from broker_trio.wire.frames.command import Ext


def whole(
    table: msgspec.Struct, request: Request, ext: Ext | None = None, *, bare_keys: bool = False
) -> Response | Later:
    """Respond with `table`, which must be a copy that does not change while it is encoded."""
    work = encode_in_parts(table, request.command.serialize, bare_keys=bare_keys)
    try:
        next(work)
    except StopIteration as end:
        return Response(ext=ext, body=end.value)

    async def later() -> Response:
        return Response(ext=ext, body=await in_slices(work))

    return later
