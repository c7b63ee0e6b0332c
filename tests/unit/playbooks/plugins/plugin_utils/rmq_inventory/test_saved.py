"""Inventories as Windows and editors save them are read, or refused with their cause."""

import codecs
import configparser
from pathlib import Path

import pytest
from ansible.errors import AnsibleParserError
from ansible.inventory.data import InventoryData
from ansible.parsing.dataloader import DataLoader

from tests.unit.playbooks.playbooks import PLAYBOOKS, plugin

TEXT = "# Größe\n[nameservers]\nns1 ansible_host=10.0.0.1\n[nameservers:vars]\ncluster_name=größe"


def read(path: Path, data: bytes) -> InventoryData:
    """An INI file as ansible.cfg has it read."""
    path.write_bytes(data)
    found = InventoryData()
    plugin("inventory/any_ini.py").InventoryModule().parse(found, DataLoader(), str(path))
    return found


@pytest.mark.parametrize(
    "data",
    [
        TEXT.encode(),
        codecs.BOM_UTF8 + TEXT.encode(),
        codecs.BOM_UTF8 + TEXT.partition("\n")[2].encode(),  # the mark is in front of a bracket
        TEXT.replace("\n", "\r\n").encode("utf-8-sig"),
    ],
)
def test_ini_file_is_read_with_a_byte_order_mark_and_crlf(data: bytes, tmp_path: Path) -> None:
    """Ansible's own reader makes a host, or a refusal without a cause, of a byte order mark."""
    found = read(tmp_path / "hosts.ini", data)
    assert list(found.hosts) == ["ns1"]
    assert found.groups["nameservers"].vars == {"cluster_name": "größe"}


@pytest.mark.parametrize("encoding", ["latin-1", "utf-16", "utf-16-le", "utf-32"])
def test_other_encoding_is_refused_with_the_files_name(encoding: str, tmp_path: Path) -> None:
    with pytest.raises(AnsibleParserError, match=r"hosts\.ini: .*save it as UTF-8"):
        read(tmp_path / "hosts.ini", TEXT.encode(encoding))


def test_the_configuration_has_files_of_windows_read() -> None:
    """Our reader stands where Ansible's would, and names may end in capitals."""
    settings = configparser.ConfigParser(inline_comment_prefixes=(";",))
    settings.read(PLAYBOOKS / "ansible.cfg")
    plugins = settings["inventory"]["enable_plugins"].split(", ")
    assert ("broker_trio.cluster.any_ini" in plugins, "ini" in plugins) == (True, False)
    assert {".yml", ".YML"} <= set(settings["defaults"]["yaml_valid_extensions"].split(", "))
