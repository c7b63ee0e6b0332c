"""Pop consumption on the wire: headers, bodies, and the handles of popped messages.

Apache's codes for pop do not fit the binary header, so they travel in JSON or CBOR commands.
"""
