"""Judges accounts and TLS for `doctor`: modes, exceptions, refusals and short secrets.

`broker-trio doctor` checks a running cluster, and checkup.py calls `security_findings`. Each server
reports one mode for accounts and one for TLS: "disabled", "permissive" (what "enforcing" would
refuse is still served) or "enforcing". A report's `gaps` are the requests that were or would have
been refused, and `plaintext_from` the exceptions that may connect without TLS. A `Finding` has a
level, the check's name, the subject, a text and advice.
"""

from collections.abc import Iterator, Mapping

from broker_trio.client.admin.cluster import Cluster
from broker_trio.client.admin.problems import listed
from broker_trio.client.errors import AccessRefused, ClientError
from broker_trio.model.access.secret import SECRET_CHARS_ADVISED
from broker_trio.ops.doctor.findings import Finding, note_gap
from broker_trio.wire.access.reports import AccessReport


async def security_findings(cluster: Cluster) -> list[Finding]:
    """Check accounts, TLS and secrets. A cluster without accounts and TLS has no findings.

    Raises the refusal if no nameserver accepts this client.
    """
    accounts = cluster.admin.accounts
    asked = await accounts.reports()
    reports = {server.address: report for server, report in asked.answers.items()}
    if not reports and any(isinstance(one, AccessRefused) for one in asked.problems.values()):
        return [note_gap("accounts", "cluster", "that needs an administrator")]
    findings = list(judge_reports(reports))
    if all(report.mode == "disabled" for report in reports.values()):
        return findings
    try:
        short = await accounts.with_short_secrets()
    except ClientError as error:
        return [*findings, note_gap("secrets", "cluster", error)]
    if short:
        text = f"a secret of fewer than {SECRET_CHARS_ADVISED} characters can be guessed"
        advice = (
            "set a longer one in the inventory, or run broker-trio account secret NAME --keep-old"
        )
        findings.append(Finding("warn", "secrets", listed(short), text, advice))
    return findings


def judge_reports(reports: Mapping[str, AccessReport]) -> Iterator[Finding]:
    """The findings about the servers at these addresses."""
    for address, report in reports.items():
        refused = sum(denial.count for denial in report.gaps)
        if report.mode == "permissive":
            text = f"permissive: all requests are allowed; enforcing would have refused {refused}"
            yield Finding("warn", "accounts", address, text, "broker-trio account gaps")
        elif refused:
            text = f"requests refused recently: {refused}"
            yield Finding("info", "accounts", address, text, "broker-trio account gaps")
        elif report.mode == "enforcing":
            yield Finding("ok", "accounts", address, "enforcing")
        yield from _judge_tls(address, report)


def _judge_tls(address: str, report: AccessReport) -> Iterator[Finding]:
    advice = "broker-trio client list --plaintext"
    if report.tls_mode == "permissive":
        yield Finding("warn", "TLS", address, "permissive: plaintext is served too", advice)
    elif report.tls_mode == "enforcing" and report.plaintext_from:
        text = f"plaintext is served for {', '.join(report.plaintext_from)}"
        yield Finding("info", "TLS", address, text, advice)
    elif report.tls_mode == "enforcing":
        yield Finding("ok", "TLS", address, "enforcing")
