"""Any change of an alert, and any rule file, is named by preflight or gives valid YAML."""

import random

import yaml

from playbooks.plugins.plugin_utils.rmq_inventory.alerts import (
    list_alert_problems,
    tuned_rules,
    with_own_groups,
)
from tests.fuzz.mutate import mutate, reshape
from tests.seeds import short_and_long

RULES = """\
groups:
  - name: ours
    rules:
      - alert: MemoryNearLimit
        expr: vector(1)
        for: 5m
        labels: {severity: ticket}
      - alert: ConsumerLagAge
        expr: vector(1)
        for: 5m
        labels: {severity: ticket}
"""
CHANGES = {
    "MemoryNearLimit": {"threshold": "90%", "for": "10 minutes", "severity": "page"},
    "ConsumerLagAge": {"threshold": "2h", "enabled": True},
    "ConsumerLagHuge": {"threshold": "10,000"},
    "PairDegraded": False,
}
OWN_FILE = b"""\
groups:
  - name: shop
    rules:
      - {alert: NoOrders, expr: "sum(orders) == 0", labels: &ours {weekend: off}}
      - {alert: NoRefunds, expr: "sum(refunds) == 0", labels: *ours}
"""


def is_change_accepted(changes):
    variables = {"prometheus_alerts": changes}
    if list(list_alert_problems(variables)):
        return False
    [group] = yaml.safe_load(tuned_rules(RULES, variables))["groups"]
    assert all(rule.keys() == {"alert", "expr", "for", "labels"} for rule in group["rules"])
    return True


@short_and_long(1, 30, 2_000)
def test_forged_change_of_an_alert_is_named_or_keeps_the_rules_intact(seed, rounds):
    rng = random.Random(seed)
    names = rng.choices(list(CHANGES), k=rounds)
    forged = ({name: reshape(rng, CHANGES[name])} for name in names)
    assert set(map(is_change_accepted, forged)) == {True, False}


@short_and_long(1, 20, 1_000)
def test_mutated_rule_file_is_named_or_joins_our_rules(seed, rounds, tmp_path):
    path = tmp_path / "shop.yml"
    variables = {"prometheus_rule_files": [str(path)]}

    def is_accepted(content):
        path.write_bytes(content)
        if list(list_alert_problems(variables)):
            return False
        assert yaml.compose(with_own_groups(RULES, variables)), content
        return True

    rng = random.Random(seed)
    mutants = (mutate(rng, OWN_FILE, [OWN_FILE]) for _ in range(rounds))
    assert set(map(is_accepted, mutants)) == {True, False}
