"""The settings of TLS, and the facts of a certificate that messages and metrics show."""
