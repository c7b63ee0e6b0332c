"""Sets up the server's end of an HTTP/2 connection in nghttp2, through the binding `ngh2`."""

from typing import Final

import ngh2

from broker_trio.model.errors import RemoteProtocolError, TooLarge

HEADER_BYTES_MAX: Final = 16 << 10
STREAM_WINDOW: Final = 65_535  # HTTP/2's default
CONNECTION_WINDOW: Final = (1 << 31) - 1  # The largest, because the streams' windows bound memory.
NO_RATE_LIMIT: Final = (1 << 62, 0)

CONFIG: Final = ngh2.Configuration(
    auto_window_update=False,
    max_inbound_header_list_size=HEADER_BYTES_MAX,
    max_continuations=64,
    # The proxy reads a flood slowly. nghttp2 would close the connection, which a balancer may
    # share among clients, and would decide that by the real clock even in a simulation.
    max_outbound_ack=1 << 14,
    stream_reset_rate_limit=NO_RATE_LIMIT,
    glitch_rate_limit=NO_RATE_LIMIT,
)


def start_http2(streams_max: int) -> ngh2.Connection:
    """Return a new connection, with its first frames queued."""
    session = ngh2.Connection(ngh2.Role.SERVER, CONFIG)
    session.initiate_connection(
        {
            ngh2.Setting.MAX_CONCURRENT_STREAMS: streams_max,
            ngh2.Setting.MAX_HEADER_LIST_SIZE: HEADER_BYTES_MAX,
        }
    )
    session.set_local_window_size(CONNECTION_WINDOW)
    return session


def explain_error(error: ngh2.NGH2Error) -> RemoteProtocolError:
    """Describe input on which the library has given up at once."""
    kind = TooLarge if isinstance(error, ngh2.DenialOfServiceError) else RemoteProtocolError
    return kind(f"no valid HTTP/2: {error}")


def explain_goaway(closed: ngh2.ConnectionClosed) -> RemoteProtocolError:
    """Describe input that the library has answered with a GOAWAY."""
    kind = TooLarge if closed.error_code == ngh2.ErrorCode.FRAME_SIZE_ERROR else RemoteProtocolError
    detail = closed.debug_data.decode(errors="replace")
    return kind(f"no valid HTTP/2: error code {closed.error_code} {detail}".rstrip())
