"""Checks that a bucket is usable for backups, by trying each kind of request on a small object."""

import secrets
from contextlib import suppress

from broker_trio.ops.backup.bucket.layout import CHECK_DIRECTORY, BucketBackups
from broker_trio.ops.errors import Failure


def check_bucket(bucket: BucketBackups) -> bool:
    """Write, read, list and delete an object. Raises the first `Failure`.

    If the bucket has a backup, also check that the encryption key decrypts its manifest. If it
    keeps versions, which the result says, also check that the access key cannot delete them.
    """
    objects = bucket.objects
    directory = f"{CHECK_DIRECTORY}/{secrets.token_hex(8)}"  # Other hosts check at the same time.
    name = f"{directory}/object"
    objects.put(name, b"This object only tests the bucket, and may be deleted.")
    try:
        objects.get(name)  # Any other content would fail its authentication.
        _require_listing(bucket, directory, [name], "was written")
        version = objects.find_version(name)
    except Failure:
        with suppress(Failure):  # The first failure is the one to report.
            objects.delete([name])
        raise
    objects.delete([name])
    _require_listing(bucket, directory, [], "was deleted")
    for broker in bucket.list_brokers():
        if newest := bucket.find_backup(broker):
            objects.get(newest.name)
            break
    if version is not None and objects.try_deleting_version(name, version):
        raise Failure(
            f"{bucket}: the access key can delete versions for good, so root on a broker's host "
            "can destroy every backup",
            "add an explicit Deny of s3:DeleteObjectVersion to the key's policy",
        )
    return version is not None


def _require_listing(bucket: BucketBackups, directory: str, names: list[str], event: str) -> None:
    if [listed.name for listed in bucket.objects.list_objects(directory)] != names:
        raise Failure(
            f"{bucket}: the listing of {directory} does not show that an object {event}",
            "use an endpoint with consistent listings and no cache in front of it",
        )
