"""Reads INI inventories in the encodings in which editors save them, also on Windows.

Ansible's own plugin takes a byte order mark for a host's name. This one converts UTF-8 with such a
mark, and UTF-16, to plain UTF-8 first. Any other encoding is refused with the offending line,
unless it shows only in comments.
"""

import tempfile
from pathlib import Path

from ansible.errors import AnsibleParserError
from ansible.plugins.inventory.ini import InventoryModule as Ini

DOCUMENTATION = """
name: any_ini
short_description: INI inventories in any common encoding
description: The ini plugin, which reads UTF-16 and files with a byte order mark as well.
"""
COMMENTS = (b"#", b";")


class InventoryModule(Ini):
    """The plugin that ansible.cfg names instead of `ini`."""

    NAME = "any_ini"

    def parse(self, inventory, loader, path, cache=True):
        # Imported here, so that a missing package is reported as an error of the inventory.
        from ..plugin_utils import rmq_inventory  # noqa: F401, PLC0415 - finds the package

        # isort: split
        from broker_trio.model.parse.text_files import decode_commented  # noqa: PLC0415

        data = read_decrypted(loader, path)
        if is_plain_utf_8(data):
            super().parse(inventory, loader, path, cache)
            return
        try:
            decoded = decode_commented(data, COMMENTS).encode()
        except ValueError as error:
            raise AnsibleParserError("Failed to parse inventory.") from error
        # Ansible's plugin reads only files. This one has the same name, for its error messages.
        with tempfile.TemporaryDirectory(prefix="utf-8-copy-") as directory:
            copy = Path(directory, Path(path).name)
            copy.write_bytes(decoded)
            super().parse(inventory, loader, str(copy), cache)


def is_plain_utf_8(data):
    """Whether the data is UTF-8 without a byte order mark. Zero bytes indicate UTF-16."""
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return False
    return not text.startswith("\ufeff") and "\0" not in text


def read_decrypted(loader, path):
    """The bytes of a file, which may be encrypted by ansible-vault."""
    readable = loader.get_real_file(path)
    try:
        return Path(readable).read_bytes()
    finally:
        loader.cleanup_tmp_file(readable)
