"""Provides a fake pair that also answers doctor's requests."""

from broker_trio.model.codes import RequestCode, ResponseCode
from broker_trio.wire.bodies.route import encode_topic_list
from broker_trio.wire.frames.command import Command
from tests.unit.cli.pair.fake_pair import ADDRESSES, FakePair
from tests.unit.client.fake_net import no, yes


class Asked(FakePair):
    """A pair whose nameservers tell doctor's other requests something; `lone`: its brokers know of
    no pair."""

    lone = False

    def respond(self, address: str, command: Command) -> Command:
        if command.code == RequestCode.GET_ALL_TOPIC_LIST_FROM_NAMESERVER:
            return yes(encode_topic_list(["orders"], command.serialize))
        if self.lone and command.code == RequestCode.PAIR_STATUS and address in ADDRESSES.values():
            return no(ResponseCode.REQUEST_CODE_NOT_SUPPORTED)
        return super().respond(address, command)
