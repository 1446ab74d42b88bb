"""The cluster.yaml of a repository, for a new cluster."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping

import yaml

from kvmha.actions.backup_store.stored_guest import StoredGuest
from kvmha.cluster.description import yaml_editor
from kvmha.errors import UserError, no_such
from kvmha.features.restore.stored_cluster import StoredCluster, find_stood_by
from kvmha.host import dates
from kvmha.policy.cluster.secret_names import HIDDEN
from kvmha.remedy import about, advise


def find_descriptions(repository: StoredCluster, guest: str = "") -> dict[str, StoredGuest]:
    """Return by cluster its last backup that has a description, of one guest or of any; the latest is first.

    Raises UserError, ResticError.
    """
    backups = [each for each in repository.catalog.backups if guest in ("", each.guest)]
    newest = [each for each in repository.list_newest() if guest in ("", each.guest)]
    made = [stored.backup for stored in repository.list_makers(backups) if stored.description]
    by_cluster: dict[str, StoredGuest] = {}
    # Without one, a node that could not read the description may have made the very last backup.
    for backup in made or newest:
        with contextlib.suppress(UserError):
            if (stored := repository.read(backup)).description:
                by_cluster.setdefault(stored.cluster, stored)
    if by_cluster:
        return by_cluster
    subject = guest or repository.restic.repository
    if not newest:
        raise UserError(about(subject, "no backup"), "see " + advise("kvmha backup list"))
    raise UserError(
        about(subject, "no cluster.yaml in its backups, as an older kvmha has made them (write a new cluster.yaml)")
    )


def choose_cluster(by_cluster: Mapping[str, StoredGuest], wanted: str | None) -> str:
    """Return the named cluster; by default the latest, or if that is a standby site, its home. Raises UserError."""
    if wanted is not None:
        if wanted not in by_cluster:
            raise no_such("cluster", wanted, sorted(by_cluster), option="--cluster")
        return wanted
    latest = next(iter(by_cluster))
    home = find_stood_by(by_cluster[latest])
    return home if home in by_cluster else latest


def format_for_new_cluster(stored: StoredGuest) -> str:
    """Return a description without its guests and their own DRBD resources, and with what to do in comments.

    The restore brings the guests, on disks of pools. Raises UserError.
    """
    text = stored.description
    made_at = dates.format_local(stored.backup.at, dates.MINUTE)
    notes = [f"From the backup of {stored.backup.guest} of {made_at}. Write the passwords in place of {HIDDEN}"]
    try:
        values = yaml_editor.read_values(text)
        for section in filter(values.get, ("guests", "drbd")):
            text = yaml_editor.set_value(text, (section,), "[]").replace(f"\n{section}: []\n", "\n")
        text, following = _without_followers(text)
    except (yaml.YAMLError, AttributeError, TypeError, RecursionError):
        raise UserError(
            f"backup {stored.backup.id}: its cluster.yaml is damaged (give --whole to print it as it is)"
        ) from None
    notes.append("The guests are left out: kvmha backup restore --all brings them back, with their fields.")
    if not values.get("pools"):
        notes.append("Add pools: the guests get their new disks there.")
    notes += [f"Once its guest is back, add to floating_ips: {entry}" for entry in following]
    return "".join(f"# {note}\n" for note in notes) + text


def _without_followers(text: str) -> tuple[str, list[str]]:
    """Return a description without the floating addresses that follow a guest, and those."""
    addresses = yaml_editor.find_node(text, ("floating_ips",))
    values = yaml_editor.read_values(text).get("floating_ips") or ()
    if addresses is None or not any(each.get("follows") for each in values):
        return text, []
    entries = [(yaml_editor.format_node(node), each.get("follows")) for node, each in zip(addresses.value, values)]
    kept = ", ".join(entry for entry, follows in entries if not follows)
    return yaml_editor.set_value(text, ("floating_ips",), f"[{kept}]"), [entry for entry, follows in entries if follows]
