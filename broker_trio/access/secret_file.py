"""Signs a server's own requests with the secret in a file, which may change while it runs.

The cluster secret's file is the setting `auth.inner_file`. During a rotation that file has several
secrets: the first one signs, and all are accepted.
"""

from typing import Final, final

import structlog
import trio

from broker_trio.model.access.account import CLUSTER_USER
from broker_trio.model.access.config import AuthSection
from broker_trio.model.access.secret import Secret, known_as, read_secrets
from broker_trio.model.errors import ConfigError
from broker_trio.runtime.seams import ReadFile
from broker_trio.wire.access.signing import Signer, SigningKey
from broker_trio.wire.frames.command import Command

RELOAD_S: Final = 5.0
SECRETS_MAX: Final = 4  # each wrong signature is compared with all of them

log = structlog.get_logger("access")


@final
class SigningFile:
    """Holds the secrets of one file, and signs requests with the first of them.

    `keys` has all secrets, for checking signatures. Without a path nothing is signed.

    Raises `ConfigError` if the file is unusable at the start; later the last good one stays in use.
    """

    def __init__(self, user: str, setting: str, path: str, read_file: ReadFile) -> None:
        self.keys: list[tuple[Secret, SigningKey]] = []
        self._user = user
        self._setting = setting
        self._path = path
        self._read_file = read_file
        self._signer: Signer | None = None
        if path:
            self._load()

    def sign(self, command: Command) -> Command:
        return command if self._signer is None else self._signer(command)

    def known(self) -> list[str]:
        """Return a fingerprint of each secret, which can be reported without revealing it."""
        return [known_as(secret.reveal().encode()) for secret, _ in self.keys]

    async def watch(self) -> None:
        """Reload the file every `RELOAD_S`, until cancelled."""
        problem = ""
        if not self._path:
            await trio.sleep_forever()
        while True:
            await trio.sleep(RELOAD_S)
            before = self.known()
            try:
                self._load()
                problem = ""
            except ConfigError as error:
                if str(error) != problem:
                    log.error("secrets.reload_failed", problem=str(error))  # noqa: TRY400
                problem = str(error)
            if self.known() != before:
                log.info("secrets.reloaded", setting=self._setting, count=len(self.keys))

    def _load(self) -> None:
        where = f"{self._setting} {self._path}"
        try:
            secrets = read_secrets(self._read_file(self._path))
        except OSError as error:
            raise ConfigError(f"{where}: {error.strerror}") from error
        except ValueError as error:
            raise ConfigError(f"{where}: {error}") from error
        if len(secrets) > SECRETS_MAX:
            raise ConfigError(f"{where} holds {len(secrets)} secrets, limit {SECRETS_MAX}")
        self.keys = [(secret, SigningKey(secret)) for secret in secrets]
        self._signer = Signer(self._user, secrets[0])


def cluster_identity(auth: AuthSection, read_file: ReadFile) -> SigningFile:
    """The identity that the servers of a cluster share."""
    return SigningFile(
        CLUSTER_USER, "auth.inner_file", auth.inner_file if auth.is_on else "", read_file
    )
