"""The private CA issues certificates that OpenSSL accepts, and knows when one must be renewed."""

import contextlib
import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from broker_trio.ops.security.certificates import Authority

CA = Authority.make("orders CA")
NAMES = ["10.20.0.21", "Broker-A0", "fd00:0::21", "bücher.example"]


def shake(folder: Path, pem: str, trusted: str, name: str) -> None:
    """A strict handshake in memory, in which both ends show `pem`."""
    (folder / "server.pem").write_text(pem)
    server, client = map(ssl.SSLContext, (ssl.PROTOCOL_TLS_SERVER, ssl.PROTOCOL_TLS_CLIENT))
    for context in (server, client):
        context.load_cert_chain(folder / "server.pem")
        context.load_verify_locations(cadata=trusted)
        context.verify_mode = ssl.CERT_REQUIRED
        context.verify_flags |= ssl.VERIFY_X509_STRICT
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = [client.wrap_bio(down, up, server_hostname=name), server.wrap_bio(up, down, True)]
    for end in ends:
        with contextlib.suppress(ssl.SSLWantReadError):
            end.do_handshake()
    for end in ends:
        end.do_handshake()


@pytest.mark.parametrize("name", NAMES)
def test_a_certificate_is_valid_for_each_of_its_names(tmp_path: Path, name: str) -> None:
    shake(tmp_path, CA.issue(NAMES), CA.certificate, name)


def test_a_certificate_is_refused_for_another_name(tmp_path: Path) -> None:
    with pytest.raises(ssl.SSLCertVerificationError, match="mismatch"):
        shake(tmp_path, CA.issue(NAMES), CA.certificate, "10.20.0.22")


def test_two_authorities_of_one_name_are_told_apart(tmp_path: Path) -> None:
    other = Authority.make("orders CA")
    both = CA.certificate + other.certificate
    for key in (CA.key, other.key):
        shake(tmp_path, Authority(both, key).issue(NAMES), both, NAMES[0])
    assert other.renewal_cause(CA.issue(NAMES), NAMES) == "the CA changed"


def test_a_certificate_stays_until_its_names_differ_or_a_third_is_left() -> None:
    pem, now = CA.issue(NAMES), datetime.now(UTC)
    assert CA.renewal_cause(pem, NAMES[::-1], now + timedelta(days=243)) == ""
    assert "a third" in CA.renewal_cause(pem, NAMES, now + timedelta(days=244))
    assert CA.renewal_cause(pem, NAMES[1:]) == "its names differ"
    assert CA.renewal_cause("", NAMES) == "there is none"


def test_a_key_of_another_authority_is_refused() -> None:
    with pytest.raises(ValueError, match="belongs to none"):
        Authority(CA.certificate, Authority.make("other").key).issue(NAMES)


def test_the_key_is_not_in_the_repr() -> None:
    assert "PRIVATE" not in repr(CA)
