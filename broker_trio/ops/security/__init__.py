"""Makes what a secured cluster needs: a private CA, its certificates, and secrets."""
