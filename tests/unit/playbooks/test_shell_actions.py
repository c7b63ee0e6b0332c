"""The actions that use a shell where they can, run by Ansible itself on a local connection."""

import hashlib
import json
import os
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread
from typing import Any

import pytest

from tests.ports import take_port
from tests.unit.playbooks.ansible_programs import ansible
from tests.unit.playbooks.plugins.modules.role_files import GROUP, USER, bring

pytestmark = pytest.mark.slow

CONTENT = "a-secret-content\n"
COMPARED = ("changed", "paths", "applied", "diff")


def play(directory: Path, tasks: list[dict[str, Any]]) -> tuple[list[dict[str, Any]], list[str]]:
    """Return the result of each task, and the lines in which Ansible names commands and modules."""
    results = directory / "results"
    steps = [task | {"register": f"r{n}", "ignore_errors": True} for n, task in enumerate(tasks)]
    listed = ", ".join(step["register"] for step in steps)
    steps.append({"copy": {"content": f"{{{{ [{listed}] | to_json }}}}", "dest": str(results)}})
    variables = {"ansible_python_interpreter": sys.executable}
    book, hosts = directory / "book.yml", directory / "hosts.yml"
    book.write_text(
        json.dumps([{"hosts": "all", "gather_facts": False, "vars": variables, "tasks": steps}])
    )
    hosts.write_text("nameservers: {hosts: {ns1: {ansible_connection: local}}}")
    done = ansible("ansible-playbook", "-vvv", "-i", str(hosts), str(book))
    output = done.stdout + done.stderr
    assert done.returncode == 0, output
    lines = [one for one in output.splitlines() if "> EXEC " in one or "Using module file" in one]
    return json.loads(results.read_text()), lines


def prepare(root: Path, difference: str) -> dict[str, Any]:
    """Make a directory as the returned arguments of rmq_files want it, but for one difference."""
    file, folder, stamp, effect = (root / name for name in ("a file", "folder", "stamp", "effect"))
    folder.mkdir(parents=True)
    folder.chmod(0o750)
    file.write_text(CONTENT)
    file.chmod(0o640)
    stamp.write_text(json.dumps({str(file): hashlib.sha256(CONTENT.encode()).hexdigest()}))
    effect.touch()
    {
        "none": lambda: None,
        "content": lambda: file.write_text("other\n"),
        "mode": lambda: file.chmod(0o644),
        "folder-mode": lambda: folder.chmod(0o755),
        "owner": lambda: os.chown(file, 1, -1),
        "group": lambda: os.chown(file, -1, 1),
        "no-file": file.unlink,
        "no-folder": folder.rmdir,
        "stamp": lambda: stamp.write_text("{}"),
        "no-stamp": stamp.unlink,
        "holds": effect.unlink,
    }[difference]()
    access = {"owner": USER, "group": GROUP}
    apply = {"name": stamp.name, "notes": str(root), "files": [str(file)], "hashes": {}}
    return {
        "folders": [{"path": str(folder), "mode": "0750", **access}],
        "files": [
            {"path": str(file), "mode": "0640", "content": CONTENT, "validate": "", **access}
        ],
        "apply": [apply | {"run": [f"touch {effect}"], "holds": f"test -e {effect}"}],
    }


def test_rmq_files_does_what_its_module_does_and_shows_no_content(tmp_path: Path) -> None:
    differences = ["content", "mode", "folder-mode", "no-file", "no-folder", "stamp", "no-stamp"]
    differences += ["holds", "none", *(["owner", "group"] if os.geteuid() == 0 else [])]
    cases = [(one, False) for one in differences] + [("content", True), ("none", True)]
    tasks = [
        {
            "broker_trio.cluster.rmq_files": prepare(tmp_path / "action" / f"{one}-{dry}", one),
            "check_mode": dry,
        }
        for one, dry in cases
    ]
    results, commands = play(tmp_path, tasks)
    for (one, dry), result in zip(cases, results, strict=True):
        alone = bring(check_mode=dry, **prepare(tmp_path / "module" / f"{one}-{dry}", one))
        expected = json.dumps([alone[key] for key in COMPARED]).replace("/module/", "/action/")
        assert [result[key] for key in COMPARED] == json.loads(expected), one
        assert result["changed"] == (one != "none")
    assert (tmp_path / "action/content-True/a file").read_text() == "other\n"
    assert (tmp_path / "action/content-False/a file").read_text() == CONTENT
    assert len([one for one in commands if "sha256sum" in one]) == len(cases)
    modules = [one for one in commands if one.endswith("modules/rmq_files.py")]
    assert len(modules) == len([one for one, _ in cases if one != "none"])
    assert [one for one in commands if CONTENT.strip() in one] == []


def test_rmq_page_succeeds_waits_and_fails_with_the_cause(tmp_path: Path) -> None:
    asked: list[str] = []

    class Pages(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            asked.append(self.path)
            is_ready = self.path != "/never" and (self.path != "/late" or asked.count("/late") > 2)
            self.send_response(200 if is_ready else 503)
            self.end_headers()
            self.wfile.write(b"ready" if is_ready else b"recovering")

    with HTTPServer(("127.0.0.1", 0), Pages) as server:
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}"
        options = [
            {"url": f"{url}/now", "contains": "ready"},
            {"url": f"{url}/late"},
            {"url": f"{url}/never", "seconds": 0},
            {"url": f"{url}/other", "contains": "it's $all", "seconds": 0},
            {"url": f"http://127.0.0.1:{take_port()}/", "seconds": 0},
        ]
        tasks = [
            {"broker_trio.cluster.rmq_page": one | {"python": sys.executable}} for one in options
        ]
        results, _ = play(tmp_path, tasks)
        server.shutdown()
    assert [one["failed"] for one in results] == [False, False, True, True, True]
    assert asked == ["/now", "/late", "/late", "/late", "/never", "/other"]
    causes = ["after 0 s: status 503: recovering", "it lacks it's $all", "Connection refused"]
    for result, cause in zip(results[2:], causes, strict=True):
        assert result["msg"].endswith(cause)
