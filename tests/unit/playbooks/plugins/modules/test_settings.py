"""The module rmq_settings stops a run before its loss, and never one that an old broker needs."""

import json

import pytest

from tests.unit.playbooks.modules import Played, run

ADDRESS = "10.0.0.5:10911"
COMPARE = f"cluster config {ADDRESS} --compare -"
PATH = "/etc/broker-trio/broker-a-1.toml"
SHORTER = {"key": "store.retention_hours", "before": "72", "after": "24"}
LOSS = f"{ADDRESS} would delete up to 5 messages of t, of which g has not consumed 5"
RELOAD = f"cluster config {ADDRESS} --reload"


class Host(Played):
    is_running = True

    def run_command(self, command, data=None):
        if command[0] == "systemctl":
            return (0 if self.is_running else 3), "", ""
        return super().run_command(command)


def comparing(response, changed_live=(SHORTER,), losses_by_undoing=(), **params):
    present = previewed(*losses_by_undoing, changes=changed_live)
    responses = {COMPARE: response, f"cluster config {ADDRESS} --compare {PATH}": present}
    return Host(responses, **{"address": ADDRESS, "path": PATH, "state": "compared", **params})


def previewed(*losses, **fields):
    preview = {"changes": [SHORTER], "needs_restart": [], "refusal": "", **fields}
    counted = {"losses": losses, "unread": 5 if losses else 0}
    return 0, json.dumps({"replicas": {ADDRESS: preview}, **counted}), ""


def test_only_live_changes_need_no_restart():
    compared = run("rmq_settings", comparing(previewed()))
    assert compared == {"changes": [SHORTER], "allowed_unread": 0}


def test_a_loss_by_undoing_a_live_change_stops_the_run_unless_it_is_accepted():
    refusal = run("rmq_settings", comparing(previewed(LOSS), losses_by_undoing=[LOSS]))["msg"]
    assert "put store.retention_hours into the inventory" in refusal
    assert f"with store.retention_hours from 72 to 24, {LOSS}" in refusal
    assert "-e broker_delete_unread=true" in refusal
    accepting = comparing(previewed(LOSS), delete_unread=True)
    assert run("rmq_settings", accepting)["changes"] == [SHORTER]
    assert LOSS in accepting.warned[0]


@pytest.mark.parametrize("params", [{}, {"max_unread": 4}])
def test_guard_stops_a_loss_that_was_not_accepted(params):
    refusal = run("rmq_settings", comparing(previewed(LOSS), changed_live=[], **params))["msg"]
    assert LOSS in refusal
    assert "-e broker_max_unread=5" in refusal


@pytest.mark.parametrize(
    ("losses", "params", "options"),
    [
        ([], {}, ""),
        ([LOSS], {"max_unread": 5}, " --yes --max-unread 5"),
        ([LOSS], {"delete_unread": True}, " --yes"),
    ],
)
def test_reload_is_held_to_the_loss_that_was_accepted(losses, params, options):
    compared = run("rmq_settings", comparing(previewed(*losses), changed_live=[], **params))
    limit = compared.get("allowed_unread")
    host = Host(
        {RELOAD + options: previewed()}, address=ADDRESS, state="reloaded", allowed_unread=limit
    )
    assert run("rmq_settings", host)["changed"]
    assert host.asked == [RELOAD + options]


def test_loss_that_came_after_the_comparison_stops_the_reload():
    refused = {RELOAD: (3, "", f"error: {LOSS}")}
    host = Host(refused, address=ADDRESS, state="reloaded", allowed_unread=0)
    assert f"the settings were not applied: {LOSS}" in run("rmq_settings", host)["msg"]


@pytest.mark.parametrize("response", [None, (4, "", "error: silent")])
def test_guard_reports_both_files_of_a_broker_that_cannot_count(tmp_path, response):
    path = tmp_path / "broker.toml"
    path.write_text('[auth]\nx = "secret"\n\n[store]\nretention_hours = 96\n\n[tls]\ny = 1\n')
    params = {"path": str(path), "content": "[store]\nretention_hours = 48\n"}
    for is_accepted in (True, False):
        host = comparing(response, delete_unread=is_accepted, **params)
        host.is_running = response is not None
        result = run("rmq_settings", host)
        assert ("uncounted" in result) is not is_accepted
    assert result["uncounted"]["before"] == "[store]\nretention_hours = 96\n\n"
    assert result["uncounted"]["after"] == params["content"]


def test_what_the_broker_refuses_is_never_accepted():
    host = comparing(previewed(refusal="a topic is kept for longer"), delete_unread=True)
    assert "a topic is kept for longer" in run("rmq_settings", host)["msg"]


def test_a_silent_broker_is_left_to_a_restart_with_a_warning():
    host = comparing((4, "", "error: no response"))
    assert run("rmq_settings", host) == {"changes": []}
    assert "were not compared: no response" in host.warned[0]


def test_drift_does_not_call_a_silent_broker_the_same():
    host = comparing((4, "", "error: no response"), must_compare=True)
    assert "were not compared: no response" in run("rmq_settings", host)["msg"]


def test_a_stopped_broker_is_not_asked():
    host = comparing(previewed(LOSS))
    host.is_running = False
    assert (run("rmq_settings", host)["changes"], host.asked) == ([], [])


def test_check_mode_shows_the_values_and_reloads_nothing():
    host = Host({}, check_mode=True, address=ADDRESS, state="reloaded", changes=[SHORTER])
    result = run("rmq_settings", host)
    assert (result["changed"], host.asked) == (True, [])
    assert result["diff"]["before"] == "store.retention_hours = 72\n"


def test_guard_does_not_blame_a_live_change_whose_undoing_deletes_nothing():
    refusal = run("rmq_settings", comparing(previewed(LOSS)))["msg"]
    assert ("Let the groups catch up" in refusal, "undoes" in refusal) == (True, False)
