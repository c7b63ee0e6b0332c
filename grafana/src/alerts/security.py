"""Alerts on certificates, on accounts that differ between programs, and on refused requests."""

from grafana.src import limits
from grafana.src.alerts.alert import BROKER, NAMESERVER, PLAY, AlertRule
from grafana.src.scrapes import TWO_SCRAPES

DAY_S = 86_400
EXPIRY = "brokertrio_tls_certificate_expiry_timestamp_seconds"
SERVER = f'{EXPIRY}{{{BROKER},role="server"}}'
CA = f'{EXPIRY}{{{BROKER},role="ca"}}'
REFUSED = f'brokertrio_auth_requests_total{{{BROKER},result="refused"}}'
RENEW = [
    f'With `role="server"`: `{PLAY}site.yml` issues new certificates, which are served within 15 s and without a restart. If you bring your own, renew the files of `tls_certificate` and `tls_key` first.',
    f'With `role="ca"`: `{PLAY}rotate.yml -e what=ca` adds a new CA, and stops until your clients trust it too.',
    "`broker-trio client list --encrypted` shows the clients that use TLS.",
]
NOT_RENEWED = (
    "If the date stays, the new file did not load: see [TlsReloadFailed](TlsReloadFailed.md)."
)
SECURITY = (
    AlertRule(
        name="TlsCertificateExpiring",
        severity="ticket",
        expr=f"{EXPIRY} - time() < {limits.CERTIFICATE_TICKET_DAYS} * {DAY_S}",
        wait="5m",
        summary="A certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}",
        description=f"Its {{{{ $labels.role }}}} certificate has less than {limits.CERTIFICATE_TICKET_DAYS} days left.",
        dashboard="bt-security",
        meaning="The program's certificate, or the CA that signed it, was not renewed in time.",
        affected="Nobody yet.",
        steps=RENEW,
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
        summary="A certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}",
        description=f"Its {{{{ $labels.role }}}} certificate has less than {limits.CERTIFICATE_PAGE_DAYS} days left.",
        dashboard="bt-security",
        meaning="The program's certificate, or the CA that signed it, is about to expire.",
        affected="From that date on, Prometheus and every client that checks certificates cannot connect. Open connections, replication and root's commands on the cluster's hosts go on.",
        steps=RENEW,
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
        summary="{{ $labels.instance }} cannot load its TLS files",
        description="It still serves the last good certificate, and would not start again with these files.",
        dashboard="bt-security",
        meaning="`certificate_file` or `ca_file` is missing or damaged, the key belongs to another certificate, or no CA in `ca_file` signed the certificate.",
        affected="No client, until the program is restarted.",
        steps=[
            "Do not restart it. `broker-trio doctor --host` on its host names the file and its fault, as does `tls.reload_failed` in its log.",
            f"`{PLAY}site.yml` writes the files again. The program reads them within 10 s.",
        ],
        checked_at="4m",
        fires=[{f"brokertrio_tls_reload_success{{{BROKER}}}": "1x2 0x20"}],
        silent={f"brokertrio_tls_reload_success{{{BROKER}}}": "1x12 0x10"},
    ),
    AlertRule(
        name="AccountsDisagree",
        severity="ticket",
        expr="max by (cluster) (brokertrio_accounts_fingerprint) != min by (cluster) (brokertrio_accounts_fingerprint)",
        wait="5m",
        summary="Programs of {{ $labels.cluster }} hold different accounts",
        description="A change of accounts has not reached every broker and nameserver.",
        dashboard="bt-security",
        meaning="Accounts spread through the nameservers within 10 s. One program reaches none of them, or they refuse its inner secret.",
        affected="Clients of that program: it refuses new accounts and still serves deleted ones.",
        steps=[
            "The dashboard's table of accounts shows whose fingerprint differs; `accounts.exchange_failed` in that program's log has the cause.",
            "`broker-trio doctor` shows which broker does not reach which nameserver.",
            f"`broker-trio account gaps` lists the account `broker-trio` if inner secrets differ; `{PLAY}site.yml` makes them equal.",
        ],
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
        summary="{{ $labels.cluster }} refuses {{ $value | humanize }} requests a second for their accounts",
        description="Clients come without an account, with a wrong secret, or without the right.",
        dashboard="bt-security",
        meaning="An application has wrong settings, or somebody guesses secrets. Requests that `permissive` serves do not count.",
        affected="Only the refused clients: failures lock out no account and no address.",
        steps=[
            "`broker-trio account gaps` lists account, address, resource and cause.",
            f"For an application of yours, correct its secret, or add its right to `accounts` in the inventory and run `{PLAY}site.yml`.",
            "For a stranger, close the firewall to its address; `broker-trio doctor` names secrets that are short enough to be guessed.",
        ],
        checked_at="13m",
        fires=[{REFUSED: "0+30x60"}],
        silent={REFUSED: "0+12x60", REFUSED.replace("refused", "gap"): "0+900x60"},
    ),
)
