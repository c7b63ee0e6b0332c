"""Reads names and expiry of a certificate that OpenSSL refused, for the error message.

The module ssl does not decode such a certificate. This needs `cryptography`, so it is imported only
after a refusal; without the package the message is a shorter one.
"""

import warnings

from cryptography import x509
from cryptography.x509.oid import NameOID

from broker_trio.model.certificate import Certificate, fingerprint_of, printable


def read_certificate(der: bytes) -> Certificate:
    """Read the names and the expiry of a certificate.

    Raises `ValueError` for anything but one certificate.
    """
    try:
        # A peer must not be able to write to our stderr by a certificate that bends the rules.
        with warnings.catch_warnings(action="ignore"):
            parsed = x509.load_der_x509_certificate(der)
            return Certificate(
                subject=_read_common_name(parsed.subject),
                issuer=_read_common_name(parsed.issuer),
                names=_host_names(parsed),
                expires_s=max(0, int(parsed.not_valid_after_utc.timestamp())),
                fingerprint=fingerprint_of(der),
            )
    except Exception as error:  # its errors for damaged fields have no common base class
        raise ValueError(f"a certificate is damaged: {error}") from error


def _read_common_name(name: x509.Name) -> str:
    """The common name; without one, all parts of the name."""
    parts = name.get_attributes_for_oid(NameOID.COMMON_NAME) or list(name)
    return printable(", ".join(str(part.value) for part in parts))


def _host_names(certificate: x509.Certificate) -> tuple[str, ...]:
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return ()
    hosts = [name for name in names if isinstance(name, x509.DNSName | x509.IPAddress)]
    return tuple(printable(str(host.value)) for host in hosts)
