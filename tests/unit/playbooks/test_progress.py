"""What an operator sees of a run: what takes long as it begins, nothing of what was not done."""

import pytest

from tests.unit.playbooks.playbooks import PLAYBOOKS
from tests.unit.playbooks.progress_screen import Run, Screen, progress


@pytest.fixture
def run(monkeypatch: pytest.MonkeyPatch) -> Run:
    """A run in which nothing is verbose."""
    for name in ("_handle_warnings_and_exception", "_clean_results"):
        monkeypatch.setattr(progress.CallbackModule, name, lambda *_: None)
    return Run()


def test_part_skipped_by_all_hosts_is_silent(run: Run) -> None:
    run.play("Preflight")
    run.begins(
        "Read every host", "broker_trio.cluster.rmq_host", when="preflight_passed is not defined"
    )
    run.skips()
    run.begins("Wait", "broker_trio.cluster.rmq_state", when="preflight_passed is not defined")
    run.skips()
    assert run.screen.lines == []
    run.play("Brokers")
    run.begins("Refuse", "assert")
    assert run.screen.lines == ["PLAY [Brokers]", "TASK [Refuse]"]


def test_slow_task_is_named_before_it_ends(run: Run) -> None:
    run.play("Restart")
    run.begins("Stop unless that is safe", "broker_trio.cluster.rmq_state")
    assert run.screen.lines == ["PLAY [Restart]", "TASK [Stop unless that is safe]"]
    run.does()
    run.begins(
        "Go on only when it is back", "broker_trio.cluster.rmq_state", when="not ansible_check_mode"
    )
    assert run.screen.lines[2:] == ["changed: [a0]", "TASK [Go on only when it is back]"]
    run.does()
    for which in ({"when": "x"}, {"loop": []}):
        shown = len(run.screen.lines)
        run.begins("Maybe", **which)
        assert len(run.screen.lines) == shown
        run.skips()
        assert len(run.screen.lines) == shown
        run.does()
        assert run.screen.lines[shown:] == ["TASK [Maybe]", "changed: [a0]"]


def test_list_of_texts_is_shown_as_lines(run: Run) -> None:
    run.play("Status")
    run.begins("Show it", "ansible.builtin.debug")
    run.callback.v2_runner_on_ok(run.result(msg=["host  broker", "", "a0    broker-a/1"]))
    assert run.screen.lines[2:] == ["ok: [a0]\n    host  broker\n\n    a0    broker-a/1"]
    run.begins("Keep it", "broker_trio.cluster.rmq_host")
    run.callback.v2_runner_on_ok(run.result(msg=["x"], changed=True))
    assert run.screen.lines[-1] == "changed: [a0]"


def test_a_refusal_with_many_reasons_has_a_line_for_each(run: Run) -> None:
    """Preflight finds a dozen mistakes at once, and nobody reads them in one line of JSON."""
    run.play("Preflight")
    run.begins("Refuse with every reason", "ansible.builtin.assert")
    refused = run.result(msg="a0: no address\na1: no address", exception="both, in one line")
    run.callback.v2_runner_on_failed(refused)
    assert run.screen.lines[2:] == ["fatal: [a0]: FAILED!\n    a0: no address\n    a1: no address"]
    assert "exception" not in refused.result


def test_warning_of_a_list_message_is_shown(monkeypatch: pytest.MonkeyPatch) -> None:
    """Ansible's own output does the same: a template may warn about its input."""
    run = Run()
    run.screen.warning = run.screen.lines.append  # type: ignore[attr-defined]
    run.play("Status")
    run.begins("Show it", "debug")
    run.callback.v2_runner_on_ok(run.result(msg=["a0"], warnings=["a host twice"]))
    assert run.screen.lines[2:] == ["a host twice", "ok: [a0]\n    a0"]


def test_play_without_hosts_is_reported(run: Run) -> None:
    """It is why Ansible warned of its group."""
    run.play("Change running brokers one at a time")
    run.callback.v2_playbook_on_no_hosts_matched()
    assert run.screen.lines == [
        "PLAY [Change running brokers one at a time]",
        "skipping: no hosts matched",
    ]


def test_everything_is_shown_where_it_is_asked_for(monkeypatch: pytest.MonkeyPatch) -> None:
    """ANSIBLE_DISPLAY_SKIPPED_HOSTS=1 is this option; -v sets it."""
    monkeypatch.setattr(progress.CallbackModule, "_handle_warnings_and_exception", lambda *_: None)
    run = Run(skips=True)
    run.play("Preflight")
    run.begins("Read", when="preflight_passed is not defined")
    run.screen.verbosity = 0
    monkeypatch.setattr(progress.CallbackModule, "_clean_results", lambda *_: None)
    run.skips()
    assert run.screen.lines == ["PLAY [Preflight]", "TASK [Read]", "skipping: [a0]"]
    chosen = dict[str, bool]()
    loud = progress.CallbackModule()
    loud.display = Screen(verbosity=1)
    monkeypatch.setattr(progress.Default, "set_options", lambda *_, **__: None)
    monkeypatch.setattr(
        progress.CallbackModule, "set_option", lambda _, *reported: chosen.update([reported])
    )
    loud.set_options()
    assert chosen == {"display_skipped_hosts": True}


def test_the_configuration_uses_it() -> None:
    """And those who wait are modules of ours."""
    lines = (PLAYBOOKS / "ansible.cfg").read_text().split("\n")
    assert {
        "stdout_callback = broker_trio.cluster.progress",
        "display_skipped_hosts = false",
    } <= set(lines)
    assert {
        f"broker_trio.cluster.{p.stem}" for p in (PLAYBOOKS / "plugins/modules").iterdir()
    } >= progress.WAITING
