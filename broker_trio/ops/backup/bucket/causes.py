"""Turns the text of an error of the S3 library into its cause and a remedy."""

import re
from typing import Final
from urllib.parse import unquote

from broker_trio.ops.backup.bucket.seams import BucketBusy, BucketUnreachable
from broker_trio.ops.backup.bucket.settings import BucketSettings
from broker_trio.ops.errors import Failure, NobodyReached
from broker_trio.ops.text import one_line

CAUSE_CHARS_MAX: Final = 400
WRONG_REGION: Final = "set region and endpoint to those of the bucket"
WRONG_STYLE: Final = "set the bucket's url_style to virtual"
NO_ROOM: Final = "check the bucket's quota and free space"
ADVICE: Final = {
    "AccessDenied": "allow the access key to list, get, put and delete below the prefix",
    "AuthorizationHeaderMalformed": WRONG_REGION,
    "IllegalLocationConstraintException": WRONG_REGION,
    "InternalError": "check the bucket's quota, free space and log",
    "InvalidAccessKeyId": "correct the bucket's access_key",
    "InvalidRegion": WRONG_REGION,
    "NoSuchBucket": "create the bucket, or correct its name, endpoint or region",
    # Reading a missing object is not reported as an error. So this code means that the server took
    # a listing request for the name of an object.
    "NoSuchKey": "if the endpoint is the bucket's own domain, set url_style to domain",
    "PathStyleDomainForbidden": WRONG_STYLE,
    "PermanentRedirect": WRONG_REGION,
    "PublicEndpointForbidden": (
        "Aliyun serves this account's mainland buckets only under a custom domain or from inside "
        "their region: bind a domain to the bucket, make it the endpoint and set url_style to "
        "domain; or use the region's internal endpoint"
    ),
    "QuotaExceeded": NO_ROOM,
    "RequestTimeTooSkewed": "correct this host's clock",
    "SecondLevelDomainForbidden": WRONG_STYLE,
    "SignatureDoesNotMatch": "correct the bucket's secret_key or region",
    "SlowDown": "the bucket limits its requests: run it again later",
    "XMinioAdminBucketQuotaExceeded": NO_ROOM,
    "XMinioStorageFull": NO_ROOM,
}
PASSING: Final = re.compile(r"status code: (408|429|50[0234])\b|<Code>RequestTimeout<")
PROXY_REFUSAL: Final = re.compile(r"status code: 407\b|ProxyAuthRequired")


def explain_error(settings: BucketSettings, action: str, text: str) -> Failure:
    """Return a short `Failure` for the library's error text, with the secrets masked.

    That text is a summary, followed by a dump of all underlying errors. The result's type tells the
    caller whether a retry may help: only `BucketBusy` and `BucketUnreachable` are transient.
    """
    what = f"{settings}: cannot {action}"
    summary, _, dump = _hide_secrets(settings, text).partition("\n\nDebug source:")
    if PROXY_REFUSAL.search(text):
        return Failure(
            f"{what}: the proxy asks for a valid password",
            "write the proxy as http://USER:PASSWORD@HOST:PORT",
        )
    if "redirect without LOCATION" in summary:
        return Failure(f"{what}: the bucket is not in region {settings.region}", WRONG_REGION)
    # If the bucket responded, the summary has S3's XML error or at least an HTTP status.
    response = re.findall(r"<(?:Code|Message|Endpoint)>([^<]*)<", summary)
    response = response or re.findall(r"status code: (\d{3}[^:]*)", summary)
    if response:
        advice = ADVICE.get(response[0], "look this response up in the provider's documentation")
        if response[0] == "AccessDenied" and "<Endpoint>" in summary:  # Aliyun, in a wrong region
            advice = WRONG_REGION
        kind = BucketBusy if PASSING.search(summary) else Failure
        return kind(f"{what}: the bucket responded {_join_parts(response)}", advice)
    # There was no response. The dump says why, such as a timeout or an untrusted certificate.
    details = re.findall(r'(?:message|error): "([^"]*)"', dump)
    details += re.findall(r"TimedOut|InvalidCertificate|IncompleteMessage", dump)
    cause = _join_parts([summary.rpartition(" - ")[2], *details])
    if "InvalidCertificate" in details:
        return NobodyReached(f"{what}: {cause}", "check the bucket's endpoint, or set its ca")
    kind = BucketUnreachable if "HttpError" in dump else NobodyReached
    return kind(f"{what}: {cause}", "check the bucket's endpoint, and the way to it")


def _join_parts(parts: list[str]) -> str:
    return one_line(": ".join(parts)[:CAUSE_CHARS_MAX])


def _hide_secrets(settings: BucketSettings, text: str) -> str:
    password = settings.proxy.rpartition("@")[0].partition("//")[2].partition(":")[2]
    for secret in (settings.secret_key, settings.access_key, password, unquote(password)):
        if secret:
            text = re.sub(rf"(?<!\w){re.escape(secret)}(?!\w)", "***", text)
    return text
