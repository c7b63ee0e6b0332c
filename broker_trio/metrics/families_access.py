"""Lists the metrics of accounts, which a program has unless `auth.mode` is `disabled`."""

from typing import Final

from broker_trio.metrics.families import BOTH, counter, gauge, table

# fmt: off
ACCESS_FAMILIES: Final = table(
    counter("brokertrio_auth_requests_total",
        "Access checks by result: ok, anonymous, refused, or gap (a would-be denial in the mode "
        "permissive).", "result"),
    counter("brokertrio_auth_failures_total",
        "Denials and would-be denials by cause: account, signature, permission or plaintext.",
        "cause"),
    counter("brokertrio_auth_old_secret_total",
        "Requests that were signed with an account's old secret.", "user"),
    gauge("brokertrio_accounts", "Accounts that this server knows."),
    gauge("brokertrio_accounts_fingerprint",
        "Hash of the accounts and their permissions; equal on servers that agree."),
    roles=BOTH,
)
# fmt: on
