"""Names the cluster that a command asks, and the identity with which it asks."""

from dataclasses import dataclass, field
from functools import cached_property

from broker_trio.ops.connection.default_nameservers import unasked_nameservers
from broker_trio.ops.connection.identity import CommandIdentity
from broker_trio.remoting.client import Connect, connect_tcp


@dataclass(slots=True)
class CommandProgress:
    """Whether an earlier step of the command has changed the cluster."""

    has_changed: bool = False


@dataclass(frozen=True)
class ClusterTarget:
    """The cluster to connect to, and the timeout of a request. `connect` defaults to TCP."""

    nameservers: tuple[str, ...]
    timeout_s: float
    connect: Connect | None = None
    identity: CommandIdentity = field(default_factory=CommandIdentity)
    identity_words: tuple[str, ...] = ()  # the options that give another command this identity
    progress: CommandProgress = field(default_factory=CommandProgress, compare=False)

    @cached_property
    def is_default(self) -> bool:
        """Whether a command without `-n` asks these nameservers.

        It is cached because finding out reads files, and one report may advise a thousand commands.
        """
        return self.nameservers == unasked_nameservers()

    @property
    def connecting(self) -> Connect:
        """Opens a connection to an address of the cluster."""
        return self.identity.connect or self.connecting_plain

    @property
    def connecting_plain(self) -> Connect:
        """Opens a connection to an address of the cluster, without TLS."""
        return self.connect or connect_tcp
