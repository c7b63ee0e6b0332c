"""Fails a pair over for the action rmq_failover, and chooses the new master on the controller.

    host: pair status ──▶ controller: plan_failover ──▶ host: fence, promote

The module rmq_failover runs twice on the host. A host may run an older release, so it only observes
and acts, and the controller's own broker_trio package decides in between. To *fence* the old master
is to bar it from being master again.
"""

from collections.abc import Callable, Mapping
from typing import Any

from .rmq_inventory.pairs import view_of

# isort: split
# Importing rmq_inventory has made the package importable.
from broker_trio.client.admin.pairs.failover import FailoverOutcome, plan_failover

Result = dict[str, Any]
REFUSED = 3
UNREACHABLE = 4


def fail_over(
    run_module: Callable[..., Result], options: Mapping[str, Any], *, is_dry: bool
) -> Result:
    """Return the task's result. `run_module` takes the options to add to those of the task."""
    read = run_module(step="status")
    if read.get("failed") or read.get("unreachable"):
        return read
    pair = options["pair"]
    view = view_of(read["status"], pair)._replace(hosts=options.get("hosts") or {})
    plan = plan_failover(view, options.get("to") or "")
    if plan.outcome is FailoverOutcome.REFUSED:
        return {"failed": True, "rc": REFUSED, "msg": plan.text}
    if plan.outcome is FailoverOutcome.UNREACHABLE:
        return {
            "failed": True,
            "rc": UNREACHABLE,
            "msg": f"{pair}: {plan.text}; start the replica to promote first",
        }
    result: Result
    if plan.outcome is FailoverOutcome.NEEDLESS:
        result = {"changed": False, "verdict": "already", "plan": {"loss": "nothing by this run"}}
    else:
        result = run_module(step="promote", to=plan.to, fence=plan.fence)
        if result.get("failed") or result.get("unreachable"):
            return result
    fenced = f"{view.locate(plan.fence)} {'would be' if is_dry else 'is'} fenced"
    return {
        **result,
        "to": plan.to,
        "master": view.locate(plan.to),
        "fenced": result.get("fenced") or plan.text or fenced,
        "seconds": {**read["seconds"], **result.get("seconds", {})},
    }
