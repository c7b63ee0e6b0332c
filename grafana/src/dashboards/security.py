"""Builds the dashboard of accounts and TLS: refusals, plaintext connections and certificates.

Each call such as `board.graph` adds a Grafana panel with a title, a description and queries.
`q(expr, legend)` makes a query, in which `[c]` becomes the label matcher of the chosen cluster.
`steps` gives colours by threshold, and `states` a word and a colour for a value. In a table, "Value
#A" is the column of the first query, and "Value #B" that of the second.

Every server has a copy of the clients' accounts, and its *account fingerprint* is a hash of that
copy.
"""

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
        "Denied requests, plaintext connections and certificate expiry. Most panels are empty while accounts and TLS are disabled.",
        variables=(CLUSTER_VARIABLE,),
    )
    _accounts(board)
    _tls(board)
    return board


def _accounts(board: Dashboard) -> None:
    board.row("Accounts")
    board.graph(
        "Requests by result",
        "gap is a would-be denial: the mode permissive serves the request, and enforcing would refuse it.",
        q(f"sum by (result) (rate(brokertrio_auth_requests_total{{[c]}}{RATE}))", "{{result}}"),
        unit="reqps",
    )  # fmt: skip
    board.graph(
        "Failures by cause",
        "Unknown account, wrong secret, missing permission, or an administrator without TLS. `broker-trio account gaps` lists accounts and addresses.",
        q(f"sum by (cause) (rate(brokertrio_auth_failures_total{{[c]}}{RATE}))", "{{cause}}"),
        unit="reqps",
    )  # fmt: skip
    board.graph(
        "Signed with an old secret",
        "You can remove an account's old secret once its line stays at zero.",
        q(f'sum by (user) (rate(brokertrio_auth_old_secret_total{{[c]}}{RATE})) or on () label_replace(vector(0), "user", "none", "", "")', "{{user}}"),
        unit="reqps",
    )  # fmt: skip
    board.table(
        "Accounts by server",
        "Equal fingerprints mean equal accounts. They differ for up to 10 s after a change.",
        q("max by (instance) (brokertrio_accounts{[c]})"),
        q("max by (instance) (brokertrio_accounts_fingerprint{[c]})"),
        join="instance", units={"Fingerprint": "none"},
        names={"instance": "Server", "Value #A": "Accounts", "Value #B": "Fingerprint"},
    )  # fmt: skip
    board.table(
        "Exceptions",
        "Servers that run with allow_insecure_listen, and how many networks each accepts without TLS.",
        q("max by (instance) (brokertrio_insecure{[c]})"),
        q("max by (instance) (brokertrio_tls_plaintext_networks{[c]})"),
        join="instance",
        names={"instance": "Server", "Value #A": "Insecure", "Value #B": "Plaintext networks"},
        words={"Insecure": states(no=(0, GREEN), yes=(1, AMBER))},
    )  # fmt: skip


def _tls(board: Dashboard) -> None:
    board.row("TLS")
    board.table(
        "Days until certificates expire",
        "The certificate of each server, and the CA that signed it.",
        q("floor((min by (instance, role) (brokertrio_tls_certificate_expiry_timestamp_seconds{[c]}) - time()) / 86400)"),
        unit="none", sort=("Days",), names={"instance": "Server", "role": "Certificate", "Value": "Days"},
        thresholds=steps(RED, (limits.CERTIFICATE_PAGE_DAYS, AMBER), (limits.CERTIFICATE_TICKET_DAYS, GREEN)),
    )  # fmt: skip
    board.timeline(
        "Certificate files",
        "While its files fail to load, a server uses the last valid certificate.",
        q("min by (instance) (brokertrio_tls_reload_success{[c]})", "{{instance}}"),
        mappings=states(not_loaded=(0, RED), loaded=(1, GREEN)), height=8,
    )  # fmt: skip
    board.graph(
        "Connections without TLS",
        "`broker-trio client list --plaintext` lists these clients.",
        q("sum by (instance) (brokertrio_connections{[c]}) - sum by (instance) (brokertrio_connections_tls{[c]}) or sum by (instance) (brokertrio_connections{[c]})", "{{instance}}"),
        width=12,
    )  # fmt: skip
    board.graph(
        "Handshakes by result",
        "Most failures come from clients that trust another CA. The log has their addresses.",
        q(f"sum by (result) (rate(brokertrio_tls_handshakes_total{{[c]}}{RATE}))", "{{result}}"),
        unit="ops", width=12,
    )  # fmt: skip
