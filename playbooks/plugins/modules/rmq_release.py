#!/usr/bin/python
"""Installs a release from a bundle on the host, and switches to it.

A bundle is a tar file with the wheels of broker-trio and its dependencies, and a manifest of their
hashes. A *release* is a virtual environment made from it, in ROOT/VERSION-DIGEST. Servers start
from the link ROOT/current. The roles install a release beside the running one, without any network,
so that an upgrade or a rollback only switches that link and restarts the servers.
"""

DOCUMENTATION = r"""
module: rmq_release
short_description: Install a release of broker-trio beside the others
description:
  - Checks every hash, creates an environment without pip, unpacks the wheels into it and runs the
    command once. If a wheel needs more than unpacking, the bundle's own pip installs all of them.
  - The environment works with every Python of the bundle, so it survives an upgrade of the host's python3.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Reports what would be installed or linked.}
  diff_mode: {support: full, description: Shows the release before and after.}
options:
  release: {description: Name of the release's directory., type: str, required: true}
  digest:
    description: The digest that the bundle must have. If empty, the part of I(release) after its last hyphen is used.
    type: str
    default: ''
  bundle: {description: "The tar file of wheels that C(broker-trio bundle) has built, on this host.", type: path}
  root: {description: Where releases are installed., type: path, default: /opt/broker-trio}
  python: {description: The interpreter that runs the release; by default Ansible's., type: path}
  state:
    description:
      - C(installed) installs I(bundle) below I(root), without switching to it.
      - C(current) switches the link C(current) to the release, and the link C(previous) to the one before.
    type: str
    choices: [installed, current]
    default: installed
"""

EXAMPLES = r"""
- name: Install a release
  broker_trio.cluster.rmq_release:
    release: 0.14.0-1a2b3c4d
    digest: 1a2b3c4d0000
    bundle: /opt/broker-trio/bundles/broker-trio-0.14.0-py3.11.tar
"""

RETURN = r"""
before:
  description: The release that was current.
  returned: always
  type: str
"""

import hashlib
import json
import os
import platform
import shutil
import sys
import tarfile
import tempfile
import zipfile

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.rmq_bundles import served, wheels_for
from ..module_utils.rmq_links import VERSION, current, installed, on_disk, runs, switch

UNUSED = "/pygments/lexers/[^_]"  # Not compiled to bytecode: they would take half of the time.
MODULE = "broker_trio.cli.main"
ADVICE = "next: ansible-playbook -i INVENTORY broker_trio.cluster.site"
PROGRAM = """#!%s/bin/python
import sys
from importlib.util import find_spec

if find_spec("broker_trio") is None:
    sys.exit(
        f"error: broker-trio is not installed for this host's Python {sys.version.split()[0]}\\n"
        " %s"
    )
from %s import main
sys.exit(main())
"""


def unpack(module, bundle, house):
    """Unpack a bundle into the temporary directory `house`, check it, and return its manifest."""
    if not os.path.exists(bundle):
        module.fail_json(msg="%s does not exist: its bundle was not copied to this host" % bundle)
    with tarfile.open(bundle) as tar:
        names = [entry.name for entry in tar if not entry.isfile() or "/" in entry.name]
        if names:
            module.fail_json(msg="%s contains %s: not a broker-trio bundle" % (bundle, names[0]))
        tar.extractall(house)
    with open(house + "/manifest.json") as text:
        manifest = json.load(text)
    for wheel in manifest["wheels"]:
        with open(os.path.join(house, wheel["file"]), "rb") as content:
            have = hashlib.sha256(content.read()).hexdigest()
        if have != wheel["sha256"]:
            text = "%s in %s has sha256 %s, the manifest says %s: build and copy the bundle again"
            module.fail_json(msg=text % (wheel["file"], bundle, have, wheel["sha256"]))
    compiled = house + "/compiled.zip"  # the wheels' bytecode, which a bundle may have
    if os.path.exists(compiled):
        with open(compiled, "rb") as content:
            if hashlib.sha256(content.read()).hexdigest() != manifest.get("compiled"):
                module.fail_json(msg="compiled.zip in %s does not match the manifest" % bundle)
    return manifest


def run(module, *command):
    code, out, err = module.run_command(list(command))
    if code:
        text = "%s: exit code %d: %s" % (" ".join(command), code, (err or out).strip()[-800:])
        module.fail_json(msg=text, rc=code)
    return out


def is_plain(wheel):
    """Whether unpacking installs a wheel, because all of its files belong into site-packages."""
    with zipfile.ZipFile(wheel) as packed:
        return not any(".data/" in name.split("/", 1)[0] + "/" for name in packed.namelist())


def by_unpacking(module, wheels, house, directory, pythons):
    """Unpack wheels and their bytecode into site-packages, and write the program."""
    (own,) = os.listdir(directory + "/lib")
    packages = "%s/lib/%s/site-packages" % (directory, own)
    for other in {"python" + version for version in pythons} - {own}:
        os.symlink(own, "%s/lib/%s" % (directory, other))
    compiled = house + "/compiled.zip"
    for path in [*wheels, *([compiled] if os.path.exists(compiled) else [])]:
        with zipfile.ZipFile(path) as packed:
            packed.extractall(packages)
    tag = "cpython-" + own[len("python") :].replace(".", "")
    if not os.path.exists("%s/broker_trio/__pycache__/__init__.%s.pyc" % (packages, tag)):
        # Errors are ignored here. If a file that we import is broken, the trial run in `install`
        # fails.
        words = ["-m", "compileall", "-qq", "-j0", "-x", UNUSED, packages]
        module.run_command([directory + "/bin/python", *words])
    program = directory + "/bin/broker-trio"
    with open(program, "w") as out:
        out.write(PROGRAM % (directory, ADVICE, MODULE))
    os.chmod(program, 0o755)


def by_pip(module, manifest, house, directory):
    """Install with the bundle's pip, from the bundle alone."""
    pip = os.path.join(house, manifest["pip"], "pip")
    options = ["--no-index", "--find-links", house, "--require-hashes"]
    options += ["-r", house + "/requirements.lock"]
    options += ["--quiet", "--no-cache-dir", "--disable-pip-version-check"]
    run(module, directory + "/bin/python", pip, "install", *options)


def install(module, directory):
    """Install a release, also over one that was interrupted or has lost its Python.

    The file .installed is written when all else is on the disk, and says that the release is complete.
    """
    params = module.params
    house = tempfile.mkdtemp(prefix=".bundle-", dir=params["root"])
    try:
        manifest = unpack(module, params["bundle"], house)
        wanted = params["digest"] or params["release"].rpartition("-")[2]
        if not manifest["digest"].startswith(wanted):
            text = "%s has digest %s, expected %s"
            module.fail_json(msg=text % (params["bundle"], manifest["digest"], wanted))
        python, serves = params["python"] or sys.executable, served(manifest)
        version, cpu = run(module, python, "-c", VERSION).strip(), platform.machine()
        # `serves` has the Pythons and CPUs that the bundle is for. Without CPUs it fits any.
        if version not in serves["pythons"] or cpu not in (serves["cpus"] or [cpu]):
            text = "%s has no wheels for Python %s on %s: broker-trio bundle --help"
            module.fail_json(msg=text % (params["bundle"], version, cpu))
        shutil.rmtree(directory, ignore_errors=True)
        run(module, python, "-m", "venv", "--without-pip", directory)
        wheels = [os.path.join(house, file) for file in wheels_for(manifest, cpu)]
        if all(is_plain(wheel) for wheel in wheels):
            by_unpacking(module, wheels, house, directory, serves["pythons"])
        else:
            by_pip(module, manifest, house, directory)
        run(module, directory + "/bin/broker-trio", "broker", "--help")
    finally:
        shutil.rmtree(house, ignore_errors=True)
    on_disk(module, directory)
    with open(directory + "/.part", "w") as marker:
        marker.write(manifest["digest"] + "\n")
        marker.flush()
        os.fsync(marker.fileno())
    os.replace(directory + "/.part", directory + "/.installed")


def main():
    os.umask(0o022)  # sudo keeps the umask of the ssh user
    module = AnsibleModule(
        argument_spec={
            "release": {"type": "str", "required": True},
            "digest": {"type": "str", "default": ""},
            "bundle": {"type": "path"},
            "root": {"type": "path", "default": "/opt/broker-trio"},
            "python": {"type": "path"},
            "state": {"type": "str", "choices": ["installed", "current"], "default": "installed"},
        },
        supports_check_mode=True,
    )
    params = module.params
    root = params["root"]
    release = params["release"]
    directory = os.path.join(root, release)
    before = current(root)
    result = {"before": before, "changed": False}
    if params["state"] == "installed":
        # `have` is the installed digest. It is "" if the release is missing or incomplete, or if
        # its Python is gone, as after an upgrade of the system. Each of these installs it again.
        have = installed(root, release) if runs(directory) else ""
        if not have or (params["digest"] and have != params["digest"]):
            result["changed"] = True
            result["diff"] = {
                "before": have + "\n",
                "after": "%s (%s)\n" % (params["digest"], directory),
            }
            if not module.check_mode:
                install(module, directory)
    elif switch(module, root, release):
        result["changed"] = True
        result["diff"] = {"before": before + "\n", "after": release + "\n"}
    module.exit_json(**result)


if __name__ == "__main__":
    main()
