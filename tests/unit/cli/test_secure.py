"""`broker-trio secure` makes what an inventory lacks, and replaces or hides nothing."""

import shlex
import subprocess
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner, Result

from broker_trio.cli.main import cli
from broker_trio.cli.up.secure import SecureFiles
from broker_trio.ops.security.vault_files import unencrypted


def secure(directory: Path, *words: str) -> Result:
    return CliRunner().invoke(cli, ["secure", str(directory), *words])


def files(directory: Path) -> dict[str, str]:
    return {
        str(p.relative_to(directory)): p.read_text() for p in directory.rglob("*") if p.is_file()
    }


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True)
    path.write_text(text)


def test_it_makes_private_files_once_and_says_how_to_encrypt_them(tmp_path: Path) -> None:
    (directory := tmp_path / "my orders").mkdir()
    output, made = secure(directory).output, files(directory)
    command = shlex.split(output.splitlines()[-1])
    assert command == ["next:", "broker-trio", "secure", str(directory), "--encrypt"]
    private = unencrypted(directory)
    assert {each.name: each.stat().st_mode & 0o777 for each in private} == {
        "ca.key": 0o600, "vault_security.yml": 0o600, "vault.yml": 0o600,
    }  # fmt: skip
    secrets = yaml.safe_load(made["group_vars/all/vault_security.yml"]).values()
    assert len({each for each in secrets if each not in output}) == 3
    assert secure(directory).output.splitlines() == [
        "nothing is missing",
        *output.splitlines()[-2:],
    ]
    assert files(directory) == made
    secure(directory, "--next-ca")
    added = dict(files(directory).items() - made.items())
    assert sorted(added) == ["tls/next/ca.key", "tls/next/ca.pem"]
    for path in (*private, directory / "tls/next/ca.key"):
        assert "not encrypted" in secure(directory).output
        path.write_text("$ANSIBLE_VAULT;1.1")
    assert secure(directory).output == "nothing is missing\n"


def test_git_add_takes_no_secret_wherever_the_inventory_is(tmp_path: Path) -> None:
    def git(*words: str) -> str:
        return subprocess.check_output(["git", "-C", str(tmp_path), *words], text=True)

    git("init", "--quiet")
    write(tmp_path / "prod/.gitignore", "*.retry")
    (tmp_path / "prod/site.retry").touch()
    secure(tmp_path / "prod")
    secure(tmp_path / "prod", "--next-ca")
    SecureFiles(tmp_path / "of-up").make()
    git("add", "--all")
    assert git("ls-files").split() == ["prod/.gitignore", "prod/tls/ca.pem", "prod/tls/next/ca.pem"]


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("vault.yml", "$ANSIBLE_VAULT;1.1"),
        ("keys", "vault_broker_pair_key: x"),
        ("keys.yml", "  'vault_broker_pair_key': x"),
        ("keys.json", '{"a": 1, "vault_broker_pair_key": "x"}'),
    ],
)
def test_a_pair_key_that_may_exist_is_not_overridden(tmp_path: Path, name: str, text: str) -> None:
    write(tmp_path / "group_vars/all" / name, text)
    secure(tmp_path)
    found = files(tmp_path / "group_vars/all")
    assert (set(found), found[name]) == ({name, "vault_security.yml"}, text)


@pytest.mark.parametrize("name", ["group_vars/all.yml", "group_vars/all", "tls/ca.key"])
def test_it_refuses_to_hide_variables_or_to_replace_a_key(tmp_path: Path, name: str) -> None:
    write(tmp_path / name, "mine")
    result = secure(tmp_path)
    assert (result.exit_code, files(tmp_path)) == (3, {name: "mine"})
    assert name in result.stderr


def test_git_sees_a_secret_only_while_it_is_encrypted(tmp_path: Path) -> None:
    def visible() -> list[str]:
        words = ["git", "-C", str(tmp_path), "ls-files", "--others", "--exclude-standard"]
        return subprocess.check_output(words, text=True).split()

    subprocess.run(["git", "init", "--quiet", str(tmp_path)], check=True)
    secure(tmp_path)
    (tmp_path / "tls/ca.key").write_text("$ANSIBLE_VAULT;1.1")
    (tmp_path / "group_vars/all/vault.yml").write_text(
        "a: !vault |\n  $ANSIBLE_VAULT;1.1\nb: plain"
    )
    secure(tmp_path)
    assert visible() == [".gitignore", "tls/ca.key", "tls/ca.pem"]
    (tmp_path / "tls/ca.key").write_text("decrypted")
    secure(tmp_path)
    assert visible() == [".gitignore", "tls/ca.pem"]


@pytest.mark.parametrize("lost", ["group_vars/all/vault*.yml", "tls/*"])
def test_lost_secrets_are_not_replaced_unless_asked(tmp_path: Path, lost: str) -> None:
    secure(tmp_path)
    for path in tmp_path.glob(lost):
        path.unlink()
    before = files(tmp_path)
    refused = secure(tmp_path)
    assert refused.exit_code == 3
    assert "broker_trio.cluster.recover_secrets" in refused.output
    assert files(tmp_path) == before
    assert secure(tmp_path, "--new-secrets").exit_code == 0
    assert list(tmp_path.glob(lost)) != []


@pytest.mark.parametrize("line", ["tls_ca: .pki", 'tls_ca: ".pki"  # hidden', "tls_ca: '.pki'\r"])
def test_ca_is_made_where_tls_ca_says(tmp_path: Path, line: str) -> None:
    write(tmp_path / "group_vars/all/main.yml", f"# tls_ca: other\n{line}\n")
    secure(tmp_path)
    assert sorted(path.name for path in tmp_path.glob(".pki/*")) == ["ca.key", "ca.pem"]
    assert not (tmp_path / "tls").exists()
