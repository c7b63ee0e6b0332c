"""Names lists of modules whose mutation score is measured together, and their tests."""

from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).parents[2]


@dataclass(frozen=True)
class Scope:
    modules: tuple[str, ...]
    tests: tuple[str, ...]
    """Patterns of test files."""


def _modules(directory: str, names: str) -> tuple[str, ...]:
    return tuple(f"broker_trio/{directory}/{name}.py" for name in names.split())


def _package(directory: str) -> tuple[str, ...]:
    """All modules of a directory, so that a new one is in the scope too."""
    files = ROOT.glob(f"broker_trio/{directory}/*.py")
    return tuple(sorted(file.relative_to(ROOT).as_posix() for file in files))


def _tests(directory: str, names: str) -> tuple[str, ...]:
    return tuple(f"tests/{directory}/test_{name}.py" for name in names.split())


ADMIT = (
    *_modules("broker/produce", "admission burst congestion lite_sends quotas send"),
    *_modules("broker/produce", "repeats unanswered waiting_sends"),
    *_modules("store", "space"),
)
CONFIRM = (
    *_modules("broker", "confirming role"),
    *_modules("broker/pair", "acks confirmed markers"),
    *_modules("broker/produce", "receipts"),
    *_modules("store/log", "flush"),
)
DELETE = (
    *_modules("broker/admin/retention", "following freeing holds losses settings"),
    *_modules("client/admin", "guard loss/space"),
    *_modules("store", "aging_clock retention lite/sweep queues/deletions"),
)
BACK_UP = (
    *_modules("broker/tables", "backup_ends"),
    *_modules("ops/backup", "copying live_store"),
    *_modules("ops/backup/bucket", "lineages shipping turns uploading"),
    *_modules("ops/backup/directory", "origins schedule source writing"),
)
CHECK_RIGHTS = (
    *_modules("access", "event_requests gate judge table user_requests"),
    *_modules("console", "sessions"),
    *_modules("model/access", "policy"),
    *_modules("proxy/calls", "access"),
    *_modules("wire/access", "rights signing"),
)
GUARD_TESTS = (
    *_tests("unit/access", "*"),
    *_tests("unit/broker", "*"),
    *_tests("unit/broker/admin", "live_settings"),
    *_tests("unit/broker/admin/retention", "*"),
    *_tests("unit/broker/pair", "acks confirmed deleted_topics figures markers replicas"),
    *_tests("unit/broker/pair/stream", "*"),
    *_tests("unit/broker/produce", "*"),
    *_tests("unit/broker/tables", "backup_ends catalogue"),
    *_tests("unit/broker/timers", "sends"),
    *_tests("unit/broker/transactions", "*"),
    *_tests("unit/cli", "deletion_plans"),
    *_tests("unit/cli/topic", "topic_retention"),
    *_tests("unit/client/admin", "guard*"),
    *_tests("unit/client/admin/loss", "*"),
    *_tests("unit/console", "rights security sessions"),
    *_tests("unit/model/access", "*"),
    *_tests("unit/ops/backup/**", "*"),
    *_tests("unit/proxy/calls", "access*"),
    *_tests("unit/store", "aging_clock replica retention* space* store"),
    *_tests("unit/store/lite", "*"),
    *_tests("unit/store/log", "flush*"),
    *_tests("unit/store/queues", "deletions queues"),
    *_tests("unit/timeline", "events"),
    *_tests("unit/wire/access", "*"),
    *_tests("sim/access", "forwarding_rights"),
    *_tests("sim/backup", "*"),
    *_tests("sim/load", "congestion"),
    *_tests("sim/pair", "confirmed_changes"),
    *_tests("sim/replication", "replication replication_cases"),
    *_tests("sim/retention", "*"),
)

DELIVER = (
    *_package("broker/timers"),
    *_package("broker/pop"),
    *_package("broker/transactions"),
    *_package("worker"),
    *_modules("proxy/grpc", "connection"),
)
PROBE = _modules("namesrv/pairs", "hearing probing sightings")
RESTORE = _modules("ops/backup", "reading recovery restored store_writer")
DELIVERY_TESTS = (
    *_tests("unit/broker", "*"),
    *_tests("unit/broker/lite", "*"),
    *_tests("unit/broker/pending", "*"),
    *_tests("unit/broker/pop", "*"),
    *_tests("unit/broker/produce", "diversion"),
    *_tests("unit/broker/timers", "*"),
    *_tests("unit/broker/transactions", "*"),
    *_tests("unit/cli", "pending timer transaction"),
    *_tests("unit/client/consume/lite", "lite"),
    *_tests("unit/client/consume/pop", "*"),
    *_tests("unit/client/produce", "timers transaction"),
    *_tests("unit/namesrv/pairs", "*"),
    *_tests("unit/ops/backup/bucket", "reading uploading"),
    *_tests("unit/ops/backup/directory", "saved writing"),
    *_tests("unit/ops/backup", "*"),
    *_tests("unit/proxy/calls", "consume"),
    *_tests("unit/proxy/grpc", "*"),
    *_tests("unit/worker", "*"),
    *_tests("sim/features", "lite_* pop_failover pop_tools timers_in_a_pair"),
    *_tests("sim/groups", "retries_follow"),
    *_tests("sim/pair", "confirmed_changes"),
)
SCOPES = {
    "guards": Scope(ADMIT + CONFIRM + DELETE + BACK_UP + CHECK_RIGHTS, GUARD_TESTS),
    "delivery": Scope(DELIVER + PROBE + RESTORE, DELIVERY_TESTS),
}
