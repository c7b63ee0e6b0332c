"""What a wheelhouse says of itself, and when there is none to be had."""

import hashlib
import io
import json
import tarfile

import msgspec
import pytest

from broker_trio.cli.bundle import tags_by_cpu
from broker_trio.model.errors import ConfigError
from broker_trio.ops.bundle import lock_of, manifest_of, read_bundle, tar_of, wheel_of
from tests.unit.playbooks.playbooks import plugin

FILES = {
    "broker_trio-0.14.0-py3-none-any.whl": b"ours",
    "pip-26.0-py3-none-any.whl": b"pip",
    "typing_extensions-4.16.0-py3-none-any.whl": b"types",
    "cbor2-6.1.0-cp311-cp311-manylinux_2_28_x86_64.whl": b"native",
}


def test_a_manifest_names_every_file_with_its_hash() -> None:
    """Version and pip are told apart, names are as indexes write them, hashes are of the bytes."""
    manifest = manifest_of(FILES, ["3.11"])
    assert (manifest.version, manifest.python) == ("0.14.0", "3.11")
    assert manifest.pip == "pip-26.0-py3-none-any.whl"
    assert manifest.tar == "broker-trio-0.14.0-py3.11.tar"
    assert [wheel.name for wheel in manifest.wheels] == [
        "broker-trio", "cbor2", "pip", "typing-extensions",
    ]  # fmt: skip
    assert manifest.wheels[0].sha256 == hashlib.sha256(b"ours").hexdigest()
    assert manifest.wheels[0].size == 4


def test_the_lock_pins_all_but_pip() -> None:
    """Each line is a requirement with one hash; pip installs itself from nowhere."""
    lines = lock_of(manifest_of(FILES, ["3.11"])).splitlines()
    assert [line.split(" ")[0] for line in lines] == [
        "broker-trio==0.14.0", "cbor2==6.1.0", "typing-extensions==4.16.0",
    ]  # fmt: skip
    assert lines[0].endswith("--hash=sha256:" + hashlib.sha256(b"ours").hexdigest())


def test_equal_wheels_are_equal_bundles() -> None:
    """The digest and the tar depend on the files alone, and on every byte of them."""
    manifest, again = (
        manifest_of(FILES, ["3.11"]),
        manifest_of(dict(reversed(FILES.items())), ["3.11"]),
    )
    assert tar_of(manifest, FILES) == tar_of(again, FILES)
    changed = {**FILES, "pip-26.0-py3-none-any.whl": b"pap"}
    assert manifest_of(changed, ["3.11"]).digest != manifest.digest
    assert manifest_of(FILES, ["3.12"]).digest != manifest.digest
    with tarfile.open(fileobj=io.BytesIO(tar_of(manifest, FILES))) as tar:
        assert sorted(tar.getnames()) == sorted([*FILES, "manifest.json", "requirements.lock"])
        inside = tar.extractfile("manifest.json")
        assert inside is not None
        assert json.load(inside)["digest"] == manifest.digest


def test_source_archive_is_not_bundled() -> None:
    with pytest.raises(ConfigError, match=r"cbor2-6\.1\.0\.tar\.gz is not a wheel"):
        wheel_of("cbor2-6.1.0.tar.gz", b"")


def test_a_bundle_without_pip_or_with_two_versions_is_refused() -> None:
    """Both are found before anything is copied to a host."""
    without = {file: content for file, content in FILES.items() if not file.startswith("pip")}
    with pytest.raises(ConfigError, match="the bundle lacks pip"):
        manifest_of(without, ["3.11"])
    double = {**FILES, "pip-25.0-py3-none-any.whl": b""}
    with pytest.raises(ConfigError, match="two versions of pip"):
        manifest_of(double, ["3.11"])


def test_bytecode_rides_along_and_does_not_name_the_installation() -> None:
    """Hosts check its hash; equal wheels are the same release with it or without."""
    plain, with_it = manifest_of(FILES, ["3.11"]), manifest_of(FILES, ["3.11"], b"bytecode")
    assert (plain.compiled, with_it.compiled) == ("", hashlib.sha256(b"bytecode").hexdigest())
    assert plain.digest == with_it.digest
    with tarfile.open(fileobj=io.BytesIO(tar_of(with_it, FILES, b"bytecode"))) as tar:
        assert "compiled.zip" in tar.getnames()


def test_platform_tags_are_grouped_by_cpu() -> None:
    tags = tags_by_cpu(["x86_64"], ["manylinux_2_36_aarch64", "musllinux_1_2_s390x"])
    assert {cpu: each[0] for cpu, each in tags.items()} == {
        "aarch64": "manylinux_2_36_aarch64",
        "s390x": "musllinux_1_2_s390x",
        "x86_64": "manylinux_2_28_x86_64",
    }
    assert tags["aarch64"][-1] == "manylinux2014_aarch64"


def test_default_cpu_on_a_mac_has_linux_tags(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("platform.machine", lambda: "arm64")
    assert tags_by_cpu([], [])["aarch64"][0] == "manylinux_2_28_aarch64"


def test_host_takes_the_wheels_of_its_cpu_for_all_pythons() -> None:
    more = {
        "cbor2-6.1.0-cp313-cp313-manylinux2014_x86_64.manylinux_2_28_x86_64.whl": b"newer",
        "cbor2-6.1.0-cp311-cp311-manylinux_2_28_aarch64.whl": b"arm",
    }
    manifest = manifest_of(FILES | more, ["3.11", "3.13"])
    assert lock_of(manifest).splitlines()[1].count("--hash") == 3
    bundles, read = plugin("module_utils/rmq_bundles.py"), msgspec.to_builtins(manifest)
    assert bundles.served(read) == {"pythons": ("3.11", "3.13"), "cpus": ["aarch64", "x86_64"]}
    tags = [file.split("-")[2] for file in bundles.wheels_for(read, "x86_64")]
    assert tags == ["py3", "cp311", "cp313", "py3"]


def test_damaged_bundle_is_not_extended(tmp_path) -> None:
    wheels = {"broker_trio-1-py3-none-any.whl": b"our code", "pip-1-py3-none-any.whl": b"pip"}
    manifest = manifest_of(wheels, ["3.11"], b"bytecode")
    path = tmp_path / "bundle.tar"
    path.write_bytes(tar_of(manifest, wheels, b"bytecode"))
    assert read_bundle(path) == (manifest, wheels, b"bytecode")
    path.write_bytes(path.read_bytes().replace(b"our code", b"bad code"))
    with pytest.raises(ConfigError, match="is damaged"):
        read_bundle(path)
    path.write_bytes(b"text")
    with pytest.raises(ConfigError, match="is not a bundle"):
        read_bundle(path)
