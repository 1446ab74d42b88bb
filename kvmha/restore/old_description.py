"""The cluster.yaml of a repository, for a new cluster."""

from __future__ import annotations

import contextlib
import time

import yaml

from kvmha.description import yaml_editor
from kvmha.errors import UserError
from kvmha.policy.secret_names import HIDDEN

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.repositories.stored_guest import StoredGuest
    from kvmha.restore.stored_cluster import StoredCluster


def find_description(repository: StoredCluster, guest: str = "") -> StoredGuest:
    """Return the last backup that has a description, of one guest or of any. Raises UserError, ResticError."""
    backups = [backup for backup in repository.list_newest() if guest in ("", backup.guest)]
    for backup in backups:
        with contextlib.suppress(UserError):
            if repository.read(backup).description:
                return repository.read(backup)
    subject = guest or repository.restic.repository
    if not backups:
        raise UserError(f"{subject}: no backup (see kvmha backup list)")
    raise UserError(f"{subject}: no cluster.yaml in its backups, which an older kvmha has made (write a new one)")


def format_for_new_cluster(stored: StoredGuest) -> str:
    """Return a description without its guests and their own DRBD resources, and with what to do in comments.

    The restore brings the guests, on disks of pools. Raises UserError.
    """
    text, made_at = stored.description, time.strftime("%Y-%m-%d %H:%M", time.localtime(stored.backup.at))
    notes = [f"From the backup of {stored.backup.guest} of {made_at}. Write the passwords in the place of {HIDDEN}"]
    try:
        values = yaml_editor.read_values(text)
        for section in filter(values.get, ("guests", "drbd")):
            text = yaml_editor.set_value(text, (section,), "[]").replace(f"\n{section}: []\n", "\n")
        text, following = _without_followers(text)
    except (yaml.YAMLError, AttributeError, TypeError, RecursionError):
        raise UserError(f"backup {stored.backup.id}: its cluster.yaml is damaged (--whole prints it)") from None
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
