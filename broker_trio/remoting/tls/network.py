"""Gives TLS to a server's connections as `[tls]` says, and reads its files again as they change.

Brokers, nameservers and proxies wrap their `Network`, the interface through which they listen and
connect, in a `TlsNetwork`. The files are the certificate and the CAs. Changed files are loaded
beside the old ones, which stay in use if that fails. Open connections go on either way.
"""

from typing import Final, final
from weakref import WeakSet

import structlog
import trio

from broker_trio.model.addresses import host_of
from broker_trio.model.certificate import RENEW, ROTATE_CA, Certificate
from broker_trio.model.errors import ConfigError
from broker_trio.model.tls import TlsSection
from broker_trio.remoting.tls.connect import name_to_check
from broker_trio.runtime import host
from broker_trio.runtime.seams import Clock, Listener, Network, ReadFile
from broker_trio.runtime.tls import openssl
from broker_trio.runtime.tls.seam import NO_TLS, Tls, TlsError, TlsIdentity
from broker_trio.runtime.tls.stream import HandshakeTurns, TlsStream

RELOAD_S: Final = 10.0
REPEAT_S: Final = 60.0  # a line about the same thing is logged no more often
LOGGED_MAX: Final = 100  # lines in that time, however many unauthenticated clients come
RELEASE_AFTER: Final = 100  # connections fewer than at the peak; OpenSSL held 40 KiB for each

log = structlog.get_logger("tls")


@final
class TlsNetwork:
    """A `Network` whose `connect` follows `tls.mode`. Raises `ConfigError` for unusable files.

    Its listeners give plain streams, since each protocol has its own way to refuse plaintext. The
    servers call `accept` for streams that begin with `HELLO`, the first byte of a TLS handshake.
    """

    def __init__(
        self,
        plain: Network,
        settings: TlsSection,
        read_file: ReadFile = host.read_file,
        tls: Tls = openssl.load,
    ) -> None:
        self.plain = plain
        self.settings = settings
        self.handshakes = {"ok": 0, "failed": 0, "plaintext_refused": 0}  # accepted connections
        self.is_current = True  # false while the files on disk do not load
        self._read_file = read_file
        self._tls = tls
        self._contents: tuple[bytes, bytes] | None = None
        self._identity: TlsIdentity | None = None
        self._accepted: WeakSet[TlsStream] = WeakSet()
        self._accepted_peak = 0
        self._logged: set[tuple[str, str]] = set()
        self._logged_until = float("-inf")
        if settings.is_on:
            self._load()

    async def listen(self, address: str) -> Listener:
        return await self.plain.listen(address)

    async def look_up(self, address: str) -> str:
        """Return the address as it is, because `connect` checks the certificate by its name."""
        await trio.lowlevel.checkpoint()
        return address

    async def connect(self, address: str) -> trio.abc.Stream:
        """Try TLS, then plaintext where that is allowed.

        A failure is not remembered: the peer may come back in another mode a second later.
        """
        if self._identity is None:  # TLS is disabled.
            return await self.plain.connect(address)
        session = self._identity.client.connect(name_to_check(address, self.settings.names))
        stream = TlsStream(await self.plain.connect(address), session)
        try:
            await stream.handshake(b"", HandshakeTurns())
        except BaseException as error:
            await trio.aclose_forcefully(stream)
            if not (
                isinstance(error, OSError) and self.settings.allows_plaintext(stream.peer_address)
            ):
                raise
            # A peer that speaks no TLS (`NO_TLS`) or just disconnects is expected here. Warn only
            # if TLS itself has failed, as with a refused certificate.
            if isinstance(error, TlsError) and str(error) != NO_TLS:
                self._warn("tls.fell_back_to_plaintext", address, str(error))
            return await self.plain.connect(address)
        return stream

    async def accept(
        self, plain: trio.abc.Stream, first: bytes, turns: HandshakeTurns
    ) -> TlsStream:
        """Accept a handshake that began with `first`; see `TlsStream.handshake`.

        Raises `trio.BrokenResourceError` if it fails. The caller closes `plain`.
        """
        assert self._identity is not None
        try:
            stream = TlsStream(plain, self._identity.accept())
        except TlsError as error:  # this server has no certificate to show
            self.handshakes["failed"] += 1
            if self._is_news("tls.unavailable", ""):
                log.warning("tls.unavailable", problem=str(error))
            raise trio.BrokenResourceError(str(error)) from error
        self._accepted.add(stream)
        self._accepted_peak = max(self._accepted_peak, len(self._accepted))
        try:
            await stream.handshake(first, turns)
        except BaseException as error:
            self.handshakes["failed"] += 1
            if not isinstance(error, OSError):
                raise
            cause = (
                str(error)
                if isinstance(error, TlsError)
                else "it disconnected; does it trust our CA?"
            )
            self._warn("tls.handshake_failed", stream.peer_address, cause)
            raise trio.BrokenResourceError(cause) from error
        self.handshakes["ok"] += 1
        return stream

    def refused_plaintext(self, peer: str) -> None:
        """Count and log a peer that was turned away for lack of TLS."""
        self.handshakes["plaintext_refused"] += 1
        self._warn("tls.plaintext_refused", peer, "it is not in tls.plaintext_from")

    def known(self) -> dict[str, list[str]]:
        """The fingerprints of the CAs and of the certificate in use, for rotations."""
        if self._identity is None:
            return {"ca": [], "certificate": []}
        return {
            "ca": [each.fingerprint for each in self._identity.authorities],
            "certificate": [self._identity.chain[0].fingerprint],
        }

    def first_to_expire(self) -> dict[str, Certificate]:
        """Return the certificate that expires first for each role, "server" and "ca".

        CAs that did not sign our certificate do not count.
        """
        if self._identity is None:
            return {}
        chain = self._identity.chain
        authorities = self._identity.authorities
        issuers = {each.issuer for each in chain}
        ours = [each for each in authorities if each.subject in issuers] or authorities
        return {
            role: min(certificates, key=lambda each: each.expires_s)
            for role, certificates in (("server", chain), ("ca", ours))
        }

    def expiries(self) -> dict[str, int]:
        """When the certificates of `first_to_expire` expire, in seconds since 1970."""
        return {role: each.expires_s for role, each in self.first_to_expire().items()}

    async def watch(self, clock: Clock) -> None:
        """Follow the files and release memory until cancelled; return if TLS is disabled."""
        while self.settings.is_on:
            for role, each in self.first_to_expire().items():
                if each.expires_s * 1_000 < clock.wall_ms() and self._is_news("expired", role):
                    advice = RENEW if role == "server" else ROTATE_CA
                    log.error("tls.expired", role=role, since=each.expires, advice=advice)
            await trio.sleep(RELOAD_S)
            self.reload()
            if self._accepted_peak - len(self._accepted) >= RELEASE_AFTER:
                self._accepted_peak = len(self._accepted)
                host.release_memory()

    def reload(self) -> None:
        """Use the files if they have changed and are good."""
        try:
            if self._load():
                log.info("tls.reloaded", **self.known())
        except ConfigError as error:
            if self._is_news("reload", str(error)) or self.is_current:
                log.error("tls.reload_failed", problem=str(error), in_use="the last good files")  # noqa: TRY400
            self.is_current = False
        else:
            self.is_current = True

    def _load(self) -> bool:
        contents = self._read("certificate_file"), self._read("ca_file")
        if contents == self._contents:
            return False
        self._identity = self._tls(self.settings, *contents)
        self._contents = contents
        return True

    def _read(self, setting: str) -> bytes:
        path = getattr(self.settings, setting)
        try:
            return self._read_file(path)
        except OSError as error:
            raise ConfigError(f"{setting} {path}: {error.strerror}") from error

    def _warn(self, event: str, peer: str, cause: str) -> None:
        if self._is_news(event, host_of(peer)):
            log.warning(event, peer=peer, cause=cause)

    def _is_news(self, event: str, about: str) -> bool:
        if (now := trio.current_time()) >= self._logged_until:
            self._logged = set()
            self._logged_until = now + REPEAT_S
        if (event, about) in self._logged or len(self._logged) >= LOGGED_MAX:
            return False
        self._logged.add((event, about))
        return True
