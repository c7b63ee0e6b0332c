"""The private CA issues certificates that OpenSSL accepts, and knows when one must be renewed."""

import contextlib
import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from broker_trio.ops.security.certificates import Authority

CA = Authority.make("orders CA")
NAMES = ["10.20.0.21", "Broker-A0", "fd00:0::21", "bücher.example"]


def shake(directory: Path, pem: str, trusted: str, name: str) -> None:
    """A strict handshake in memory, in which both ends show `pem`."""
    (directory / "server.pem").write_text(pem)
    server, client = map(ssl.SSLContext, (ssl.PROTOCOL_TLS_SERVER, ssl.PROTOCOL_TLS_CLIENT))
    for context in (server, client):
        context.load_cert_chain(directory / "server.pem")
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


def test_two_cas_of_one_name_are_distinguished(tmp_path: Path) -> None:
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


def with_key_id(authority: Authority, key_id: bytes | None) -> Authority:
    """The same name and key in a certificate with another subject key id, or with none."""
    old = x509.load_pem_x509_certificate(authority.certificate.encode())
    draft = x509.CertificateBuilder(
        old.issuer, old.subject, old.public_key(), 1, old.not_valid_before_utc,
        old.not_valid_after_utc,
    )  # fmt: skip
    for each in old.extensions:
        if not isinstance(each.value, x509.SubjectKeyIdentifier):
            draft = draft.add_extension(each.value, each.critical)
    if key_id:
        draft = draft.add_extension(x509.SubjectKeyIdentifier(key_id), critical=False)
    key = serialization.load_pem_private_key(authority.key.encode(), None)
    pem = draft.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
    return Authority(pem.decode(), authority.key)


def test_ca_whose_key_id_is_not_sha1_issues_trusted_certificates(tmp_path: Path) -> None:
    """Go derives the id from SHA-256."""
    company = with_key_id(CA, bytes(range(20)))
    pem = company.issue(NAMES)
    shake(tmp_path, pem, company.certificate, NAMES[0])
    assert company.renewal_cause(pem, NAMES) == ""


def test_certificate_with_a_wrong_authority_key_id_is_renewed() -> None:
    """Its signature is good, but no handshake would succeed. A CA without an id matches any."""
    pem = CA.issue(NAMES)
    assert with_key_id(CA, bytes(range(20))).renewal_cause(pem, NAMES) == "the CA changed"
    assert with_key_id(CA, None).renewal_cause(pem, NAMES) == ""
