"""Reads addresses, `host:port` with IPv6 in brackets, alone or as a list.

"ns1; ns2:9876 "                ("ns1:9876", "ns2:9876")    RocketMQ's `;`, commas and blanks
"rocketmq://ns1:9876,ns2"       the same                    the URL of the Python client
["[::1]", "ns2:9876;ns3"]       ("[::1]:9876", "ns2:9876", "ns3:9876")
"""

import re
from collections.abc import Iterable
from ipaddress import ip_address
from typing import Final

SCHEME: Final = "rocketmq://"
TLS_SCHEME: Final = "rocketmqs://"
EXAMPLE: Final = "10.0.0.7:9876"
PORT_MAX: Final = 65_535
SHOWN_MAX: Final = 200
"""Characters of a refused value that the error text repeats."""

_SEPARATORS: Final = re.compile(r"[;,\s]+")
_NAME: Final = re.compile(r"[^\W_](?:[\w.-]*\w)?\.?\Z|_[\w.-]*\w\Z")
_DIGITS: Final = re.compile(r"[0-9]{1,5}\Z")
_LONE_PORT: Final = re.compile(r"[0-9]{2,5}\Z")
"""Digits alone are the port of `host 9876`, written with a blank; no host has such a name."""


def read_addresses(value: str | Iterable[str], default_port: int | None = None) -> tuple[str, ...]:
    """Read a list of addresses without repetitions; `default_port` completes those without one.

    An empty value gives an empty tuple. Raises `ValueError` for the first text that is no address.
    """
    return tuple(dict.fromkeys(read_each_address(value, default_port)))


def read_cluster_url(value: str | Iterable[str], default_port: int) -> tuple[tuple[str, ...], bool]:
    """Read a client's nameservers, and whether `rocketmqs://` asks for TLS. Raises `ValueError`."""
    texts = [value] if isinstance(value, str) else list(value)
    if any("@" in text or "?" in text for text in texts):  # the error must not repeat the secret
        raise ValueError(
            "an address must not contain an account or a secret, since addresses end up in logs; "
            "give a user and a secret file"
        )
    plain = [re.sub(TLS_SCHEME, SCHEME, text, flags=re.IGNORECASE) for text in texts]
    return read_addresses(plain, default_port), plain != texts


def read_each_address(value: str | Iterable[str], default_port: int | None = None) -> list[str]:
    """Read a list of addresses with repetitions, for callers that report them as a mistake."""
    texts = [value] if isinstance(value, str) else value
    parts = [part for text in texts for part in _SEPARATORS.split(_strip_scheme(text))]
    return [read_address(part, default_port) for part in parts if part]


def read_address(text: str, default_port: int | None = None) -> str:
    """Read one address as `host:port`. Raises `ValueError`."""
    host, port = split_address(_strip_scheme(text), default_port)
    if port == 0:
        raise ValueError(f"{_quote_text(text)}: cannot connect to port 0; write it as {EXAMPLE}")
    return join_address(host, port)


def split_address(text: str, default_port: int | None = None) -> tuple[str, int]:
    """Read a host, without brackets, and a port, which may be 0. Raises `ValueError`."""
    bare = text.strip()
    if "://" in bare:
        scheme = bare.partition("://")[0]
        raise ValueError(
            f"{_quote_text(text)}: {scheme}:// is not allowed here; write it as {EXAMPLE}"
        )
    host, colon, port = _parts(bare)
    if ":" in host and not host.startswith("["):
        raise ValueError(
            f"{_quote_text(text)}: an IPv6 address is written in brackets, as in [2001:db8::1]:9876"
        )
    if not colon:
        if default_port is None or not host:
            raise ValueError(f"{_quote_text(text)} is not host:port; write it as {EXAMPLE}")
        port = str(default_port)
    if _DIGITS.match(port) is None or int(port) > PORT_MAX:
        raise ValueError(
            f"{_quote_text(text)} is not host:port: "
            f"{_quote_text(port)} is not a port from 1 to {PORT_MAX}"
        )
    return read_host(host), int(port)


def read_host(text: str) -> str:
    """Read a host's name or IP address; IPv6 loses its brackets. Raises `ValueError`."""
    host = text.strip()
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
        is_host = is_ipv6(host)
    else:
        is_name = _NAME.match(host) is not None and _LONE_PORT.match(host) is None
        is_host = is_name or is_ipv6(host)
    if not is_host:
        raise ValueError(
            f"{_quote_text(text)} is not a host; write a name or an IP address, as 10.0.0.7"
        )
    return host


def join_address(host: str, port: int) -> str:
    """The text of an address; a host with colons is IPv6 and gets brackets."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def is_ip(host: str) -> bool:
    """Whether a host without brackets is an IP address, and no name."""
    try:
        ip_address(host)
    except ValueError:
        return False
    return True


def is_ipv6(host: str) -> bool:
    """Whether a host without brackets is an IPv6 address."""
    return ":" in host and is_ip(host)


def _parts(text: str) -> tuple[str, str, str]:
    """Split into host, colon and port; a text that ends with a bracket has no port."""
    if text.endswith("]") or ":" not in text:
        return text, "", ""
    return text.rpartition(":")


def _strip_scheme(text: str) -> str:
    """The text without a leading `rocketmq://` and without slashes at its end."""
    bare = text.strip()
    if bare[: len(SCHEME)].lower() == SCHEME:
        bare = bare[len(SCHEME) :]
    return bare.rstrip("/")


def _quote_text(text: str) -> str:
    return repr(text if len(text) <= SHOWN_MAX else f"{text[:SHOWN_MAX]}…")
