"""Certificates, keys and `[tls]` as people write them, and their mistakes."""

import ssl
import subprocess
import sys
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.x509.oid import ExtendedKeyUsageOID

from broker_trio.broker.config import BrokerConfig, ReplicationSection, check
from broker_trio.broker.pair.stream.keys import PairKeys
from broker_trio.model.errors import ConfigError, RemoteProtocolError
from broker_trio.model.settings.load import load
from broker_trio.model.tls import TlsSection
from broker_trio.remoting.tls.network import TlsNetwork
from broker_trio.runtime.host import read_file
from broker_trio.runtime.tls.openssl import OpenSslClient
from broker_trio.runtime.tls.own_certificates import split_pem
from broker_trio.runtime.tls.refused_certificates import read_certificate
from broker_trio.runtime.tls.seam import TlsError
from tests.fuzz.mutate import hunt
from tests.seeds import short_and_long
from tests.tls_files import LONG_AGO, authority, hide_cryptography, identity_of, shake_hands

BEGIN = b"-----BEGIN CERTIFICATE"


def halves(pem: bytes) -> tuple[bytes, bytes]:
    return pem[: pem.index(BEGIN)], pem[pem.index(BEGIN) :]


def loaded(files, certificate: bytes, ca: bytes, **settings):
    return identity_of(
        TlsSection(certificate_file=files.write(certificate), ca_file=files.write(ca), **settings)
    )


def key_pem(key) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def company_certificate(curve, purpose) -> bytes:
    """A key and its certificate from our CA, for one purpose."""
    key, issuer = ec.generate_private_key(curve), authority("ours")
    ca = x509.load_pem_x509_certificate(issuer.certificate.encode())
    draft = x509.CertificateBuilder(
        ca.subject, x509.Name.from_rfc4514_string("CN=host"), key.public_key(), 1,
        ca.not_valid_before_utc.replace(tzinfo=None), ca.not_valid_after_utc.replace(tzinfo=None),
    ).add_extension(x509.ExtendedKeyUsage([purpose]), critical=False)  # fmt: skip
    signer = serialization.load_pem_private_key(issuer.key.encode(), None)
    return key_pem(key) + draft.sign(signer, hashes.SHA256()).public_bytes(
        serialization.Encoding.PEM
    )


def test_certificates_read_as_another_library_reads_them(files):
    """The CA expires after 2049, which DER writes in another form."""
    pem = files.certificate("a.example", "10.0.0.1", "fd00::1") + files.ca()
    ours = loaded(files, pem, files.ca()).chain
    assert ours == [read_certificate(der) for der in split_pem(pem)]
    assert [(each.expires_s, each.fingerprint) for each in ours] == [
        (each.not_valid_after_utc.timestamp(), each.fingerprint(hashes.SHA256()).hex()[:8])
        for each in x509.load_pem_x509_certificates(pem)
    ]
    assert set(ours[0].names) == {"a.example", "10.0.0.1", "fd00::1"}
    assert ours[0].issuer == ours[1].subject == "ours"


@short_and_long(1, 5_000, 100_000)
def test_damaged_certificates_are_refused_or_read_as_printable_text(files, seed, rounds):
    """No mutation raises anything but `ValueError`."""

    def read(der):
        try:
            found = read_certificate(der)
        except ValueError as error:
            raise RemoteProtocolError from error
        assert (found.say_untrusted() + found.say_misnamed("x") + found.say_expired()).isprintable()

    pems = (files.ca(), halves(files.certificate("a.example", "10.0.0.1"))[1])
    assert all(hunt(read, [ssl.PEM_cert_to_DER_cert(pem.decode()) for pem in pems], rounds, seed))


@pytest.mark.parametrize(
    "written",
    [
        lambda pem: pem.replace(b"\n", b"\r\n"),
        lambda pem: b"\xef\xbb\xbf" + pem,
        lambda pem: "# Zürich\n".encode() + pem.rstrip(),
        lambda pem: b"".join(reversed(halves(pem))),
    ],
)
def test_files_from_other_tools_load(files, written):
    """Line ends, a byte order mark, comments and the place of the key do not matter."""
    identity = loaded(files, written(files.certificate("host")), written(files.ca()))
    assert identity.chain[0].names == ("host",)


def test_a_wrong_key_is_named(files):
    """An encrypted one in particular is refused without a question at the terminal."""
    key, certificate = halves(files.certificate("host"))
    encrypted = serialization.load_pem_private_key(key, None).private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.BestAvailableEncryption(b"password"),
    )
    other, _ = halves(files.certificate("host"))
    of_other_type = key_pem(ed25519.Ed25519PrivateKey.generate())
    for wrong, text in (
        (b"", "missing"),
        (other, "does not belong to its first certificate"),
        (of_other_type, "does not belong to its first certificate"),
        (encrypted, "encrypted"),
    ):
        with pytest.raises(ConfigError, match=rf"certificate_file \S+pem: .*{text}"):
            loaded(files, wrong + certificate, files.ca())


def test_a_certificate_for_servers_only_names_the_setting_that_needs_more(files):
    pem = company_certificate(ec.SECP256R1(), ExtendedKeyUsageOID.SERVER_AUTH)
    assert loaded(files, pem, files.ca()).chain[0].subject == "host"
    with pytest.raises(ConfigError, match=r"for servers only.*client_certificates.*clientAuth"):
        loaded(files, pem, files.ca(), client_certificates="optional")


def client_of(files, version, certificate=b""):
    context = ssl.create_default_context(cadata=files.ca().decode())
    context.maximum_version = version
    if certificate:
        context.load_cert_chain(files.write(certificate))
    return OpenSslClient(context).connect("host")


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
@pytest.mark.parametrize("curve", [ec.SECP256R1(), ec.SECP384R1(), ec.SECP521R1()])
def test_client_certificates_of_every_usual_curve_are_accepted(files, version, curve):
    """The hello arrives in two parts."""
    server = identity_of(files.section("host", client_certificates="require")).accept()
    client = client_of(files, version, company_certificate(curve, ExtendedKeyUsageOID.CLIENT_AUTH))
    client.handshake(b"")
    hello = client.output()
    assert not server.handshake(hello[:40])
    assert not server.handshake(hello[40:])
    client.handshake(server.output())
    shake_hands(client, server)
    assert server.decrypt(client.encrypt(b"hello")) == b"hello"


def test_tls_1_2_without_a_required_certificate_is_refused(files):
    server = identity_of(files.section("host", client_certificates="require")).accept()
    with pytest.raises(TlsError, match="did not return a certificate"):
        shake_hands(client_of(files, ssl.TLSVersion.TLSv1_2), server)


def test_only_our_own_ca_counts_for_expiry(files):
    """An unrelated expired CA in a bundle of CAs pages nobody."""
    bundle = halves(files.certificate("old", issuer="other", expired=True))[1] + files.ca()
    own = files.write(files.certificate("host"))
    section = TlsSection(mode="enforcing", certificate_file=own, ca_file=files.write(bundle))
    assert TlsNetwork(None, section).first_to_expire()["ca"].subject == "ours"


def test_pinned_certificates_in_ca_file_have_fingerprints_and_only_ours_expires(files):
    own = files.certificate("host")
    pinned = halves(files.certificate("old", expired=True))[1] + halves(own)[1]
    section = TlsSection(
        mode="enforcing", certificate_file=files.write(own), ca_file=files.write(pinned)
    )
    network = TlsNetwork(None, section)
    expected = [read_certificate(der) for der in split_pem(pinned)]
    assert [each.fingerprint for each in expected] == network.known()["ca"]
    assert {"server": expected[1], "ca": expected[1]} == network.first_to_expire()


def test_a_damaged_certificate_among_good_ones_is_named(files):
    damaged = BEGIN + b"-----\nMIIB\n-----END CERTIFICATE-----\n"
    with pytest.raises(ConfigError, match=r"ca_file \S+pem: a certificate is damaged"):
        loaded(files, files.certificate("host"), files.ca() + damaged)


def test_expiry_and_reloads_need_no_cryptography(files, monkeypatch):
    section = files.section("host", expired=True)
    renewed = files.certificate("host")
    expected = read_certificate(split_pem(renewed)[0])
    hide_cryptography(monkeypatch)
    network = TlsNetwork(None, section)
    assert network.expiries()["server"] == LONG_AGO.timestamp()
    Path(section.certificate_file).write_bytes(renewed)
    network.reload()
    assert expected.expires_s == network.expiries()["server"]
    assert [expected.fingerprint] == network.known()["certificate"]


@pytest.mark.parametrize(
    ("name", "options", "text"),
    [
        ("host", {"issuer": "other"}, "signed by a CA that is not in ca_file"),
        ("elsewhere", {}, "its certificate is not for host"),
        ("host", {"expired": True}, "has expired: renew it"),
    ],
)
def test_refusal_names_its_cause_without_cryptography(files, monkeypatch, name, options, text):
    server = identity_of(files.section(name, **options)).accept()
    client = files.client().connect("host")
    hide_cryptography(monkeypatch)
    with pytest.raises(TlsError, match=text):
        shake_hands(client, server)


def test_every_mistake_of_the_section_is_listed():
    """The check reads no file, so that it can run on another machine."""
    text = '[tls]\nmode = "Enforcing"\nplaintext_from = "10.0.0.1/8"\nnames = {"10.0.0.1" = ""}'
    with pytest.raises(ConfigError, match=r"(?s)certificate_file.*ca_file.*host bits.*empty name"):
        load(BrokerConfig, text, {}, check)
    text = '[tls]\nmode = "enforcing"\ncertificate_file = "a"\nca_file = "b"\n'
    assert load(BrokerConfig, text, {}, check).tls.is_on
    with pytest.raises(ConfigError, match=r"needs its peer in tls\.plaintext_from"):
        load(BrokerConfig, text + "[classic]\nserve = true", {}, check)


@pytest.mark.slow
def test_missing_certificate_is_reported_in_one_line(tmp_path):
    """It exits with code 1."""
    (tmp_path / "n.toml").write_text(
        'listen = "127.0.0.1:0"\ndata = "data"\n[http]\naddress = ""\n'
        '[tls]\nmode = "permissive"\ncertificate_file = "gone.pem"\nca_file = "ca.pem"'
    )
    command = [sys.executable, "-m", "broker_trio", "nameserver", "--config", "n.toml"]
    done = subprocess.run(
        command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False
    )
    assert (done.returncode, done.stderr.count("\n")) == (1, 1)
    assert "certificate_file gone.pem: No such file" in done.stderr


def test_both_keys_of_a_pair_count_while_their_files_change_places(tmp_path):
    """A short, missing or unreadable file changes nothing."""
    old, new, keys = b"o" * 16, b"n" * 16, PairKeys()
    first, second = tmp_path / "key", tmp_path / "next"
    settings = ReplicationSection(key_file=str(first), next_key_file=str(second))
    for change, expected in (
        (lambda: first.write_bytes(old), (old,)),
        (lambda: second.write_bytes(new), (old, new)),
        (lambda: first.write_bytes(new), (new, old)),
        (lambda: second.write_bytes(old), (new, old)),
        (second.unlink, (new,)),
    ):
        change()
        keys.read(settings, read_file)
        assert keys.all == expected
    for change, text in (
        (second.touch, "next holds 0 bytes"),
        (first.unlink, "key: No such file"),
        (first.mkdir, "key: Not a regular file"),
    ):
        change()
        with pytest.raises(ConfigError, match=text):
            keys.read(settings, read_file)
        assert keys.all == (new,)
