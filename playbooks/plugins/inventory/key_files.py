"""Skips certificates, keys and secrets in an inventory directory: they name no hosts.

Ansible reads every file below the inventory directory. Its ignore patterns do not help with a
subdirectory such as that of `tls_ca`: a directory whose files are all ignored counts as a source
that failed. So this plugin accepts those files and reads nothing.
"""

from ansible.plugins.inventory import BaseInventoryPlugin

DOCUMENTATION = """
name: key_files
short_description: Certificates, keys and secrets beside the hosts
description: Accepts such files by their extension, without reading them.
"""
EXTENSIONS = (".pem", ".key", ".crt", ".cer", ".csr", ".srl", ".p12", ".secret")


class InventoryModule(BaseInventoryPlugin):
    NAME = "key_files"

    def verify_file(self, path):
        return super().verify_file(path) and path.lower().endswith(EXTENSIONS)
