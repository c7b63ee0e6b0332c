"""Lists the metrics of TLS, which a program has unless `tls.mode` is `disabled`."""

from typing import Final

from broker_trio.metrics.families import BOTH, counter, gauge, table

# fmt: off
TLS_FAMILIES: Final = table(
    gauge("brokertrio_tls_certificate_expiry_timestamp_seconds",
        "When the certificate in use (server) or its CA (ca) expires.", "role"),
    gauge("brokertrio_tls_reload_success",
        "0 while the TLS files fail to load and the previous ones are in use."),
    counter("brokertrio_tls_handshakes_total",
        "Connections on any port that started TLS, or were refused for not using it.", "result"),
    gauge("brokertrio_connections_tls", "Open remoting connections that use TLS."),
    gauge("brokertrio_tls_plaintext_networks", "Entries of tls.plaintext_from."),
    roles=BOTH,
)
# fmt: on
