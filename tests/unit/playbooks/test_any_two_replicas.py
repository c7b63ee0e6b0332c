"""Any of three replicas can be removed, so a pair may have any two of the broker_ids 0, 1 and 2."""

from typing import Any

import pytest
from ansible.parsing.dataloader import DataLoader
from ansible.template import Templar, trust_as_template

from tests.unit.client.admin.pairs import views
from tests.unit.playbooks.inventories import SETTINGS, Found, cluster, pair_of
from tests.unit.playbooks.playbooks import PLAYBOOK_FILES, PLAYBOOKS, filters, tree

f = filters()


def with_stores(found: Found, **has_store: bool) -> Found:
    """Give these hosts the facts of preflight. The others were not read."""
    hostvars, _ = found
    for host, is_deployed in has_store.items():
        (instance,) = f.instances_of(hostvars[host])
        stores = ["/srv/of-another-broker", *([instance["data"]] if is_deployed else [])]
        hostvars[host]["host_now"] = {"facts": {"stores_begun": stores}}
    return found


@pytest.mark.parametrize("ids", [(0, 1), (0, 2), (1, 2), (2, 1)])
def test_any_two_ids_get_no_problem_and_no_note_on_them(ids: tuple[int, int]) -> None:
    found = pair_of(*ids)
    assert f.cluster_problems(*found, SETTINGS) == []
    assert not any("broker_id" in note for note in f.preflight_notes(*found))


@pytest.mark.parametrize("number", [1, 2])
def test_lone_replica_needs_id_0(number: int) -> None:
    found = cluster(a={"broker_name": "broker-a", "broker_id": number})
    (problem,) = f.cluster_problems(*found, SETTINGS)
    assert f"has one replica, which needs broker_id 0; has {number} on a" in problem


def test_equal_ids_above_0_are_refused() -> None:
    assert "need different broker_ids" in f.cluster_problems(*pair_of(1, 1), SETTINGS)[0]


def test_new_pair_without_id_0_is_refused() -> None:
    (problem,) = f.first_master_problems(*with_stores(pair_of(1, 2), a0=False, a1=False))
    assert "would get no master without broker_id 0; has 1 on a0, 2 on a1" in problem
    assert f.first_master_problems(*with_stores(pair_of(0, 2), a0=False, a1=False)) == []


@pytest.mark.parametrize("has_store", [{"a0": False, "a1": True}, {"a0": False}, {}])
def test_pair_that_has_or_may_have_a_store_is_not_new(has_store: dict[str, bool]) -> None:
    assert f.first_master_problems(*with_stores(pair_of(1, 2), **has_store)) == []


def test_only_playbooks_that_promote_a_restored_store_accept_a_new_pair_without_id_0() -> None:
    texts = {path.name: path.read_text() for path in PLAYBOOK_FILES}
    excused = {name for name, text in texts.items() if "preflight_restores: true" in text}
    assert excused == {name for name, text in texts.items() if "start_restored.yml" in text}


def test_restored_replica_is_promoted_unless_it_creates_its_pair_by_itself() -> None:
    replicas = views.emptied(1), views.emptied(2)
    unknown = views.printed(views.view(*replicas, held=None))
    assert f.master_state(unknown, "broker-a/1") == ""
    assert f.master_state(unknown, "broker-a/2") == "none"
    assert f.master_state(views.printed(views.view(*replicas)), "broker-a/2") == "other"
    unasked = views.printed(views.view(*replicas, nameserver_count=0))
    assert f.master_state(unasked, "broker-a/2") == ""


def test_switchover_without_a_master_names_replicas_that_exist() -> None:
    hostvars, groups = pair_of(2, 1)
    plan = f.switchover_masters("", "broker-a", f.all_instances(hostvars, groups["brokers"]))
    assert (plan["from"], plan["to"]) == ("broker-a/2", "broker-a/3")


def evaluate(playbook: str, name: str, instances: list[Any], **variables: Any) -> Any:
    """Return a variable of the playbook's plays, for an inventory with these instances."""
    listing = "hostvars | broker_trio.cluster.all_instances(groups['brokers'])"
    for play in tree(PLAYBOOKS / playbook):
        if name in play.get("vars", {}):
            for key, text in play["vars"].items():
                variables[key] = trust_as_template(text.replace(listing, "instances"))
    templar = Templar(DataLoader(), variables | {"instances": instances})
    return templar.template(variables[name])


@pytest.mark.medium
@pytest.mark.parametrize(("ids", "first"), [((0, 1), "a0"), ((2, 0), "a1"), ((2, 1), "a1")])
def test_store_is_restored_on_the_lowest_id(ids: tuple[int, int], first: str) -> None:
    hostvars, groups = pair_of(*ids)
    members = f.all_instances(hostvars, groups["brokers"])
    assert evaluate("restore.yml", "restore_first", members, pair_members=members)["host"] == first
    plan = {"backups": {"broker-a": {}}}
    for host in groups["brokers"]:
        mine = evaluate(
            "recover.yml", "recover_mine", members, recover_plan=plan, inventory_hostname=host
        )
        assert len(mine) == (host == first)
