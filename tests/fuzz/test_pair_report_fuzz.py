"""A garbled `pair status --json` gives the playbooks a verdict, or an error that they report."""

import json
import random

import msgspec

from broker_trio.client.admin.pairs.report import read_view
from broker_trio.client.admin.pairs.verdict import verdict
from tests.fuzz.mutate import forge, survives
from tests.seeds import short_and_long
from tests.unit.cli.commands import Run
from tests.unit.cli.pair.fake_pair import NAME, NAMESERVERS, FakePair


def judge_report(data):
    verdict(read_view(data))


@short_and_long(1, 100, 10_000)
def test_forged_report_gives_a_verdict_or_a_decode_error(seed, rounds):
    run = Run(FakePair().connect, ("-n", ";".join(NAMESERVERS)))
    report = json.loads(run("pair", "status", NAME, "--json").stdout)
    rng = random.Random(seed)
    forged = (forge(rng, report, msgspec.json.encode) for _ in range(rounds))
    assert {survives(judge_report, one, msgspec.DecodeError) for one in forged} == {True, False}
