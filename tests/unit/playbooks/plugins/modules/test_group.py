"""Consumer groups as inventory data: made, changed, gone, and what a dry run says of each."""

import json
from typing import Any

from tests.unit.playbooks.modules import Played, run
from tests.unit.playbooks.plugins.modules.broker_list import BROKERS

GROUP_PARAMS = {
    "retries": 16, "ordered": False, "enabled": True, "coming": [], "even_with_messages": False,
}  # fmt: skip


def group_at(**rows: dict[str, Any]) -> dict[str, tuple[int, str, str]]:
    """What brokers have of the group billing; none of them where no row is given."""
    reported = [{"broker": broker, **row} for broker, row in rows.items()]
    paused_on = [broker for broker, row in rows.items() if row is PAUSED]
    described = {"brokers": reported, "paused_on": paused_on}
    return {
        "group list": (0, json.dumps({"groups": ["billing"] if rows else []}), ""),
        "group describe billing": (0, json.dumps(described), ""),
        "cluster list": (0, BROKERS, ""),
    }


AS_WANTED = {"retries": 16, "ordered": False, "enabled": True}
PAUSED = {**AS_WANTED, "enabled": False}


def group(rows: dict[str, Any], **more: Any) -> Played:
    played = Played(
        group_at(**rows), name="billing", **{**GROUP_PARAMS, "state": "present", **more}
    )
    run("rmq_group", played)
    return played


def test_a_group_is_made_everywhere_and_then_unchanged() -> None:
    """Nobody has it: one creation for all; everybody has it as wanted: none."""
    made = group({})
    assert made.result["changed"]
    assert made.asked[-1] == "group create billing --retries 16"
    again = group({"a": AS_WANTED, "b": AS_WANTED})
    assert not again.result["changed"]
    assert [each for each in again.asked if "create" in each or "change" in each] == []


def test_filter_wait_is_applied_only_if_the_inventory_names_it() -> None:
    waiting = {"a": {**AS_WANTED, "filter_wait_s": 600}, "b": {**AS_WANTED, "filter_wait_s": 600}}
    assert not group(waiting).result["changed"]
    assert not group(waiting, filter_wait_s=600).result["changed"]
    assert "--filter-wait 0 " in group(waiting, filter_wait_s=0).asked[-1]
    assert group({}, filter_wait_s=600).asked[-1].endswith("--retries 16 --filter-wait 600")


def test_a_group_that_differs_is_changed_and_check_mode_shows_it() -> None:
    """Before and after of each broker; a dry run only asks what a change would do."""
    rows = {"a": AS_WANTED, "b": {**AS_WANTED, "retries": 3}}
    dry_run = group(rows, check_mode=True)
    assert dry_run.result["changed"]
    assert dry_run.result["diff"]["before"]["b"]["retries"] == 3
    assert dry_run.result["diff"]["after"]["b"]["retries"] == 16
    change = "group change billing --retries 16 --unordered --enable"
    assert [each for each in dry_run.asked if "create" in each or "change" in each] == [
        f"{change} --dry-run"
    ]
    done = group(rows)
    assert done.asked[-1] == change


def test_a_paused_group_stays_paused() -> None:
    rows = {"a": PAUSED, "b": PAUSED}
    unchanged = group(rows).result
    assert (unchanged["changed"], unchanged["paused_on"]) == (False, ["a", "b"])
    assert group(rows, retries=3).asked[-1] == "group change billing --retries 3 --unordered"


def test_a_paused_group_is_paused_on_a_new_broker() -> None:
    assert group({"a": PAUSED}).asked[-1] == "group pause billing --yes"


def test_a_group_goes_once() -> None:
    """Deleted where somebody has it, unchanged where nobody does."""
    gone = group({"a": AS_WANTED}, state="absent")
    assert gone.asked[-1] == "group delete billing"
    assert gone.result["diff"]["after"] == {}
    forced = group({"a": AS_WANTED}, state="absent", even_with_messages=True)
    assert forced.asked[-1] == "group delete billing --yes"
    assert not group({}, state="absent").result["changed"]


LITE_GROUP = {"lite_parent": "chats", "lite_mode": "exclusive", "ordered": True}
BINDING = "--lite-parent chats --lite-mode exclusive"


def test_lite_group_is_created_bound_and_then_unchanged() -> None:
    made = group({}, **LITE_GROUP)
    assert made.asked[-1] == f"group create billing --retries 16 --ordered {BINDING}"
    bound = {**AS_WANTED, **LITE_GROUP}
    assert not group({"a": bound, "b": bound}, **LITE_GROUP).result["changed"]


def test_mode_of_a_lite_group_is_changed_but_not_in_check_mode() -> None:
    shared = {**AS_WANTED, **LITE_GROUP, "lite_mode": "shared"}
    rows = {"a": shared, "b": shared}
    assert f"group create billing {BINDING} --broker b" in group(rows, **LITE_GROUP).asked
    checked = group(rows, check_mode=True, **LITE_GROUP)
    assert checked.result["diff"]["after"]["a"]["lite_mode"] == "exclusive"
    assert [each for each in checked.asked if "create" in each] == []


def test_lite_mode_without_a_parent_fails() -> None:
    assert group({}, lite_mode="wildcard").result["msg"] == "lite_mode needs lite_parent"
