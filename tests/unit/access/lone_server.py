"""The access control of one server, without a network: requests go straight to it."""

import random
from types import SimpleNamespace

from broker_trio.access.control import AccessControl
from broker_trio.model.access.account import CLUSTER_USER, Account
from broker_trio.model.access.config import AuthSection
from broker_trio.model.access.secret import Secret
from broker_trio.model.errors import Refused
from broker_trio.remoting.dispatch import Dispatcher, Request, error_response
from broker_trio.sim.clock import ManualClock
from broker_trio.sim.disk import SimDisk
from broker_trio.timeline.recorder import EventRecorder
from broker_trio.wire.access.signing import Signer
from broker_trio.wire.frames.command import Command
from tests.unit.access.rig import account
from tests.unit.broker.fakes import FakeSession

CLUSTER = Account(CLUSTER_USER, Secret("the cluster secret"))
ROOT = account("root", type="Super")
SHOP = account("shop", "Topic:T* Pub", old_secret=Secret("the old secret"))


def sign(command, sender, by=""):
    return command if sender is None else Signer(sender.name, sender.secret, by=by)(command)


class LoneServer:
    """Without any account it has not met the other servers yet."""

    def __init__(self, *accounts, mode="enforcing", trusts_plaintext=False):
        self.clock = ManualClock()
        self.disk = SimDisk(random.Random(1))
        self.recorder = EventRecorder(self.clock, self.disk)
        config = SimpleNamespace(
            auth=AuthSection(mode=mode, inner_file="inner"),
            cluster_name="own",
            allow_insecure_listen=trusts_plaintext,
        )
        self.access = AccessControl(
            self.clock, self.disk, None, lambda _path: CLUSTER.secret.reveal().encode(), config,
            [], is_nameserver=False, recorder=self.recorder, server=self,
        )  # fmt: skip
        if accounts:
            self.access.load(accounts)
        self.gate, self.table, self.audit = self.access.gate, self.access.table, self.access.audit

    def begin(self, sender, code, body=b"", *, session=None, by="", **ext):
        command = sign(Command(code, ext=ext, body=body), sender, by)
        self.request = Request(session or FakeSession(is_tls=True), command, 0.0, lambda *_: None)
        return Dispatcher(self.access.routes(), self.gate).dispatch(self.request)

    async def ask(self, *arguments, **ext):
        result = self.begin(*arguments, **ext)
        try:
            return await result() if callable(result) else result
        except Refused as refusal:
            return error_response(refusal)
