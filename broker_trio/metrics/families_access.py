"""Lists the metrics of accounts and of TLS, which a server has unless the mode is `disabled`."""

from typing import Final

from broker_trio.metrics.families import SERVERS, counter, gauge, table

# fmt: off
ACCESS_FAMILIES: Final = table(
    counter("brokertrio_auth_requests_total",
        "Access checks: ok, anonymous, refused, or gap (allowed only because auth is permissive).",
        "result"),
    counter("brokertrio_auth_failures_total",
        "Failed access checks, even if permissive: account, signature, right or plaintext.",
        "cause"),
    counter("brokertrio_auth_old_secret_total",
        "Requests signed with an account's previous secret.", "user"),
    gauge("brokertrio_accounts", "Accounts that this server knows."),
    gauge("brokertrio_accounts_fingerprint",
        "Hash of the accounts and their permissions; equal on servers that agree."),
    roles=SERVERS,
)

TLS_FAMILIES: Final = table(
    gauge("brokertrio_tls_certificate_expiry_timestamp_seconds",
        "When the certificate in use (server) or its CA (ca) expires.", "role"),
    gauge("brokertrio_tls_reload_success",
        "0 while the TLS files fail to load and the previous ones are in use."),
    counter("brokertrio_tls_handshakes_total",
        "Connections on any port that started TLS, or were refused for not using it.", "result"),
    gauge("brokertrio_connections_tls", "Open client connections with TLS."),
    gauge("brokertrio_tls_plaintext_networks", "Networks exempt from TLS (tls.plaintext_from)."),
    roles=SERVERS,
)
# fmt: on
