"""Reads INI inventories that begin with a byte order mark, as editors on Windows save them.

Ansible's own plugin takes that mark for a host's name. A file that is not UTF-8 is refused.
"""

import tempfile
from pathlib import Path

from ansible.errors import AnsibleParserError
from ansible.plugins.inventory.ini import InventoryModule as Ini

DOCUMENTATION = """
name: any_ini
short_description: INI inventories with or without a byte order mark
description: The ini plugin, which reads UTF-8 with a byte order mark as well.
"""


class InventoryModule(Ini):
    """The plugin that ansible.cfg names instead of `ini`."""

    NAME = "any_ini"

    def parse(self, inventory, loader, path, cache=True):
        # Imported here, so that a missing package is reported as an error of the inventory.
        from ..plugin_utils import rmq_inventory  # noqa: F401, PLC0415 - finds the package

        # isort: split
        from broker_trio.model.parse.text_files import decode_text  # noqa: PLC0415

        data = read_decrypted(loader, path)
        try:
            decoded = decode_text(data).encode()
        except ValueError as error:
            raise AnsibleParserError(f"{path}: {error}") from None
        if decoded == data:
            super().parse(inventory, loader, path, cache)
            return
        # Ansible's plugin reads only files. This one has the same name, for its error messages.
        with tempfile.TemporaryDirectory(prefix="utf-8-copy-") as directory:
            copy = Path(directory, Path(path).name)
            copy.write_bytes(decoded)
            super().parse(inventory, loader, str(copy), cache)


def read_decrypted(loader, path):
    """The bytes of a file, which may be encrypted by ansible-vault."""
    readable = loader.get_real_file(path)
    try:
        return Path(readable).read_bytes()
    finally:
        loader.cleanup_tmp_file(readable)
