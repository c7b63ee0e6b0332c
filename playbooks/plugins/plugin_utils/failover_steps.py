"""Runs the manual failover of failover.yml, for the action plugin rmq_failover.

A failover promotes the slave, and fences the old master. It has three steps:

    host: pair status ──▶ controller: plan_failover ──▶ host: fence, promote

The module rmq_failover takes the first and the last step. Its host may run another release, so the
module only observes and acts, and the controller's own broker_trio package decides in between.
"""

from collections.abc import Callable, Mapping
from shlex import quote
from typing import Any

from .rmq_inventory.pairs import view_of

# isort: split
# Importing rmq_inventory has made the package importable.
from broker_trio.client.admin.pairs.failover import FailoverOutcome, plan_failover
from broker_trio.model.parse.words import read_boolean

Result = dict[str, Any]
# Exit codes of the `broker-trio` command, which a failed task reports as `rc`.
REFUSED = 3
UNREACHABLE = 4


def fail_over(
    run_module: Callable[..., Result], options: Mapping[str, Any], *, is_dry: bool
) -> Result:
    """Fail the pair over, and return the task's result.

    `run_module` runs the module on the host, with its arguments added to the task's `options`.
    Those are `pair` (the broker name), and optionally `to` (the replica to promote, such as
    broker-a/2), `accept_loss`, and `hosts` (each replica's host, for messages). `is_dry` is
    Ansible's check mode.
    """
    read = run_module(step="status")
    if read.get("failed") or read.get("unreachable"):
        return read
    pair = options["pair"]
    view = view_of(read["status"], pair)._replace(hosts=options.get("hosts") or {})
    accept_loss = read_boolean(options.get("accept_loss") or False)
    plan = plan_failover(view, options.get("to") or "", accept_loss=accept_loss)
    if plan.outcome is FailoverOutcome.REFUSED:
        return {"failed": True, "rc": REFUSED, "msg": plan.text}
    # UNREACHABLE: there is no replica to promote that responds. Nothing is fenced then.
    if plan.outcome is FailoverOutcome.UNREACHABLE:
        return {
            "failed": True,
            "rc": UNREACHABLE,
            "msg": f"{pair}: {plan.text}; start the replica to promote first",
        }
    result: Result
    # NEEDLESS: the pair has a working master, because its automatic failover was faster.
    if plan.outcome is FailoverOutcome.NEEDLESS:
        result = {"changed": False, "verdict": "already", "plan": {"loss": "nothing by this run"}}
    else:
        result = run_module(step="promote", to=plan.to, fence=plan.fence)
        if result.get("unreachable") and plan.fence and not is_dry:  # perhaps after the fence
            doubt = f"{plan.fence} may be fenced: run this again, or broker-trio pair rejoin"
            return {**result, "msg": f"{result.get('msg')}\n{doubt} {quote(plan.fence)}"}
        if result.get("failed") or result.get("unreachable"):
            return result
    # If no replica is to be fenced, `plan.text` says why, and is reported in place of this text.
    fenced = f"{view.locate(plan.fence)} {'would be' if is_dry else 'is'} fenced"
    return {
        **result,
        "to": plan.to,
        "master": view.locate(plan.to),
        "fenced": result.get("fenced") or plan.text or fenced,
        "seconds": {**read["seconds"], **result.get("seconds", {})},
    }
