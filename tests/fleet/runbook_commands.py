"""Types the commands of a runbook on a host."""

from typing import Final

from tests.fleet.watched import UNITS, Watched
from tests.interop.runbooks import FAILED, ON_HOSTS, RUN_HERE, on_hosts, others, typed_out

SEEN_S: Final = 120.0


def type_there(fleet: Watched, host: str, command: str, filled: dict[str, str]) -> tuple[int, str]:
    """As a person does it in a shell of that host."""
    typed = typed_out(command, filled)
    done = fleet.lab.execute(host, "bash", "-c", typed, check=False, timeout=120)
    return done.returncode, f"$ {typed}\n{done.stdout}{done.stderr}"


def type_all(fleet: Watched, name: str, host: str, ours: tuple[str, ...] = (), **more: str) -> str:
    """Every command of the runbook that a host answers; their output. Each must be an answer."""
    filled = {"MONITOR": fleet.monitor, **more}
    if host in UNITS:
        filled["INSTANCE"] = UNITS[host].partition("@")[2]
    found = []
    for command in [f"broker-trio {one}" for one in ours] + on_hosts(name) + others(name):
        code, text = type_there(fleet, host, command, filled)
        program = command.split()[0]
        responses = {0, FAILED} if program == "broker-trio" else {**ON_HOSTS, **RUN_HERE}[program]
        assert code in responses, (code, text)
        found.append(text)
    return "\n".join(found)


def has(fleet: Watched, name: str) -> bool:
    return bool(fleet.query(f'ALERTS{{alertname="{name}"}}'))
