"""The guests of a cluster.yaml that were lost with an earlier cluster: only a restore brings them back."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from kvmha.actions.backup_store.repository import list_backups
from kvmha.cluster.description import backup_settings
from kvmha.cluster.description.fields import ClusterDescription, Guest
from kvmha.errors import UserError
from kvmha.features.apply.apply_plan import WantedCluster
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.remedy import about, advise, join, with_remedy
from kvmha.tools.domain import DomainXmlError
from kvmha.tools.domain.disks import parse_hard_disks

TIMEOUT_S = 30.0


def describe_undefined(described: ClusterDescription, guests: Sequence[str]) -> str:
    """Return why these guests, of which the cluster has no definition, cannot be made."""
    return with_remedy(
        f"{', '.join(guests)}: the cluster has no definition to start from",
        advise("kvmha guest add FILE", blanks=["FILE"]) + ", or the field definition in cluster.yaml",
        _format_steps() if described.backup else "",
    )


def describe_lost(host: Host, wanted: WantedCluster, present: Collection[str] = ()) -> str:
    """Return why new guests are refused that have backups, and lack their files here; the cluster has ``present``."""
    described = wanted.description
    settings = backup_settings.from_description(described)
    if settings is None:
        return ""
    here = own_name(host, (node.name for node in described.nodes))
    new = [guest for guest in described.guests if guest.name not in present and here in (guest.nodes or (here,))]
    try:
        missing = host.call_with_timeout(
            lambda: {guest.name: path for guest in new if (path := _find_missing(host, wanted, guest, here))},
            what="storage",
            timeout=TIMEOUT_S,
        )
        backups = list_backups(host, settings, timeout=TIMEOUT_S) if missing else ()
    except (UserError, CommandError):
        # Without the repository, these guests fail as any other that lacks a file.
        return ""
    lost = sorted(missing.keys() & {backup.guest for backup in backups})
    lines = [about(name, f"has backups of an earlier cluster, and {here} has no {missing[name]}") for name in lost]
    return with_remedy(join("\n", lines), _format_steps(), "--override applies it anyway") if lines else ""


def _find_missing(host: Host, wanted: WantedCluster, guest: Guest, here: str) -> str:
    """Return the first file or device of a guest that this node lacks; nothing if it has all."""
    replicas = (each for each in wanted.description.drbd if each.name in guest.disks)
    paths = [guest.config or "", *(each.disk for each in replicas if here in (each.nodes or (here,)))]
    brought = wanted.definitions.get(guest.options.get("domain", guest.name))
    try:
        xml = brought.xml if brought else host.read_user_text(guest.config) if guest.config else ""
        disks = parse_hard_disks(xml).values() if xml else ()
    except (OSError, DomainXmlError):
        disks = ()
    # The cluster brings those up.
    paths += [disk.path for disk in disks if not disk.path.startswith("/dev/drbd")]
    return next((path for path in paths if path and not host.exists(path)), "")


def _format_steps() -> str:
    return advise(
        "kvmha backup restore --all",
        condition="after a disaster, take the guests, their DRBD resources and the floating IPs that follow them "
        "out of cluster.yaml, repeat this command, and then run",
    )
