"""Builds the dashboard of accounts and TLS: refusals, plaintext connections and certificates."""

from grafana.src import limits
from grafana.src.dashboards.builder import (
    AMBER,
    CLUSTER_VARIABLE,
    GREEN,
    RATE,
    RED,
    Dashboard,
    q,
    states,
    steps,
)


def dashboard() -> Dashboard:
    board = Dashboard(
        "bt-security",
        "Broker Trio / Accounts and TLS",
        "Who is refused, who still comes without TLS, and what expires when. Most panels are empty while both are disabled.",
        variables=(CLUSTER_VARIABLE,),
    )
    _accounts(board)
    _tls(board)
    return board


def _accounts(board: Dashboard) -> None:
    board.row("Accounts")
    board.graph(
        "Requests by result",
        "A gap is a request that permissive serves and enforcing would refuse.",
        q(f"sum by (result) (rate(brokertrio_auth_requests_total{{[c]}}{RATE}))", "{{result}}"),
        unit="reqps",
    )  # fmt: skip
    board.graph(
        "Failures by cause",
        "No such account, a wrong secret, a missing right, or an administrator without TLS. `broker-trio account gaps` names accounts and addresses.",
        q(f"sum by (cause) (rate(brokertrio_auth_failures_total{{[c]}}{RATE}))", "{{cause}}"),
        unit="reqps",
    )  # fmt: skip
    board.graph(
        "Signed with an old secret",
        "An account's old secret may be dropped when its line stays at zero.",
        q(f'sum by (user) (rate(brokertrio_auth_old_secret_total{{[c]}}{RATE})) or on () label_replace(vector(0), "user", "nobody", "", "")', "{{user}}"),
        unit="reqps",
    )  # fmt: skip
    board.table(
        "Accounts of each program",
        "Equal fingerprints mean equal accounts. They differ for up to 10 s after a change.",
        q("max by (instance) (brokertrio_accounts{[c]})"),
        q("max by (instance) (brokertrio_accounts_fingerprint{[c]})"),
        join="instance", units={"Fingerprint": "none"},
        names={"instance": "Program", "Value #A": "Accounts", "Value #B": "Fingerprint"},
    )  # fmt: skip
    board.table(
        "Exceptions",
        "Programs that run with allow_insecure_listen, and how many networks each lets in without TLS.",
        q("max by (instance) (brokertrio_insecure{[c]})"),
        q("max by (instance) (brokertrio_tls_plaintext_networks{[c]})"),
        join="instance",
        names={"instance": "Program", "Value #A": "Insecure", "Value #B": "Plaintext networks"},
        words={"Insecure": states(no=(0, GREEN), yes=(1, AMBER))},
    )  # fmt: skip


def _tls(board: Dashboard) -> None:
    board.row("TLS")
    board.table(
        "Days until certificates expire",
        "The certificate of each program, and the CA that signed it.",
        q("floor((min by (instance, role) (brokertrio_tls_certificate_expiry_timestamp_seconds{[c]}) - time()) / 86400)"),
        unit="none", sort=("Days",), names={"instance": "Program", "role": "Certificate", "Value": "Days"},
        thresholds=steps(RED, (limits.CERTIFICATE_PAGE_DAYS, AMBER), (limits.CERTIFICATE_TICKET_DAYS, GREEN)),
    )  # fmt: skip
    board.timeline(
        "Certificate files",
        "While its files do not load, a program serves the last good certificate.",
        q("min by (instance) (brokertrio_tls_reload_success{[c]})", "{{instance}}"),
        mappings=states(not_loaded=(0, RED), loaded=(1, GREEN)), height=8,
    )  # fmt: skip
    board.graph(
        "Connections without TLS",
        "`broker-trio client list --plaintext` names them.",
        q("sum by (instance) (brokertrio_connections{[c]}) - sum by (instance) (brokertrio_connections_tls{[c]}) or sum by (instance) (brokertrio_connections{[c]})", "{{instance}}"),
        width=12,
    )  # fmt: skip
    board.graph(
        "Handshakes by result",
        "Most failed ones come from clients that trust another CA. The log has their addresses.",
        q(f"sum by (result) (rate(brokertrio_tls_handshakes_total{{[c]}}{RATE}))", "{{result}}"),
        unit="ops", width=12,
    )  # fmt: skip
