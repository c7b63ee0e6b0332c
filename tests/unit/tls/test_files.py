"""Certificates, keys and `[tls]` as people write them, and their mistakes."""

import ssl
import subprocess
import sys

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from broker_trio.broker.config import BrokerConfig, ReplicationSection, check
from broker_trio.broker.pair.stream.keys import PairKeys
from broker_trio.model.errors import ConfigError, RemoteProtocolError
from broker_trio.model.settings.load import load
from broker_trio.model.tls.certificate import read_certificate, read_certificates
from broker_trio.model.tls.settings import TlsSection
from broker_trio.remoting.tls.network import TlsNetwork
from broker_trio.runtime.host import read_file
from tests.fuzz.mutate import hunt
from tests.seeds import short_and_long
from tests.tls_files import identity_of

BEGIN = b"-----BEGIN CERTIFICATE"


def halves(pem: bytes) -> tuple[bytes, bytes]:
    return pem[: pem.index(BEGIN)], pem[pem.index(BEGIN) :]


def loaded(files, certificate: bytes, ca: bytes):
    return identity_of(
        TlsSection(certificate_file=files.write(certificate), ca_file=files.write(ca))
    )


def test_certificates_read_as_another_library_reads_them(files):
    """The CA expires after 2049, which DER writes in another form."""
    pem = files.certificate("a.example", "10.0.0.1", "fd00::1") + files.ca()
    ours = read_certificates(pem)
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
    for wrong, text in ((b"", "missing"), (other, "key values mismatch"), (encrypted, "encrypted")):
        with pytest.raises(ConfigError, match=rf"certificate_file \S+pem: .*{text}"):
            loaded(files, wrong + certificate, files.ca())


def test_only_our_own_ca_counts_for_expiry(files):
    """An expired stranger in a bundle of CAs pages nobody."""
    bundle = halves(files.certificate("old", issuer="other", expired=True))[1] + files.ca()
    own = files.write(files.certificate("host"))
    section = TlsSection(mode="enforcing", certificate_file=own, ca_file=files.write(bundle))
    assert TlsNetwork(None, section).first_to_expire()["ca"].subject == "ours"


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
def test_a_program_without_its_certificate_says_so_in_one_line(tmp_path):
    """It ends with exit code 1."""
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
