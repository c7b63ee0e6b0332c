"""An S3 server on loopback that refuses what a provider refuses. It checks no signature.

It is also an HTTP proxy for itself, so that a bucket in a host name needs no DNS.
"""

import base64
import hashlib
import threading
import time
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit

DOMAIN = "s3.localhost"
STEP_BYTES = 1 << 16
HEADERS = {"ETag": '"1"', "Last-Modified": "Tue, 14 Nov 2023 22:13:20 GMT"}


@dataclass
class Provider:
    """`path_style`, `wrong_region` and the values of `refusals` are a status and an error code."""

    bucket: str = "backups"
    region: str = "us-east-1"
    custom_domain: str = ""
    path_style: tuple | None = None
    wrong_region: tuple = (400, "AuthorizationHeaderMalformed")
    has_object_lock: bool = False
    knows_checksums: bool = True
    missing_deletion_fails: bool = False
    proxy_login: str = ""
    refusals: dict = field(default_factory=dict)  # By method, LIST or DELETE_VERSION.
    version: str = ""  # of every object, in a bucket that keeps versions
    busy_requests: int = 0
    lists_without_end: bool = False
    step_s: float = 0.0  # The link pauses this long after each `STEP_BYTES`.
    objects: dict = field(default_factory=dict)


class Refusal(Exception):
    """Has a status, an error code and perhaps a message."""


class StandInHandler(BaseHTTPRequestHandler):
    def respond(self):
        self.provider = self.server.provider
        size = int(self.headers.get("Content-Length", 0))
        body = b"".join(self.rfile.read(min(STEP_BYTES, size - at)) for at in self.pace(size))
        try:
            self.check_headers()
            status = 200
            content = self.serve(self.find_key(), body)
        except Refusal as refusal:
            status, code, *message = refusal.args
            content = f"<Error><Code>{code}</Code><Message>{''.join(message)}</Message></Error>"
            content = content.encode()
        self.send_response_only(status)
        for name, value in (HEADERS | {"Content-Length": len(content)}).items():
            self.send_header(name, value)
        if self.provider.version:
            self.send_header("x-amz-version-id", self.provider.version)
        with suppress(ConnectionError):  # The client may have given up.
            self.end_headers()
            for at in self.pace(0 if self.command == "HEAD" else len(content)):
                self.wfile.write(content[at : at + STEP_BYTES])

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = respond  # noqa: N815

    def pace(self, size):
        for at in range(0, size, STEP_BYTES):
            if at:
                time.sleep(self.provider.step_s)
            yield at

    def check_headers(self):
        provider = self.provider
        login = self.headers.get("Proxy-Authorization", "").removeprefix("Basic ")
        if base64.b64decode(login).decode() != provider.proxy_login:
            raise Refusal(407, "")
        if provider.busy_requests:
            provider.busy_requests -= 1
            raise Refusal(503, "SlowDown")
        if f"/{provider.region}/s3/" not in self.headers.get("Authorization", ""):
            raise Refusal(*provider.wrong_region)
        if "Transfer-Encoding" in self.headers or "Content-Encoding" in self.headers:
            raise Refusal(400, "InvalidArgument", "Aliyun OSS takes no chunked upload")
        if "x-amz-security-token" in self.headers:
            raise Refusal(400, "InvalidToken")

    def find_key(self):
        key = unquote(urlsplit(self.path).path).lstrip("/")
        if self.headers["Host"].partition(":")[0] == self.provider.custom_domain:
            return key
        bucket, is_virtual, _ = self.headers["Host"].partition(f".{DOMAIN}")
        if not is_virtual:
            if self.provider.path_style:
                raise Refusal(*self.provider.path_style)
            bucket, _, key = key.partition("/")
        if bucket != self.provider.bucket:
            raise Refusal(404, "NoSuchBucket")
        return key

    def serve(self, key, body):
        provider = self.provider
        verb = "LIST" if self.command == "GET" and not key else self.command
        if dict(parse_qsl(urlsplit(self.path).query)).get("versionId") == provider.version:
            verb += "_VERSION"
        if verb in provider.refusals:
            raise Refusal(*provider.refusals[verb])
        if verb == "DELETE_VERSION":
            return b""
        if verb == "POST":
            raise Refusal(400, "NotImplemented", "this server has no bulk deletion")
        if verb == "LIST":
            return self.list_keys(dict(parse_qsl(urlsplit(self.path).query)))
        if verb == "PUT":
            self.check_checksum(body)
            provider.objects[key] = body
            return b""
        if key not in provider.objects and (verb != "DELETE" or provider.missing_deletion_fails):
            raise Refusal(404, "NoSuchKey")
        if verb == "DELETE":
            provider.objects.pop(key, None)
            return b""
        return provider.objects[key]

    def check_checksum(self, body):
        checksum = base64.b64decode(self.headers.get("x-amz-checksum-sha256", ""))
        if checksum and not self.provider.knows_checksums:
            raise Refusal(400, "InvalidArgument")
        if self.provider.has_object_lock and checksum != hashlib.sha256(body).digest():
            raise Refusal(400, "InvalidRequest", "Object Lock needs Content-MD5 or x-amz-checksum-")

    def list_keys(self, query):
        """A page has two entries."""
        prefix = query.get("prefix", "")
        entries = {}
        for key, data in sorted(self.provider.objects.items()):
            if not key.startswith(prefix):
                continue
            first, slash, _ = key.removeprefix(prefix).partition("/")
            if slash and "delimiter" in query:
                name = f"{prefix}{first}/"
                entries[name] = f"<CommonPrefixes><Prefix>{name}</Prefix></CommonPrefixes>"
            else:
                facts = f"<Size>{len(data)}</Size><LastModified>2023-11-14T22:13:20Z</LastModified>"
                entries[key] = f"<Contents><Key>{key}</Key>{facts}</Contents>"
        after = query.get("continuation-token") or query.get("start-after", "")
        names = [name for name in entries if name > after]
        page = "".join(entries[name] for name in names[:2])
        if self.provider.lists_without_end or names[2:]:
            token = names[1] if names[2:] else "~"
            page += f"<NextContinuationToken>{token}</NextContinuationToken>"
        return f"<ListBucketResult>{page}</ListBucketResult>".encode()


class StandInServer(ThreadingHTTPServer):
    request_queue_size = 64


@contextmanager
def serve_stand_in():
    with StandInServer(("127.0.0.1", 0), StandInHandler) as server:
        server.provider = Provider()
        server.url = f"http://127.0.0.1:{server.server_port}"
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
