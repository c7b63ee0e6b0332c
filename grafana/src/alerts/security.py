"""Defines the alerts on certificates, on accounts that differ between servers, and on refusals.

Every broker and nameserver has a copy of the clients' accounts, and reports a hash of it, the
`fingerprint`. A request's result is `gap` if the mode `permissive` has served it although
`enforcing` would refuse it.

Each `AlertRule` becomes a Prometheus rule, a runbook and promtool tests, in which it must fire with
the series `fires` and not with `silent`. Their clock starts at 0, and samples are 15 s apart: "7x2
9x40" is three of 7 and then 41 of 9, and "0+30x60" grows by 30.
"""

from grafana.src import limits
from grafana.src.alerts.alert import BROKER, NAMESERVER, PLAY, AlertRule
from grafana.src.scrapes import TWO_SCRAPES

DAY_S = 86_400
EXPIRY = "brokertrio_tls_certificate_expiry_timestamp_seconds"
SERVER = f'{EXPIRY}{{{BROKER},role="server"}}'
CA = f'{EXPIRY}{{{BROKER},role="ca"}}'
REFUSED = f'brokertrio_auth_requests_total{{{BROKER},result="refused"}}'
RENEW = [
    "`broker-trio client list --encrypted` shows the clients that use TLS.",
    f'For `role="server"`: `{PLAY}site` issues new certificates, which are served within 15 s and without a restart. If you use your own certificates, renew the files of `tls_certificate` and `tls_key` first.',
]
RENEW_CA = f'For `role="ca"`: run `{PLAY}rotate -e what=ca`, which adds a new CA, and pauses until your clients trust it too.'
NOT_RENEWED = "If the expiry date does not change, the new file did not load: fix it as [TlsReloadFailed](TlsReloadFailed.md) describes."
SECURITY = (
    AlertRule(
        name="TlsCertificateExpiring",
        severity="ticket",
        expr=f"{EXPIRY} - time() < {limits.CERTIFICATE_TICKET_DAYS} * {DAY_S}",
        wait="5m",
        summary="A certificate of {{ $server }} expires in {{ $value | humanizeDuration }}",
        description="Its {{ $labels.role }} certificate must be renewed by then.",
        examples={"value": "29d 0h 0m 0s"},
        dashboard="bt-security",
        panel="Days until certificates expire",
        meaning="The server's certificate, or the CA that signed it, expires within 30 days.",
        affected="None yet.",
        steps=RENEW,
        remedy=RENEW_CA,
        if_that_fails=NOT_RENEWED,
        checked_at="6m",
        fires=[{CA: f"{29 * DAY_S}x40"}],
        silent={CA: f"{31 * DAY_S}x40"},
    ),
    AlertRule(
        name="TlsCertificateAlmostExpired",
        severity="page",
        expr=f"{EXPIRY} - time() < {limits.CERTIFICATE_PAGE_DAYS} * {DAY_S}",
        wait="1m",
        summary="A certificate of {{ $server }} expires in {{ $value | humanizeDuration }}",
        description="Its {{ $labels.role }} certificate must be renewed by then.",
        examples={"value": "2d 0h 0m 0s"},
        dashboard="bt-security",
        panel="Days until certificates expire",
        meaning="The server's certificate, or the CA that signed it, expires within three days.",
        affected="Once it expires, Prometheus and all clients that verify certificates cannot connect. Open connections, replication, and commands that root runs on the cluster's hosts keep working.",
        steps=RENEW,
        remedy=RENEW_CA,
        if_that_fails=NOT_RENEWED,
        checked_at="2m",
        fires=[{SERVER: f"{2 * DAY_S}x40"}],
        silent={SERVER: f"{4 * DAY_S}x40"},
    ),
    AlertRule(
        name="TlsReloadFailed",
        severity="ticket",
        expr="brokertrio_tls_reload_success == 0",
        wait="2m",
        summary="{{ $server }} cannot load its TLS files",
        description="It still serves the last valid certificate, but would not start with these files.",
        dashboard="bt-security",
        panel="Certificate files",
        meaning="`certificate_file` or `ca_file` is missing or damaged, the key belongs to another certificate, or no CA in `ca_file` signed the certificate.",
        affected="None until the process restarts or its certificate expires.",
        steps=[
            "Do not restart the process. `broker-trio doctor --host` on its host names the file and the error."
        ],
        remedy=f"Run `{PLAY}site`, which writes the files again.",
        checked_at="4m",
        fires=[{f"brokertrio_tls_reload_success{{{BROKER}}}": "1x2 0x20"}],
        silent={f"brokertrio_tls_reload_success{{{BROKER}}}": "1x12 0x10"},
    ),
    AlertRule(
        name="AccountsDisagree",
        severity="ticket",
        expr="max by (cluster) (brokertrio_accounts_fingerprint) != min by (cluster) (brokertrio_accounts_fingerprint)",
        wait="5m",
        summary="Servers in {{ $labels.cluster }} have different accounts",
        description="A change to the accounts has not reached every broker and nameserver.",
        dashboard="bt-security",
        panel="Accounts by server",
        meaning="Accounts spread through the nameservers within 10 s. One server cannot reach any nameserver, or they refuse its cluster secret.",
        affected="That server refuses new accounts and still accepts deleted ones.",
        steps=[
            "The panel *Accounts by server* shows whose fingerprint differs. The event `accounts.exchange_failed` in that server's log gives the cause.",
            "`broker-trio doctor` shows which broker cannot reach which nameserver.",
        ],
        remedy=f"Open the network between them. If `broker-trio account gaps` lists the account `broker-trio`, the cluster secrets differ: run `{PLAY}site`.",
        checked_at="7m",
        fires=[
            {
                f"brokertrio_accounts_fingerprint{{{BROKER}}}": "7x40",
                f"brokertrio_accounts_fingerprint{{{NAMESERVER}}}": "7x2 9x40",
            }
        ],
        silent={
            f"brokertrio_accounts_fingerprint{{{BROKER}}}": "7x3 9x40",
            f"brokertrio_accounts_fingerprint{{{NAMESERVER}}}": "7x2 9x40",
        },
    ),
    AlertRule(
        name="AuthFailures",
        severity="ticket",
        expr=f'sum by (cluster) (rate(brokertrio_auth_requests_total{{result="refused"}}[{TWO_SCRAPES}])) > {limits.REFUSED_PER_S}',
        wait="10m",
        summary="Cluster {{ $labels.cluster }} denies {{ $value | humanize }} requests per second",
        description="Clients have no account, a wrong secret, or no permission.",
        examples={"value": "2"},
        dashboard="bt-security",
        panel="Requests by result",
        meaning="More than one request a second is denied: an application is misconfigured, or someone is guessing secrets. Requests that the mode `permissive` lets through are not counted.",
        affected="Only the denied clients. Failures do not lock out an account or an address.",
        steps=[
            "`broker-trio account gaps` lists the account, address, resource and cause of each denial.",
            f"For your own application, correct its secret, or add the permission to `accounts` in the inventory and run `{PLAY}site`.",
        ],
        remedy="For an unknown client, block its address in the firewall. `broker-trio doctor` reports secrets that are short enough to guess.",
        checked_at="13m",
        fires=[{REFUSED: "0+30x60"}],
        silent={REFUSED: "0+12x60", REFUSED.replace("refused", "gap"): "0+900x60"},
    ),
)
