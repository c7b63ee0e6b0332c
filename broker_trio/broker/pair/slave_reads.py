"""Decides which requests a slave serves, and whether a consumer reads at the master or a slave.

The handlers of pulls and of admin requests consult `SlaveReads`. A slave treats requests as follows
(broker 0 is the master):

                 master attached                          master away
    pull         what is here is served; nothing here:    served, held, woken like a master's
                 PULL_RETRY_IMMEDIATELY (20) at broker 0
    offset       committed, and forwarded to the master   committed, and sent to it on its return
    send         NO_PERMISSION (16) with state and epoch  16
    admin        16: topics, groups, resets are changed   16
                 at the master and arrive here
    delete topic acknowledged, and left to the master     16

A slave never corrects a consumer's offset: later messages may be on their way, and the master may
still have earlier ones. Only a master returns PULL_OFFSET_MOVED (21). On a slave such a pull waits,
or is redirected after a moment, because a client that knows no master would ask again at once.

Each pull's response suggests a broker for the next pull. A *loaded master* is one whose disk or
event loop is busy. The suggestion depends on the lag in bytes (`far` = pull.far_behind_bytes):

    0 ........ far/32 ............... far/16 .................. far ..............
    master     a slave's consumer     a loaded master           the master sends it
               may stay there         sends it to the slave     to the slave always

The gap keeps consumers from being sent to and fro. Only a slave in sync is suggested, by its own
id. A group whose `whichBrokerWhenConsumeSlowly` is 0 stays at the master.
"""

from collections.abc import Callable
from typing import Final, Protocol, final

from broker_trio.model.codes import RequestCode, ResponseCode, is_our_client
from broker_trio.model.errors import Refused
from broker_trio.model.group import SubscriptionGroupConfig
from broker_trio.model.route import MASTER_ID
from broker_trio.remoting.dispatch import Request, Response

REDIRECT_MS: Final = 500  # how long a slave holds a pull before it redirects it to the master
LOADED_SHARE: Final = 16  # a loaded master redirects consumers that lag by `far` / 16
STAY_SHARE: Final = 32  # a slave keeps consumers that lag by `far` / 32


class MasterFlag(Protocol):
    """Says whether this broker is the master."""

    @property
    def is_master(self) -> bool: ...


class SlaveStream(Protocol):
    """Has the attached master as its `source`, or None."""

    @property
    def source(self) -> object | None: ...


@final
class SlaveReads:
    """Decides how a replica serves clients in its role. `replica_id` is its id as a slave."""

    def __init__(
        self,
        role: MasterFlag,
        slave: SlaveStream,
        replica_id: int,
        mode: str,
        refuse: Callable[[], Refused | None],
        in_sync: Callable[[], int],
    ) -> None:
        """`refuse` returns why writes are refused, `in_sync` the id of a slave in sync, or 0."""
        self._role = role
        self._slave = slave
        self._refuse = refuse
        self._in_sync = in_sync
        self._replica_id = replica_id
        self._mode = mode

    @property
    def is_master(self) -> bool:
        """Return whether this is the master, which corrects offsets and accepts changes."""
        return self._role.is_master

    @property
    def redirects(self) -> bool:
        """Return whether this is a slave whose master is attached and should serve clients."""
        return not self._role.is_master and self._slave.source is not None

    def refusal(self) -> Refused | None:
        """Return why this replica may not act as the master now, or None."""
        return self._refuse()

    def reads_at(
        self, behind: int, far: int, group: SubscriptionGroupConfig, *, loaded: bool
    ) -> int:
        """Return the broker id to suggest to a consumer that lags by `behind` bytes.

        A master suggests its slave if the lag is large, the slave is in sync, and the group allows
        it. An attached slave suggests itself until the lag is small. In all other cases the result
        is the group's usual broker, which by default is the master.
        """
        if self._role.is_master:
            wanted = behind > (far // LOADED_SHARE if loaded else far)
            slave = self._in_sync() if wanted and group.which_broker_when_consume_slowly else 0
            return slave or group.broker_id
        if self._slave.source is not None and behind > far // STAY_SHARE:
            return self._replica_id
        return group.broker_id

    @property
    def broker_id(self) -> int:
        return MASTER_ID if self._role.is_master else self._replica_id

    @property
    def broker_role(self) -> str:
        """Return the role by Apache's name for it."""
        if not self._role.is_master:
            return "SLAVE"
        return "SYNC_MASTER" if self._mode == "sync" else "ASYNC_MASTER"

    def intercept_change(self, request: Request) -> Response | None:
        """Return None if this broker may change topics, groups or offsets, as a master may.

        A slave raises `Refused`, or returns its response to a change that its master makes.
        """
        if self._is_left_to_master(request):
            return Response()
        if not self._role.is_master:
            why = self._refuse()
            text = why.remark if why is not None else "this broker is not the master"
            name = RequestCode(request.command.code).name
            raise Refused(
                ResponseCode.NO_PERMISSION, f"{name} is only served by the master: {text}"
            )
        return None

    def _is_left_to_master(self, request: Request) -> bool:
        """Return whether this is the slave's share of a deletion that the master gets too.

        `mqadmin deleteSubGroup` deletes the group's topics at every replica, and gives up at the
        first refusal. Our client asks only masters, so it must learn that its route is stale.
        """
        command = request.command
        if command.code != RequestCode.DELETE_TOPIC_IN_BROKER:
            return False
        return self.redirects and not is_our_client(command.language)
