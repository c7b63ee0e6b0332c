"""Reads and checks a bucket's address and secrets. Error messages never quote a value.

The playbook `preflight` imports this module too, in an Ansible that may lack our dependencies.
"""

import re
import tomllib
from collections.abc import Mapping
from dataclasses import MISSING, dataclass, fields
from pathlib import Path
from typing import Final

from broker_trio.model.parse.text_files import read_text
from broker_trio.ops.errors import Failure

HOST_SETTINGS: Final = Path("/etc/broker-trio/backup/bucket.toml")
HOST: Final = r"([\w.-]+|\[[0-9a-fA-F:]+\])(:\d{1,5})?/?"
URL: Final = f"https?://{HOST}"
LOGIN: Final = r"[\w.~%!$&'()*+,;=:-]+@"
VIRTUAL_ONLY: Final = re.compile(r".*\.(aliyuncs|myqcloud)\.com(:\d+)?/?")
AFTER_BUCKET: Final = re.compile(r"(s3[.-](.*\.)?amazonaws\.com(\.cn)?|storage\.googleapis\.com)")
"""Providers' domains. In `NAME.storage.googleapis.com`, NAME can only be a bucket."""
FORMS: Final = {
    "endpoint": (URL, "a URL without a path, such as https://s3.example.com"),
    "bucket": (r"[a-zA-Z0-9][\w.-]+", "the name of a bucket, without s3://"),
    "prefix": (r"\w[\w.-]*(/\w[\w.-]*)*", "a path in the bucket, such as backups/shop"),
    "access_key": (r"[!-~]+", "a text without spaces"),
    "secret_key": (r"[!-~]+", "a text without spaces"),
    "encryption_key": (r"[0-9a-fA-F]{64}", "64 hexadecimal digits, as from openssl rand -hex 32"),
    "region": (r"[\w-]+", "a region, such as eu-central-1"),
    "ca": (r"(?s)(.*-----BEGIN CERTIFICATE-----.*)?", "the text of certificates in PEM"),
    "proxy": (
        f"(https?://({LOGIN})?{HOST})?",
        "a URL, such as http://USER:PASSWORD@proxy.example.com:3128, with the password URL-encoded",
    ),
    "url_style": (r"auto|path|virtual|domain", "auto, path, virtual or domain"),
}


@dataclass(frozen=True, kw_only=True, repr=False)
class BucketSettings:
    endpoint: str
    bucket: str
    prefix: str
    access_key: str
    secret_key: str
    encryption_key: str
    region: str = "us-east-1"
    ca: str = ""
    proxy: str = ""
    url_style: str = "auto"

    @property
    def is_virtual_hosted(self) -> bool:
        """Whether a request's host names the bucket, and not its path."""
        if self.url_style == "auto":
            is_bucket_host = AFTER_BUCKET.fullmatch(self._host_after_bucket)
            return bool(is_bucket_host or VIRTUAL_ONLY.fullmatch(self.endpoint))
        return self.url_style != "path"

    @property
    def is_style_unknown(self) -> bool:
        """Whether only a request can show if the endpoint already names the bucket.

        `backups.example.com` may be the bucket `backups`, or a server that has such a bucket.
        """
        is_ambiguous = bool(self._host_after_bucket) and not self.is_virtual_hosted
        return self.url_style == "auto" and is_ambiguous

    @property
    def _host_after_bucket(self) -> str:
        """The rest of a host that begins with the bucket's name, or ""."""
        return self.endpoint.rstrip("/").partition(f"://{self.bucket}.")[2]

    @property
    def server_url(self) -> str:
        """Where requests go. A provider's console may show the endpoint with the bucket in it."""
        scheme, _, host = self.endpoint.rstrip("/").partition("://")
        if self.is_virtual_hosted and self.url_style != "domain" and not self._host_after_bucket:
            host = f"{self.bucket}.{host}"
        return f"{scheme}://{host}"

    def __repr__(self) -> str:
        return f"{self.endpoint.rstrip('/')}/{self.bucket}/{self.prefix}"


def list_mistakes(values: Mapping[str, object]) -> list[str]:
    mistakes = [f"{key} is none of {', '.join(FORMS)}" for key in values if key not in FORMS]
    for field in fields(BucketSettings):
        form, description = FORMS[field.name]
        value = values.get(field.name, field.default)
        if value is MISSING:
            mistakes.append(f"{field.name} is missing: set it to {description}")
        elif not isinstance(value, str) or not re.fullmatch(form, value, re.ASCII):
            mistakes.append(f"{field.name} must be {description}")
    return mistakes


def load_settings(path: Path) -> BucketSettings:
    try:
        values = tomllib.loads(read_text(path))
    except OSError as error:
        raise Failure(f"cannot read a bucket's settings from {path}: {error.strerror}") from error
    except ValueError as error:
        raise Failure(f"{path} does not have a bucket's settings in TOML: {error}") from error
    if mistakes := list_mistakes(values):
        raise Failure(f"{path}: {'; '.join(mistakes)}")
    return BucketSettings(**values)
