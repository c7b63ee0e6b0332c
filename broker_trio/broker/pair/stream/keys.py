"""Holds the key of a pair, and during a rotation a second one; reads their files as they change.

A master and its slave authenticate each other with this shared secret. Its files are named in the
section `[replication]`. To rotate it without a restart, both go through 3 steps:

            key_file   next_key_file
1. accept   old        new              a replica proves itself with the first key,
2. use      new        old              and accepts proofs made with either
3. drop     new        (no file)
"""

from typing import final

import structlog
import trio

from broker_trio.broker.config import ReplicationSection
from broker_trio.model.errors import ConfigError
from broker_trio.remoting.tls.network import RELOAD_S
from broker_trio.runtime.seams import ReadFile
from broker_trio.wire.replication import KEY_BYTES_MIN

log = structlog.get_logger("replication")


@final
class PairKeys:
    """The keys with which the replicas of a pair authenticate each other.

    `all` are the accepted keys, the one in use first; none for a broker without a pair.
    """

    def __init__(self, *keys: bytes) -> None:
        self.all = keys

    @property
    def in_use(self) -> bytes:
        return self.all[0]

    def read(self, settings: ReplicationSection, read_file: ReadFile) -> None:
        """Take the keys of the files. Raises `ConfigError`, and changes nothing then."""
        keys = []
        for name in ("key_file", "next_key_file"):
            path = getattr(settings, name)
            try:
                keys += [checked(read_file(path), name, path)] if path else []
            except OSError as error:
                if name == "key_file" or not isinstance(error, FileNotFoundError):
                    raise ConfigError(f"replication.{name} {path}: {error.strerror}") from error
        if len(set(keys)) < len(keys):  # a rotation has replaced only one of the two files so far
            keys += self.all
        self.all = tuple(dict.fromkeys(keys))[:2]

    async def watch(self, settings: ReplicationSection, read_file: ReadFile) -> None:
        """Reload the key files every `RELOAD_S`. Open connections are not affected."""
        problem = ""
        while settings.is_on:
            await trio.sleep(RELOAD_S)
            before = self.all
            last_problem = problem
            problem = ""
            try:
                self.read(settings, read_file)
            except ConfigError as error:
                problem = str(error)
            if problem and problem != last_problem:
                log.error("replication.keys_unreadable", problem=problem, in_use="the last ones")
            if self.all != before:
                log.info("replication.keys_reloaded", count=len(self.all))


def checked(key: bytes, setting: str, path: str) -> bytes:
    """Return the key. Raises `ConfigError` if it is short enough to be guessed."""
    if len(key) < KEY_BYTES_MIN:
        raise ConfigError(
            f"replication.{setting} {path} holds {len(key)} bytes, at least {KEY_BYTES_MIN} are "
            "needed: copy the other replica's file, or name a new one with 32 random bytes at both"
        )
    return key
