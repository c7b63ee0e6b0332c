"""The seam for TLS.

seam.py defines it, openssl.py implements it, and stream.py puts it on a Trio stream.
Only stream.py imports Trio, which a user's program on asyncio must not pay for.
"""
