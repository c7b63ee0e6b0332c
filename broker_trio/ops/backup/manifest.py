"""Describes one backup: the range of its log, and the size and hash of each file.

A backup stores the commit log as pieces: files named log/OFFSET that each hold one range of it.
"""

import hashlib
import re
from typing import Annotated, Final, Literal, TypeVar

import msgspec

from broker_trio.ops.errors import Failure

MANIFEST: Final = "manifest.json"
PIECE: Final = re.compile(r"log/[0-9]{20}")
# Any other file in log/ or commitlog/ would be written over the pieces.
PATH_FORM: Final = rf"^({PIECE.pattern}|(?!log/|commitlog/)\w+/[^/.\x00][^/\x00]*)\Z"
OBJECT_BYTES_MAX: Final = 2 << 30  # A piece may end with the filler of a whole segment.

Offset = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]
T = TypeVar("T")


class BackupDamaged(Failure):
    """A file or object of a backup is missing, or is not the one that was written."""


def decode_document(name: str, data: bytes, kind: type[T]) -> T:
    """Decode a manifest, or another JSON file of a backup. Raises `Failure`."""
    try:
        return msgspec.json.decode(data, type=kind)
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        raise Failure(
            f"cannot read {name}: {error}",
            "if a later release wrote it, use that release; otherwise use another backup",
        ) from error


class ManifestFile(msgspec.Struct, frozen=True):
    """A table, or a piece of the log. Only a piece has a `begin` and an `end`."""

    path: Annotated[str, msgspec.Meta(pattern=PATH_FORM)]
    size: Offset
    sha256: str

    @property
    def is_piece(self) -> bool:
        return PIECE.fullmatch(self.path) is not None

    @property
    def begin(self) -> int:
        return int(self.path.removeprefix("log/"))

    @property
    def end(self) -> int:
        return self.begin + self.size


def describe_file(path: str, data: bytes) -> ManifestFile:
    return ManifestFile(path, len(data), hashlib.sha256(data).hexdigest())


class PieceListLink(msgspec.Struct, frozen=True):
    """Leads to the `PieceList` whose last piece ends at `end`."""

    end: Offset
    sha256: str


class PieceList(msgspec.Struct, frozen=True):
    """Older pieces, which the manifests in a bucket share so that they do not grow with the log."""

    pieces: list[ManifestFile]
    earlier: PieceListLink | None


class BackupOrigin(msgspec.Struct, frozen=True):
    """The stores that have had this log, and when the copied one was created; 0 if unknown."""

    stores: list[str]
    created_ms: Offset


class BackupManifest(msgspec.Struct, frozen=True):
    """The description of one backup and its files.

    `source_repairs` is None unless the replica verified its log before the copy.
    """

    format: Literal[1]
    cluster: str
    broker: str
    begin: Offset
    end: Offset
    segment_bytes: Offset
    files: list[ManifestFile]
    source_repairs: int | None = None
    replica: str = ""
    store_id: str = ""
    epoch: tuple[int, str] | Literal[""] = ""
    time: str = ""
    earlier: PieceListLink | None = None
    scheduled: bool = False
    origin: BackupOrigin | None = None  # Only a directory has it, from 0.12.0 on.

    @property
    def pieces(self) -> list[ManifestFile]:
        return [file for file in self.files if file.is_piece]

    def require_whole_log(self, name: str) -> None:
        pieces = self.pieces
        begins = [*(piece.begin for piece in pieces), self.end]
        ends = [self.begin, *(piece.end for piece in pieces)]
        if begins != ends or any(piece.size > self.segment_bytes for piece in pieces):
            raise BackupDamaged(f"{name} is damaged: its pieces do not add up to its log")
