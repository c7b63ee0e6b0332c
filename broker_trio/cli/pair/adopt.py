"""`pair adopt` copies the pairs' epoch records to nameservers that have lost or never had them.

A nameserver without its file of records (`forgot`) takes no part in failovers until it has adopted
them (docs/internals/failover-rules.md, rule 15). Otherwise it might accept a master that one of the
lost records rules out.

A new cluster needs the command once, as does one in which no majority still has its file. For each
broker name it takes the highest record that a nameserver keeps or that is in force at a replica.
All replicas must respond, unless the operator states why a silent one cannot know a
newer record.
"""

from typing import NamedTuple

import click

from broker_trio.cli.common.output import print_json
from broker_trio.cli.pair.carry_out import How
from broker_trio.client.admin.asking import ask_each
from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.pairs.statuses import adopt, ask_pair, records_of, registered
from broker_trio.client.admin.pairs.view import copies_text
from broker_trio.model.pair import NO_EPOCH, EpochRecord
from broker_trio.ops.connection.run import run
from broker_trio.ops.errors import NobodyReached, SafetyRefusal


class KnownEpochRecords(NamedTuple):
    """What the servers have reported. With `--json` this is printed as the `plan`.

    `forgot` lists the nameservers without records. `records` has the highest record of each broker
    name, and `silent` says by address why a server gave no response.
    """

    forgot: list[str]
    records: dict[str, EpochRecord]
    silent: dict[str, str]

    def heard(self, name: str, record: EpochRecord) -> None:
        """Keep the highest epoch record of each name."""
        held = self.records.get(name)
        if record.epoch != NO_EPOCH and (held is None or record.epoch > held.epoch):
            self.records[name] = record


def adopt_all(how: How, reason: str) -> None:
    """Collect, print, confirm and send the records. Raises a `Failure` with the exit code.

    `how` has the command's options, such as `--dry-run`, and prints its result.
    """
    found = run(how.target, lambda cluster: _find(cluster, how))
    plan: dict[str, object] = found._asdict()
    if not how.as_json:
        _show(found)
    if not found.forgot:
        how.say(
            plan, "already", "nothing to do: no reachable nameserver has lost its epoch records"
        )
        return
    if found.silent and not reason:
        if how.as_json:
            print_json({"verdict": "refused", "plan": plan})
        text = "these do not respond and may have a newer epoch record: " + ", ".join(
            sorted(found.silent)
        )
        raise SafetyRefusal(text, "bring them back, or give a --reason why that is impossible")
    if how.dry_run:
        how.say(plan, "planned", "dry run: nothing was done")
        return
    how.ask()
    run(how.target, lambda cluster: _send_records(cluster, found), changes=True)
    how.say(plan, "done", f"done: {', '.join(found.forgot)}")


def _show(found: KnownEpochRecords) -> None:
    click.echo("adopt")
    for address in found.forgot:
        click.echo(f"  forgot   {address}")
    for name, record in sorted(found.records.items()):
        copies = f"{copies_text(record)} copies"
        click.echo(f"  record   {name}: epoch {record.epoch.counter}, {copies}")
    for address, why in sorted(found.silent.items()):
        click.echo(f"  silent   {address}: {why}")


async def _find(cluster: Cluster, how: How) -> KnownEpochRecords:
    nameservers = how.target.nameservers
    found = KnownEpochRecords([], {}, {})
    for address in nameservers:
        table = await records_of(cluster.calls, address)
        if isinstance(table, str):
            found.silent[address] = table
            continue
        if table.forgot:
            found.forgot.append(address)
        for name, record in table.records.items():
            found.heard(name, record)
    if len(found.silent) == len(nameservers):
        raise NobodyReached("; ".join(found.silent.values()))
    known = await registered(cluster.calls, nameservers)
    for name in sorted({*found.records, *known}):
        replicas = {*known.get(name, ()), *how.replicas}
        view = await ask_pair(
            cluster.calls, nameservers, name, replicas, within_s=cluster.calls.timeout_s
        )
        for status in view.replicas.values():
            assert status.kept is not None, "only replicas are in there"
            found.heard(name, status.kept.established)
        # A broker that is in no pair has no epoch record, so its silence does not matter.
        if view.replicas or name in found.records:
            found.silent.update(view.silent)
    return found


async def _send_records(cluster: Cluster, found: KnownEpochRecords) -> None:
    addresses = {address: address for address in found.forgot}
    sent = await ask_each(addresses, lambda address: adopt(cluster.calls, address, found.records))
    sent.done()
