"""Describes an X.509 certificate by its names and its expiry.

This is only shown, in messages and metrics. OpenSSL alone decides whom to trust.
"""

import hashlib
from datetime import UTC, datetime
from typing import Final, NamedTuple

RENEW: Final = "renew it with ansible-playbook -i INVENTORY broker_trio.cluster.site"
ROTATE_CA: Final = "ansible-playbook -i INVENTORY broker_trio.cluster.rotate -e what=ca"


class Certificate(NamedTuple):
    """The names and the expiry of a certificate.

    `subject` and `issuer` are common names, `names` the hosts for which it is valid. The `say_`
    methods return the error texts for a peer that has presented it.
    """

    subject: str
    issuer: str
    names: tuple[str, ...]
    expires_s: int
    fingerprint: str

    @property
    def expires(self) -> str:
        return f"{datetime.fromtimestamp(self.expires_s, UTC):%Y-%m-%d}"

    def say_untrusted(self) -> str:
        return f'its certificate is signed by "{self.issuer}", not in ca_file'

    def say_misnamed(self, wanted: str) -> str:
        return f"its certificate is for {', '.join(self.names) or self.subject}, not {wanted}"

    def say_expired(self) -> str:
        return f"its certificate expired {self.expires}: {RENEW}"


def fingerprint_of(der: bytes) -> str:
    """Enough of a certificate's SHA-256 to see which one a server has read."""
    return hashlib.sha256(der).hexdigest()[:8]


def printable(name: str) -> str:
    """A name without control characters, because a peer chooses the names in its certificate."""
    return "".join(filter(str.isprintable, name))
