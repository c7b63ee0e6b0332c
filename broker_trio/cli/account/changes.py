"""The subcommands of `broker-trio account` that create, change and delete accounts.

An account's rights are its entries (client/admin/accounts/). Each command waits until every server
that responds has the change.
"""

import secrets
import shlex
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import Any, BinaryIO, Final

import click
from msgspec.structs import replace

from broker_trio.cli.account.files import private_file
from broker_trio.cli.common.amounts import Amount
from broker_trio.cli.common.cluster_options import cluster_command
from broker_trio.cli.common.confirmation import Confirmation, confirmed_command
from broker_trio.cli.common.output import print_result
from broker_trio.cli.common.tree_files import read_tree
from broker_trio.client.admin.accounts.accounts import (
    SPREAD_S,
    AccountChange,
    AccountsApplied,
    NoSuchAccount,
)
from broker_trio.client.admin.accounts.documents import AccountLike, entry_key, entry_text
from broker_trio.client.admin.accounts.plain_acl import join_white_lists, read_plain_acl
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.errors import InvalidArgument
from broker_trio.model.access.account import ANONYMOUS, Account
from broker_trio.model.access.policy import PolicyEntry, read_entry, read_resource
from broker_trio.model.access.secret import Secret
from broker_trio.model.parse.quantities import Quantity
from broker_trio.ops.connection.advice import next_command
from broker_trio.ops.connection.run import ClusterTarget, run
from broker_trio.ops.errors import Failure
from broker_trio.ops.text import one_line

SECRET_BYTES: Final = 20
AS_ROOT: Final = "run the same command as root on a host of the cluster"
FILE: Final = click.Path(path_type=Path, dir_okay=False)

to_option = click.option("--to", type=FILE, help="Write the secret to this file; do not print it.")
wait_option = click.option(
    "--wait",
    "wait_s",
    type=Amount(Quantity.SECONDS, 0, 600),
    default=SPREAD_S,
    show_default=True,
    help="Seconds to wait until every server has the change.",
)


def applied(
    target: ClusterTarget,
    accounts: Sequence[AccountLike],
    *,
    exact: bool = False,
    dry_run: bool = False,
) -> AccountsApplied:
    """Create or update the given accounts; `exact` deletes all others. Raises `Failure`."""
    return run(
        target,
        lambda cluster: cluster.admin.accounts.apply(accounts, exact=exact, dry_run=dry_run),
        changes=not dry_run,
    )


def outcome(
    target: ClusterTarget, changes: list[AccountChange], wait_s: float
) -> tuple[dict[str, Any], list[str]]:
    """Wait until the changes have spread; returns them as JSON and as lines."""
    lines = [
        line
        for one in changes
        for line in (f"{one.change} {one.account}", *(f"  {what}" for what in one.what))
    ]
    behind: list[str] = []
    # After a change of its own account the command may no longer be allowed to ask.
    if changes and wait_s and all(one.account != target.identity.user for one in changes):
        behind = run(target, lambda cluster: cluster.admin.accounts.wait_until_spread(wait_s))
        lines += [f"not yet in effect at {', '.join(behind)}"] if behind else []
    tree = {"changed": bool(changes), "changes": changes, "behind": behind}
    return tree, lines or ["nothing to change"]


def updated(target: ClusterTarget, before: Account | None, after: Account) -> list[AccountChange]:
    """Create or change one account. Raises `Failure`."""
    return run(target, lambda cluster: cluster.admin.accounts.update(before, after), changes=True)


def existing(target: ClusterTarget, name: str) -> Account:
    """The account of this name. Raises `Failure`."""
    return run(target, lambda cluster: cluster.admin.accounts.get(name))


def if_existing(target: ClusterTarget, name: str) -> Account | None:
    """The account of this name, or None. Raises `Failure`."""

    async def work(cluster: Cluster) -> Account | None:
        try:
            return await cluster.admin.accounts.get(name)
        except NoSuchAccount:
            return None

    return run(target, work)


def give_secret(
    target: ClusterTarget,
    before: Account | None,
    account: Account,
    to: Path | None,
    wait_s: float,
    *,
    as_json: bool,
) -> None:
    """Apply the account with a new secret, which is saved or else printed."""
    text = secrets.token_hex(SECRET_BYTES)
    with nullcontext() if to is None else private_file(to, f"{text}\n"):
        changes = updated(target, before, replace(account, secret=Secret(text)))
    if to is None and not as_json:
        click.echo(f"the secret, shown only now: {text}")
    tree, lines = outcome(target, changes, wait_s)
    if to is None:
        print_result({**tree, "secret": text}, *lines, as_json=as_json)
    else:
        print_result(
            {**tree, "secret_file": str(to)}, *lines, f"its secret is in {to}", as_json=as_json
        )


@click.command()
@click.argument("name")
@click.option("--admin", is_flag=True, help="An account of type Super, which has every right.")
@to_option
@wait_option
@cluster_command
def create(
    *, name: str, admin: bool, to: Path | None, wait_s: float, target: ClusterTarget, as_json: bool
) -> None:
    """Create the account NAME, and print its secret once."""
    if if_existing(target, name) is not None:
        advice = next_command(f"broker-trio account show {shlex.quote(name)}", target)
        raise Failure(f"the account {name} exists already", advice)
    account = Account(name, type="Super" if admin else "Normal")
    give_secret(target, None, account, to, wait_s, as_json=as_json)


@click.command()
@click.argument("name")
@click.option("--keep-old", is_flag=True, help="Keep the current secret valid beside the new one.")
@click.option(
    "--drop-old", is_flag=True, help="Revoke the old secret that was kept; create no new one."
)
@to_option
@wait_option
@cluster_command
def secret(
    *,
    name: str,
    keep_old: bool,
    drop_old: bool,
    to: Path | None,
    wait_s: float,
    target: ClusterTarget,
    as_json: bool,
) -> None:
    """Give the account NAME a new secret, and print it once."""
    if drop_old and (keep_old or to):
        raise click.UsageError("--drop-old cannot be combined with --keep-old or --to")
    account = existing(target, name)
    # Both options write the current secret back, as the old one or unchanged. It is None if the
    # account that runs this command may not see secrets.
    if (keep_old or drop_old) and account.secret is None:
        raise Failure(f"this account may not see the current secret of {name}", AS_ROOT)
    wanted = replace(account, old_secret=account.secret if keep_old else None)
    if drop_old:
        tree, lines = outcome(target, updated(target, account, wanted), wait_s)
        print_result(tree, *lines, as_json=as_json)
    else:
        give_secret(target, account, wanted, to, wait_s, as_json=as_json)


@click.command()
@click.argument("name")
@wait_option
@confirmed_command
def delete(*, name: str, wait_s: float, confirmation: Confirmation) -> None:
    """Delete the account NAME with its rights."""
    existing(confirmation.target, name)
    confirmation.ask(f"every client of the account {name} will be refused", {"account": name})
    if not confirmation.dry_run:
        run(confirmation.target, lambda cluster: cluster.admin.accounts.delete(name), changes=True)
    change = AccountChange(name, "deleted", [])
    tree, lines = outcome(confirmation.target, [change], 0 if confirmation.dry_run else wait_s)
    confirmation.print_result(tree, None, *lines)


def change_entries(
    target: ClusterTarget,
    name: str,
    change: Callable[[Account], list[PolicyEntry]],
    wait_s: float,
    *,
    as_json: bool,
) -> None:
    """Give an account the entries that `change` makes of its present ones."""
    before = if_existing(target, name) if name == ANONYMOUS else existing(target, name)
    account = before or Account(name)
    try:
        wanted = replace(account, entries=tuple(change(account)))
    except ValueError as error:
        raise Failure(str(error)) from error
    tree, lines = outcome(target, updated(target, before, wanted), wait_s)
    print_result(tree, *lines, as_json=as_json)


def with_entry(account: Account, new: PolicyEntry) -> list[PolicyEntry]:
    """Return the account's entries with `new` added, or merged into that of the same resource.

    Raises `ValueError` if one entry cannot express both, such as "allow Pub" and "deny Sub" on one
    topic. So no right is lost or gained silently.
    """
    entries = {entry_key(one): one for one in account.entries}
    old = entries.get(entry_key(new), new)
    covers = "All" in new.actions or set(old.actions) <= set(new.actions)
    if (old.decision, old.source_ips) == (new.decision, new.source_ips):
        new = read_entry(new.resource, old.actions + new.actions, new.source_ips, new.decision)
    elif not covers:
        revoke = shlex.join(["broker-trio", "account", "revoke", account.name, new.resource])
        raise ValueError(
            f"only one entry per resource is allowed, and {account.name} has "
            f"`{entry_text(old)}`: "
            f"remove it first with {revoke}"
        )
    return list((entries | {entry_key(new): new}).values())


def entry_command(decision: str) -> click.Command:
    """The command `allow` or `deny`."""

    @click.command(
        decision.lower(),
        help=f"""{decision} the account NAME these ACTIONS on RESOURCE.

        RESOURCE is Topic:orders, Group:billing, Cluster:NAME, a prefix as 'Topic:shop-*', or '*'.
        ACTIONS are Pub, Sub, Get, List, Create, Update, Delete or All. The account `anonymous`
        stands for clients without an account, and is created if it is missing.
        """,
    )
    @click.argument("name")
    @click.argument("resource")
    @click.argument("actions", nargs=-1, required=True)
    @click.option(
        "--from", "sources", multiple=True, metavar="CIDR", help="Only for clients in this network."
    )
    @wait_option
    @cluster_command
    def command(
        *,
        name: str,
        resource: str,
        actions: tuple[str, ...],
        sources: tuple[str, ...],
        wait_s: float,
        target: ClusterTarget,
        as_json: bool,
    ) -> None:
        try:
            entry = read_entry(resource, ",".join(actions).split(","), sources, decision)
        except ValueError as error:
            raise click.UsageError(str(error)) from error
        change_entries(target, name, lambda one: with_entry(one, entry), wait_s, as_json=as_json)

    return command


@click.command()
@click.argument("name")
@click.argument("resource")
@wait_option
@cluster_command
def revoke(
    *, name: str, resource: str, wait_s: float, target: ClusterTarget, as_json: bool
) -> None:
    """Remove what NAME is allowed or denied on RESOURCE."""

    def without(account: Account) -> list[PolicyEntry]:
        kept = [one for one in account.entries if one.resource != read_resource(resource)]
        if len(kept) == len(account.entries):
            known = ", ".join(one.resource for one in kept) or "none"
            raise ValueError(f"{name} has no entry for {resource}; it has: {known}")
        return kept

    change_entries(target, name, without, wait_s, as_json=as_json)


@click.command()
@click.argument("file", type=click.File("rb"))
@click.option("--exact", is_flag=True, help="Delete the accounts that FILE does not list.")
@click.option("--dry-run", is_flag=True, help="Only show the differences.")
@wait_option
@cluster_command
def apply(
    *,
    file: BinaryIO,
    exact: bool,
    dry_run: bool,
    wait_s: float,
    target: ClusterTarget,
    as_json: bool,
) -> None:
    """Create and update the accounts that FILE lists; - is standard input.

    FILE is JSON or YAML, and lists accounts as `accounts` in an inventory does.
    """
    listed = read_tree(file)
    if isinstance(listed, dict) and listed.keys() == {"accounts"}:  # as `account list --json`
        listed = listed["accounts"]
    changes, others = applied(target, listed, exact=exact, dry_run=dry_run)
    tree, lines = outcome(target, changes, 0 if dry_run else wait_s)
    lines += [f"not listed, and kept: {', '.join(others)}"] if others else []
    lines += ["dry run: nothing was changed"] if dry_run else []
    print_result({**tree, "others": others}, *lines, as_json=as_json)


def read_acl_files(files: Sequence[Path]) -> tuple[list[Account], list[str]]:
    """The accounts of several plain_acl.yml, and the notes on them. Raises `Failure`."""
    accounts: dict[str, Account] = {}
    notes: list[str] = []
    for file in files:
        try:
            with file.open("rb") as opened:
                found, file_notes = read_plain_acl(read_tree(opened, all_text=True))
            notes += file_notes
            for account in found:
                if is_white_list(account):
                    accounts[ANONYMOUS] = join_white_lists(accounts.get(ANONYMOUS), account)
                elif account.name in accounts:
                    notes.append(f"{account.name} is listed again in {file}; the first one counts")
                else:
                    accounts[account.name] = account
        except InvalidArgument as error:
            raise Failure(f"{file}: {error}") from error
    return list(accounts.values()), notes


def is_white_list(account: Account) -> bool:
    """Whether this is an imported IP white list, which becomes the account `anonymous`."""
    return account.name == ANONYMOUS and account.secret is None


def with_present_white_list(target: ClusterTarget, account: Account) -> Account:
    """An imported account; a white list is added to what the cluster has. Raises `Failure`."""
    if not is_white_list(account):
        return account
    try:
        return join_white_lists(if_existing(target, ANONYMOUS), account)
    except InvalidArgument as error:
        advice = next_command("broker-trio account show anonymous", target)
        raise Failure(str(error), advice) from error


@click.command("import")
@click.argument(
    "file", nargs=-1, required=True, type=click.Path(path_type=Path, dir_okay=False, exists=True)
)
@wait_option
@confirmed_command
def import_accounts(*, file: tuple[Path, ...], wait_s: float, confirmation: Confirmation) -> None:
    """Create the accounts of each FILE, a plain_acl.yml of RocketMQ 4.

    Shows the accounts first, and asks for confirmation. The files' IP white lists are added to the
    cluster's white list.
    """
    listed, notes = read_acl_files(file)
    accounts = [with_present_white_list(confirmation.target, account) for account in listed]
    noted = [one_line(f"note: {note}") for note in notes]
    tree, lines = outcome(
        confirmation.target, applied(confirmation.target, accounts, dry_run=True).changes, 0
    )
    heading = f"{', '.join(map(str, file))} sets the secrets of its accounts, and would give:"
    confirmation.ask("\n".join([heading, *lines, *noted]), {**tree, "notes": notes})
    if not confirmation.dry_run:
        tree, lines = outcome(
            confirmation.target, applied(confirmation.target, accounts).changes, wait_s
        )
    confirmation.print_result({**tree, "notes": notes}, None, *lines, *noted)


COMMANDS: Final = (
    create, secret, delete, entry_command("Allow"), entry_command("Deny"), revoke, apply,
    import_accounts,
)  # fmt: skip
