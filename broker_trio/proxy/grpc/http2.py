"""Sets up `h2` for gRPC, and remembers what `hpack` has coded before.

Nearly all headers of a call are those of the call before, and coding them anew took more time than
the rest of HTTP/2. Only public classes and attributes of the two libraries are used.
"""

from collections.abc import Iterable
from typing import Any, Final, final

from h2.config import H2Configuration
from h2.connection import ConnectionInputs, H2Connection, H2ConnectionStateMachine
from h2.settings import SettingCodes, Settings
from hpack import Decoder, Encoder, HeaderTuple, OversizedHeaderListError

HEADER_BYTES_MAX: Final = 16 << 10
CONNECTION_WINDOW: Final = 16 << 20
STREAM_WINDOW: Final = 65_535
FIELDS_KEPT_MAX: Final = 64
KEPT_BYTES_MAX: Final = 16 << 10  # of the remembered fields, as they were sent
FIELD_BYTES_MAX: Final = 4 << 10  # of a block whose fields are remembered
FIELD_OVERHEAD: Final = 32  # HTTP/2 counts it for each field of a header list
NEW_NAME: Final = (0x00, 0x10, 0x40)  # the first byte of a field whose name is no index
CHANGING: Final = (b"x-mq-request-id", b"grpc-timeout")

CONFIG: Final = H2Configuration(
    client_side=False,
    validate_outbound_headers=False,  # ours are constants
    normalize_outbound_headers=False,
    validate_inbound_headers=False,  # none is forwarded, and each that we read is checked there
    normalize_inbound_headers=False,
)


@final
class RepeatingEncoder(Encoder):
    """Reuses a block that only points into the table, for as long as the table is unchanged."""

    def __init__(self) -> None:
        super().__init__()
        self._blocks: dict[tuple[Any, ...], bytes] = {}

    def encode(self, headers: Iterable[Any], huffman: bool = True) -> bytes:
        key = tuple(headers)
        block = self._blocks.get(key)
        if block is None or self.table_size_changes:
            block = super().encode(key, huffman)
            if min(block) & 0x80:  # each byte is an index
                self._blocks[key] = block
            else:
                self._blocks.clear()
        return block


@final
class RepeatingDecoder(Decoder):
    """Decodes each field once. That is right only without a table, which our settings ask for.

    A client that keeps its table is served by `hpack` alone. `block_bytes` adds up the sizes of
    the blocks until the connection resets it.
    """

    def __init__(self) -> None:
        super().__init__(HEADER_BYTES_MAX)
        self.block_bytes = 0
        self._kept_bytes = 0
        self._fields: dict[bytes, HeaderTuple] = {}
        self._names: dict[bytes, bytes] = {}

    def decode(self, data: bytes, raw: bool = False) -> Iterable[HeaderTuple]:
        self.block_bytes += len(data)
        if self.header_table_size or len(data) > FIELD_BYTES_MAX or not raw:
            return super().decode(data, raw)
        fields = split_fields(bytes(data))
        if fields is None:
            return super().decode(data, raw)
        known = self._fields.get
        headers = [known(field) or self._learn(field) for field in fields]
        if len(headers) * FIELD_OVERHEAD > HEADER_BYTES_MAX // 2:
            raise OversizedHeaderListError(f"{len(headers)} header fields")
        return headers

    def _learn(self, field: bytes) -> HeaderTuple:
        """A request's id and its timeout are new in each call, so only their names are kept."""
        name_end = 2 + field[1] if field[0] in NEW_NAME else len(field)
        name = self._names.get(field[:name_end])
        if name is not None and field[name_end] < 0x7F:  # a short value, as it is
            return HeaderTuple(name, field[name_end + 1 :])
        if len(self._fields) >= FIELDS_KEPT_MAX or self._kept_bytes >= KEPT_BYTES_MAX:
            self._kept_bytes = 0
            self._fields.clear()
            self._names.clear()
        (header,) = super().decode(field, raw=True)
        self._fields[field] = header
        self._kept_bytes += len(field)
        if header[0] in CHANGING and field[0] in NEW_NAME and field[1] < 0x7F:
            self._names[field[:name_end]] = header[0]
        return header


def split_fields(block: bytes) -> list[bytes] | None:
    """The fields of a header block, undecoded; None unless all are whole and of a usual form."""
    fields = []
    at = 0
    size = len(block)
    try:
        while at < size:
            first = block[at]
            end = at + 1
            if first == 0xFF or 0x20 <= first < 0x40 or first == 0x7F:
                return None  # a large index, or a new size of the table
            if first < 0x80:
                if first in NEW_NAME:
                    end = _skip_text(block, end)
                elif first in (0x0F, 0x1F):  # the name's index has a second byte
                    if block[end] & 0x80:
                        return None
                    end += 1
                end = _skip_text(block, end)
            fields.append(block[at:end])
            at = end
    except IndexError:
        return None
    return fields if at == size else None


def _skip_text(block: bytes, at: int) -> int:
    length = block[at] & 0x7F
    if length < 0x7F:
        return at + 1 + length
    low = block[at + 1]
    if low < 0x80:
        return at + 2 + length + low
    high = block[at + 2]
    if high < 0x80:
        return at + 3 + length + (low & 0x7F) + (high << 7)
    return len(block) + 1


@final
class OpenAfterGoAway(H2ConnectionStateMachine):
    """Keeps a connection open after the client's GOAWAY.

    `h2` takes any frame after a client's GOAWAY for an error, but its open calls go on.
    """

    def process_input(self, input_: ConnectionInputs) -> list[Any]:
        return [] if input_ is ConnectionInputs.RECV_GOAWAY else super().process_input(input_)


@final
class GrpcH2(H2Connection):
    """The server's end of one connection, with its first frames queued."""

    decoder: RepeatingDecoder
    MAX_CLOSED_STREAMS = 256  # the default of 65,536 takes 8 MB of each busy connection

    def __init__(self, streams_max: int) -> None:
        super().__init__(CONFIG)
        self.state_machine = OpenAfterGoAway()
        self.encoder = RepeatingEncoder()
        self.decoder = RepeatingDecoder()
        self.local_settings = Settings(
            client=False,
            initial_values={
                SettingCodes.HEADER_TABLE_SIZE: 0,
                SettingCodes.MAX_CONCURRENT_STREAMS: streams_max,
                SettingCodes.MAX_HEADER_LIST_SIZE: HEADER_BYTES_MAX,
            },
        )
        self._streams_max = streams_max
        self._count_at = 0
        self.initiate_connection()
        self.increment_flow_control_window(CONNECTION_WINDOW)

    def take_header_bytes(self) -> int:
        """How many bytes of header blocks have been decoded since the last call."""
        size = self.decoder.block_bytes
        self.decoder.block_bytes = 0
        return size

    def clear_outbound_data_buffer(self) -> None:
        """Keep the unsent responses, which `h2` would drop here at a client's GOAWAY."""

    @property
    def open_inbound_streams(self) -> int:
        """An upper bound while that is below the limit: `h2` would visit all for each new one."""
        if len(self.streams) < self._count_at:
            return len(self.streams)
        count = super().open_inbound_streams
        self._count_at = min(self._streams_max, count + max(16, count // 2))
        return count
