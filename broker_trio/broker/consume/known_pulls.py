"""Answers pulls that have a learnt form (`learnt_forms.py`) and find messages in memory.

The pulls of one consumer from one topic differ only in their queue and offsets. The form saves
decoding the header and encoding the answer; each pull still passes every check of `pull.py`.
"""

from typing import Final, NamedTuple, final

import msgspec
from msgspec.structs import replace

from broker_trio.access.gate import AccessGate
from broker_trio.broker.consume.pull import ANSWER_NAMES, PullRequests
from broker_trio.broker.learnt_forms import LearntForms
from broker_trio.model.codes import RequestCode
from broker_trio.remoting.dispatch import Served, Session
from broker_trio.remoting.limits import RemotingLimits
from broker_trio.wire.forms.answers import AnswerForm, answer_form, fill_head
from broker_trio.wire.forms.requests import CutRequest, Varying, cut_request
from broker_trio.wire.frames.command import Command, Ext, Serialize
from broker_trio.wire.headers.base import from_ext
from broker_trio.wire.headers.pull import PullMessageRequestHeader

PULL_CODES: Final = (int(RequestCode.PULL_MESSAGE), int(RequestCode.LITE_PULL_MESSAGE))
IN_PULLS: Final = Varying(("commitOffset", "queueId", "queueOffset"))


class PullFacts(NamedTuple):
    """What the pulls of one form share."""

    code: int
    header: PullMessageRequestHeader
    answer: AnswerForm


@final
class KnownPulls(LearntForms[PullFacts, CutRequest]):
    """Answers the pulls of a form, one at a time."""

    def __init__(self, pull: PullRequests, gate: AccessGate | None, limits: RemotingLimits) -> None:
        super().__init__(IN_PULLS, cut_request, gate, limits)
        self._pull = pull
        sample: Ext = dict.fromkeys(ANSWER_NAMES, "0")
        self._answers = [answer_form(one, sample, ANSWER_NAMES) for one in Serialize]

    def _facts_of(self, command: Command) -> PullFacts | None:
        try:
            header = from_ext(command.ext, PullMessageRequestHeader)
        except msgspec.ValidationError:
            return None
        if not self._pull.may_find_at_once(command.code, header):
            return None
        return PullFacts(command.code, header, self._answers[command.serialize])

    def _serve(self, session: Session, facts: PullFacts, cut: CutRequest) -> Served | None:
        code, header, answer = facts
        _, size, opaque, (commit, queue_id, offset), _, _ = cut
        header = replace(header, commit_offset=commit, queue_id=queue_id, queue_offset=offset)
        if (found := self._pull.find_at_once(header)) is None:
            return None
        values, result = found
        head = fill_head(answer, opaque, values, result.bytes)
        return Served(code, 1, size, [head, *result.records])
