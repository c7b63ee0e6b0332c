"""Opens the backups that a command's path argument names: a directory, or a bucket's settings."""

import sys
from pathlib import Path
from typing import Final

from broker_trio.ops.backup.bucket.layout import BucketBackups
from broker_trio.ops.backup.bucket.seams import SystemClock
from broker_trio.ops.backup.bucket.settings import load_settings
from broker_trio.ops.backup.directory.listing import DirectoryBackups, list_directory
from broker_trio.ops.backup.reading import Backups
from broker_trio.ops.connection import default_nameservers as here
from broker_trio.ops.errors import Failure
from broker_trio.ops.text import one_line

PATIENCE_S: Final = 300.0
# For interactive queries, and for a periodic upload, which is repeated anyway.
SHORT_PATIENCE_S: Final = 10.0


def print_warning(text: str) -> None:
    sys.stderr.write(f"warning: {one_line(text)}\n")


def open_backups(path: Path, patience_s: float = PATIENCE_S) -> Backups:
    """Open the backups at a path.

    `path` is a directory of backups, one of them, or the file with a bucket's settings.
    """
    if not path.is_dir():
        return open_bucket(path, patience_s)
    listing = list_directory(path)
    for bad in listing.unreadable:
        print_warning(f"a backup is left out: {bad.problem}")
    return DirectoryBackups(listing)


def open_bucket(path: Path, patience_s: float = PATIENCE_S) -> BucketBackups:
    """Open the bucket of a settings file. Transient errors are retried for `patience_s`."""
    settings = load_settings(path)
    try:
        # These modules need the extra `backup`.
        from broker_trio.ops.backup.bucket import objects, s3  # noqa: PLC0415
    except ModuleNotFoundError as error:
        raise Failure(
            f"a bucket needs the package {error.name}", "install broker-trio with its extra backup"
        ) from error
    retries = objects.RequestRetries(SystemClock(), patience_s, print_warning)
    store = s3.S3Objects(settings)
    return BucketBackups(objects.EncryptedObjects(store, settings.encryption_key, retries))


def find_host_clusters() -> set[str]:
    """Return the clusters of this host's brokers, as far as their settings can be read."""
    files = here.read_host_nameservers(here.DIRECTORY).files
    trees = [here.tree_of(Path(file)) for file in files]
    return {
        str(tree["cluster_name"])
        for tree in trees
        if not isinstance(tree, str) and "broker_name" in tree and "cluster_name" in tree
    }
