"""Says what a release can do. No other file of the playbooks compares the numbers of releases.

The playbooks must also manage hosts that run an older release, for example during an upgrade.

A release is called `<version>-<digest of its bundle>`, and "" stands for this checkout. The release
that introduced each setting is not listed here, but in the generated file vars/settings.yml.
"""

import re


def version_of(release: str) -> list[int]:
    """Return the numbers of a release's version, which sort as releases do. "" has none."""
    if not release[:1].isdecimal():
        return []
    return [int(number) for number in re.findall(r"\d+", release.partition("-")[0])]


def is_older(release: str, other: str) -> bool:
    """Whether both releases have a version, and the first has the lower one."""
    version = version_of(release)
    return bool(version) and version < version_of(other)


def has_native_module(release: str) -> bool:
    """Whether it has the optional C module, which speeds up encoding and decoding."""
    return not is_older(release, "0.5")


def has_automatic_failover(release: str) -> bool:
    """Whether the release has automatic failover, and with it floating addresses."""
    return not is_older(release, "0.6")


def has_accounts(release: str) -> bool:
    """Whether the release has accounts, and with them TLS."""
    return not is_older(release, "0.7")


def has_timers_and_transactions(release: str) -> bool:
    return not is_older(release, "0.7")


def has_room_for_many_connections(release: str) -> bool:
    """Whether the playbooks raise its limits of connections."""
    return not is_older(release, "0.7")


def has_console_and_proxy(release: str) -> bool:
    return not is_older(release, "0.8")


def has_hook(release: str) -> bool:
    """Whether it can run an operator's command each time a broker becomes the master."""
    return not is_older(release, "0.8")


def has_bundle_for_many_pythons(release: str) -> bool:
    return not is_older(release, "0.8")


def has_rules_for_planned_restarts(release: str) -> bool:
    """Whether its alert on a master that lost its slave stays silent during a planned restart."""
    return not is_older(release, "0.8")


def has_lite_topics(release: str) -> bool:
    """Whether it has lite topics."""
    return not is_older(release, "0.9")


def has_repair(release: str) -> bool:
    """Whether it repairs a damaged store, and copes with a message that was declared lost."""
    return not is_older(release, "0.10")


def has_bucket_backup(release: str) -> bool:
    """Whether it can upload backups to S3."""
    return not is_older(release, "0.10")


def has_restore_drill(release: str) -> bool:
    """Whether it can prove a backup, by restoring it and reading it back."""
    return not is_older(release, "0.10")


def has_canary(release: str) -> bool:
    """Whether it has the canary, a test client that keeps sending and consuming for monitoring."""
    return not is_older(release, "0.10")


def has_directory_backup(release: str) -> bool:
    """Whether it has the command `backup take`."""
    return not is_older(release, "0.11")


def has_third_replica(release: str) -> bool:
    """Whether a third replica can be in sync, and the others can follow it."""
    return not is_older(release, "0.13")
