"""Signs the one request that the S3 library cannot make: the deletion of an object's version."""

import hashlib
import hmac
from datetime import datetime
from typing import Final
from urllib.parse import urlsplit

from broker_trio.ops.backup.bucket.settings import BucketSettings

ALGORITHM: Final = "AWS4-HMAC-SHA256"
EMPTY_SHA256: Final = hashlib.sha256(b"").hexdigest()
DEFAULT_PORTS: Final = {"http": ":80", "https": ":443"}


def sign_deletion(settings: BucketSettings, url: str, now: datetime) -> dict[str, str]:
    """Return the headers of AWS Signature Version 4 for `DELETE url`. `now` is in UTC.

    The URL must be percent-encoded already, and have at most one parameter.
    """
    parts = urlsplit(url)
    headers = {"x-amz-content-sha256": EMPTY_SHA256, "x-amz-date": f"{now:%Y%m%dT%H%M%SZ}"}
    signed = {"host": parts.netloc.lower().removesuffix(DEFAULT_PORTS[parts.scheme]), **headers}
    names = ";".join(signed)
    lines = "".join(f"{name}:{value}\n" for name, value in signed.items())
    request = "\n".join(["DELETE", parts.path, parts.query, lines, names, EMPTY_SHA256])
    scope = f"{now:%Y%m%d}/{settings.region}/s3/aws4_request"
    key = f"AWS4{settings.secret_key}".encode()
    for step in scope.split("/"):
        key = hmac.digest(key, step.encode(), "sha256")
    digest = hashlib.sha256(request.encode()).hexdigest()
    text = "\n".join([ALGORITHM, headers["x-amz-date"], scope, digest])
    signature = hmac.digest(key, text.encode(), "sha256").hex()
    credential = f"Credential={settings.access_key}/{scope}"
    authorization = f"{ALGORITHM} {credential}, SignedHeaders={names}, Signature={signature}"
    return headers | {"authorization": authorization}
