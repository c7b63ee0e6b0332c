"""`broker-trio account` and `whoami`: show accounts, and test their rights."""

import json
from pathlib import Path

import click

from broker_trio.cli.account import changes, reports
from broker_trio.cli.account.files import private_file
from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.output import print_facts, print_result, print_table
from broker_trio.client.admin.accounts.documents import document_of, entry_text
from broker_trio.model.access.account import ANONYMOUS
from broker_trio.model.access.policy import read_entry
from broker_trio.ops.connection.run import ClusterTarget, run
from broker_trio.ops.errors import Failure
from broker_trio.wire.access.reports import AccessAnswer


@click.group(commands=[*changes.COMMANDS, reports.gaps])
def account() -> None:
    """Manage accounts and their rights, and show denied requests."""


@account.command("list")
@click.option("--to", type=changes.FILE, help="Write a file that `account apply` reads.")
@click.option("--with-secrets", is_flag=True, help="With --to: save the secrets too.")
@cluster_command
def list_accounts(
    *, to: Path | None, with_secrets: bool, target: ClusterTarget, as_json: bool
) -> None:
    """List all accounts with their rights."""
    if with_secrets and to is None:
        raise click.UsageError("--with-secrets needs --to FILE: secrets are not printed")
    found = run(target, lambda cluster: cluster.admin.accounts.all())
    # Every account but `anonymous` has a secret, so a missing one was withheld from the caller.
    if with_secrets and any(one.secret is None and one.name != ANONYMOUS for one in found):
        raise Failure("this account may not see secrets", changes.AS_ROOT)
    tree = {"accounts": [document_of(one) for one in found]}
    if to is None:
        rows = [(a.name, a.type, a.status, "; ".join(map(entry_text, a.entries))) for a in found]
        columns = ("account", "type", "status", "rights")
        print_result(
            tree, lambda: print_table("", columns, rows, empty="no accounts"), as_json=as_json
        )
        return
    saved = [document_of(one, with_secrets=with_secrets) for one in found]
    with private_file(to, json.dumps(saved, indent=1) + "\n"):
        print_result(tree, f"accounts saved in {to}: {len(found)}", as_json=as_json)


@account.command()
@click.argument("name")
@cluster_command
def show(*, name: str, target: ClusterTarget, as_json: bool) -> None:
    """Show the account NAME with its rights."""
    found = run(target, lambda cluster: cluster.admin.accounts.get(name))
    facts = [("account", found.name), ("type", found.type), ("status", found.status)]
    facts += [("sees secrets", "yes")] if found.sees_secrets else []
    facts += [("entry", entry_text(entry)) for entry in found.entries]
    print_result(document_of(found), lambda: print_facts(facts), as_json=as_json)


@account.command("test")
@click.argument("name")
@click.argument("action")
@click.argument("resource")
@click.option(
    "--from",
    "address",
    default="",
    metavar="IP",
    help="The client address to test. Default: this machine's.",
)
@cluster_command
def try_right(
    *, name: str, action: str, resource: str, address: str, target: ClusterTarget, as_json: bool
) -> None:
    """Check whether NAME may do ACTION on RESOURCE, and show why.

    Example: account test shop Pub Topic:orders. The exit code is 1 if it may not.
    """
    found = run(target, lambda one: one.admin.accounts.test(name, action, resource, address))
    may = "may" if found.allowed else "may not"
    text = f"{name} {may} {action} on {resource} from {found.address}: {reason_of(found)}"
    tree = {"user": name, "address": found.address, "allowed": found.allowed}
    print_result({**tree, "reason": reason_of(found)}, text, as_json=as_json)
    click.get_current_context().exit(0 if found.allowed else 1)


def reason_of(found: AccessAnswer) -> str:
    """Say why the right is granted or denied."""
    if found.status == "disable":
        return "the account is disabled"
    if found.entry is None:
        return "it is an administrator" if found.allowed else "no entry allows it"
    one = found.entry
    return entry_text(read_entry(one.resource, one.actions, one.source_ips, one.decision))


@click.command()
@cluster_command
def whoami(*, target: ClusterTarget, as_json: bool) -> None:
    """Show the account and the address by which the cluster knows you."""
    me = run(target, lambda cluster: cluster.admin.accounts.whoami())
    tree = {name: getattr(me, name) for name in ("user", "type", "tls", "old_secret", "address")}
    facts = [
        ("account", f"{me.user} ({me.type})" if me.user else "none: not signed in"),
        *([("secret", "the old one: switch to the new one")] if me.old_secret else []),
        ("address", me.address),
        ("TLS", "yes" if me.tls else "no"),
        ("auth mode", me.mode),
    ]
    print_result({**tree, "auth_mode": me.mode}, lambda: print_facts(facts), as_json=as_json)
