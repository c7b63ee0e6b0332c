"""Lists the metrics of accounts, which a program has unless `auth.mode` is `disabled`."""

from typing import Final

from broker_trio.metrics.families import BOTH, counter, gauge, table

# fmt: off
ACCESS_FAMILIES: Final = table(
    counter("brokertrio_auth_requests_total",
        "Checks of requests: ok, anonymous, refused, or a gap that permissive let in.", "result"),
    counter("brokertrio_auth_failures_total",
        "Gaps and refusals, for the account, the signature, a right, or plaintext.", "cause"),
    counter("brokertrio_auth_old_secret_total",
        "Requests that were signed with an account's old secret.", "user"),
    gauge("brokertrio_accounts", "Accounts in this program's table."),
    gauge("brokertrio_accounts_fingerprint", "Equal in programs with equal accounts and rights."),
    roles=BOTH,
)
# fmt: on
