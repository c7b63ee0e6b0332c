"""Stands in for Grafana's program, as far as its documentation describes what the playbooks use.

    grafana server     reads the provisioning as Grafana's user, reports on it in
                       /run/grafana-stub.json, and serves the API
    grafana cli …      admin reset-admin-password --password-from-stdin

It runs on lab hosts, so it imports the standard library only.
"""

import base64
import json
import os
import re
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.parse import unquote

ETC = Path("/etc/grafana/provisioning")
PASSWORD = Path("/var/lib/grafana/admin-password")  # in place of the database
VERSION = "12.1.0"
NOT_FOUND = 404, {"message": "Not found"}


class Grafana(HTTPServer):
    """Data sources by name, folders and dashboards by uid."""

    def __init__(self, address, token=None):
        super().__init__(address, Api)
        self.token, self.sources, self.folders, self.dashboards = token, {}, {}, {}

    def accepts(self, authorization):
        if self.token:
            return authorization == f"Bearer {self.token}"
        return (
            authorization == f"Basic {base64.b64encode(b'admin:' + PASSWORD.read_bytes()).decode()}"
        )

    def get(self, path):
        kind, _, name = path.rpartition("/")
        if path == "/api/frontend/settings":
            return 200, {"buildInfo": {"version": VERSION}}
        if path == "/api/folders":
            return 200, list(self.folders.values())
        if path == "/api/dashboards/home":
            home = os.environ.get("GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH")
            return 200, {"dashboard": json.loads(Path(home).read_text()) if home else {}}
        kept = {"/api/datasources/name": self.sources, "/api/dashboards/uid": self.dashboards}
        found = kept.get(kind, {}).get(unquote(name))
        return (200, found) if found else NOT_FOUND

    def post(self, path, body):
        if path == "/api/datasources":
            if body["name"] in self.sources:
                return 409, {"message": "data source with the same name already exists"}
            return self.keep_source(len(self.sources) + 1, body)
        if path == "/api/folders":
            folder = {"id": len(self.folders) + 1, "uid": body["uid"], "title": body["title"]}
            return 200, self.folders.setdefault(body["uid"], folder)
        if path == "/api/dashboards/db":
            uid = body["dashboard"]["uid"]
            if uid in self.dashboards and not body.get("overwrite"):
                return 412, {"message": "The dashboard has been changed by someone else"}
            board = {**body["dashboard"], "id": 1, "version": 1}
            self.dashboards[uid] = {"dashboard": board, "meta": {"folderId": body["folderId"]}}
            return 200, {"uid": uid, "status": "success"}
        return NOT_FOUND

    def put(self, path, body):
        found = re.fullmatch(r"/api/datasources/(?:uid/source-)?(\d+)", path)
        return self.keep_source(int(found[1]), body) if found else NOT_FOUND

    def keep_source(self, number, body):
        secure = dict.fromkeys(body.pop("secureJsonData", {}), True)
        added = {"id": number, "uid": f"source-{number}", "orgId": 1, "secureJsonFields": secure}
        self.sources[body["name"]] = {**body, **added, "basicAuthUser": "", "readOnly": False}
        return 200, {"id": number, "datasource": self.sources[body["name"]]}


class Api(BaseHTTPRequestHandler):
    def answer(self):
        sent = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.path == "/api/health":
            status, body = 200, {"database": "ok", "version": VERSION}
        elif not self.server.accepts(self.headers.get("Authorization")):
            status, body = 401, {"message": "Unauthorized"}
        else:
            method = getattr(self.server, self.command.lower())
            status, body = method(self.path, *([json.loads(sent)] if sent else []))
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    do_GET = do_POST = do_PUT = answer  # noqa: N815 - the names that http.server calls


def lines_of(text, key):
    return [found.strip() for found in re.findall(rf"(?m)^[ -]*{key}: *(.*)$", text)]


def read(path, problems):
    try:
        return path.read_text()
    except OSError as error:
        problems.append(f"{path}: {error.strerror}")
        return ""


def provisioned():
    problems, found = [], {"dashboards": []}
    sources = read(ETC / "datasources/broker-trio.yaml", problems)
    providers = read(ETC / "dashboards/broker-trio.yaml", problems)
    found["datasource"] = "".join(lines_of(sources, "url"))
    found["folder"] = "".join(lines_of(providers, "folder"))
    if lines_of(sources, "apiVersion") + lines_of(providers, "apiVersion") != ["1", "1"]:
        problems.append("apiVersion is not 1 in both")
    for path in sorted(
        p for each in lines_of(providers, "path") for p in Path(each).glob("*.json")
    ):
        if os.access(path, os.W_OK):
            problems.append(f"{path}: writable by Grafana")
        try:
            board = json.loads(read(path, problems))
        except ValueError as error:
            problems.append(f"{path}: {error}")
            continue
        if not board.get("panels") or not board.get("title"):
            problems.append(f"{path}: no dashboard")
        found["dashboards"].append(board.get("uid"))
    return {**found, "problems": problems}


def serve():
    """The setting gives only the first password."""
    if not PASSWORD.exists():
        setting = os.environ.get("GF_SECURITY_ADMIN_PASSWORD", "admin")
        file = re.fullmatch(r"\$__file\{(.*)\}", setting)
        PASSWORD.write_text(Path(file[1]).read_text().strip() if file else setting)
    Path("/run/grafana-stub.json").write_text(json.dumps(provisioned()))
    Grafana(("", int(os.environ.get("GF_SERVER_HTTP_PORT", "3000")))).serve_forever()


if __name__ == "__main__":
    words = [word for word in sys.argv[1:] if "=" not in word]
    if words == ["server"]:
        serve()
    elif words == ["cli", "admin", "reset-admin-password", "--password-from-stdin"]:
        PASSWORD.write_text(sys.stdin.readline().rstrip("\n"))
    else:
        sys.exit(f"unknown command: {words}")
