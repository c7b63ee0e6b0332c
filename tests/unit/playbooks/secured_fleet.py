"""Describes a running fleet with TLS and accounts, as the playbooks see it."""

from typing import Any

from broker_trio.model.access.secret import known_as
from broker_trio.ops.security.certificates import Authority
from tests.unit.playbooks.inventories import KEY, SETTINGS, pair_of
from tests.unit.playbooks.playbooks import filters, plugin

f = filters()
secured = plugin("module_utils/rmq_secured.py")
CA, OTHER = Authority.make("ours"), Authority.make("other")
TEXTS = {"trust": CA.certificate, "key": CA.key}
CLUSTER_SECRET, FLOATING, NOW = "the inner secret of it", "10.0.0.100", 1_000_000


class Running:
    """A pair and two nameservers that run in the mode `now`, and an inventory with `variables`."""

    def __init__(self, now: str = "enforcing", **variables: Any) -> None:
        self.hostvars, self.groups = pair_of(0, 1)
        self.hosts, self.a0 = self.groups["all"], self.hostvars["a0"]
        for host, each in self.hostvars.items():
            name = {"a0": "broker-a-1", "a1": "broker-a-2"}.get(host)
            keys = [known_as(KEY.encode())] if name else []
            server = {"auth": now, "tls": now, "floating": "", "pair": keys}
            security = {
                "programs": {name or "nameserver": server},
                "inner": [known_as(CLUSTER_SECRET.encode())],
                "ca": [CA.certificate],
                "certificate": f.certificates_in(CA.issue([host, each["ansible_host"]])),
            }
            unit = f"broker-trio-broker@{name}" if name else "broker-trio-nameserver"
            facts = {"security": security, "units": {f"{unit}.service": "active"}, "late": []}
            each.update(inventory_hostname=host, group_names=["brokers" if name else "nameservers"])
            each.update(host_now={"facts": facts}, allow_insecure_listen=False)
            each.update(
                {f"vault_{who}_secret": CLUSTER_SECRET for who in ("inner", "admin", "prometheus")}
            )
            each.update(variables)
        self.facts = self.a0["host_now"]["facts"]
        self.program = self.facts["security"]["programs"]["broker-a-1"]

    def problems(self, texts: dict[str, str] = TEXTS) -> str:
        found = f.cluster_problems(self.hostvars, self.groups, SETTINGS)
        found += f.tls_problems(self.hostvars, self.groups, "a0", texts, self.a0["host_now"])
        return "\n".join(found + f.security_change_problems(self.hostvars, self.groups, self.hosts))

    def served(self, moment: str = "deploy", texts: dict[str, str] = TEXTS) -> str:
        files = {each["path"]: each["content"] for each in f.secret_files(self.a0, texts, moment)}
        return str(files.get(secured.CERTIFICATE_FILE, ""))

    def rotation(self, what: str) -> str:
        return "\n".join(f.rotation_problems(self.hostvars, self.groups, self.hosts, what))
