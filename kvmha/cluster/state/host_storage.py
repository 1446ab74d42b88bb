"""What the disks of the guests stand on, down to what can be away: multipath, iSCSI, Fibre Channel, NFS.

Invariant: no look at a file system whose server may be away, and no I/O on any disk. Paths are followed by hand, and
what is on such a file system is known by its mount alone. Only ``mark_refused_disks`` opens a file, for a bounded time.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from kvmha.host import CommandError, CommandTimeout, Host
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.policy.hosts.host_facts import DRBD, MULTIPATH, NFS, OTHER, GuestDisk, StorageLayer, nfs_soft_wait_s
from kvmha.storage import locks
from kvmha.storage.disks import find_disks
from kvmha.storage.guest_user import is_refused_to_root
from kvmha.tools.block import block_device, multipathd
from kvmha.tools.block.multipathd import MultipathMap
from kvmha.tools.domain import parse_tree
from kvmha.tools.domain.disks import Disk, parse_disks
from kvmha.tools.domain.error_policy import QEMU_DEFAULT
from kvmha.tools.linux import mountinfo, security_modules
from kvmha.tools.linux.mountinfo import Mount
from kvmha.tools.qemu import qemu_process

_Maps = tuple[Mapping[str, MultipathMap], str]
"""The maps of multipathd by the kernel's names, and why there are none if it does not answer."""

DEFINITION_LIMIT = 5.0
"""Seconds for all definitions; they may be on a file system whose server is away."""

MULTIPATHD_LIMIT = 10.0


def read_definitions(
    host: Host, paths: Iterable[str], kept: Mapping[str, bytes]
) -> tuple[dict[str, str], dict[str, str]]:
    """Return the definitions by path, and why others cannot be read; ``kept`` are those that the cluster keeps."""
    names = [path for path in paths if path not in kept]
    calls = [functools.partial(host.read_bytes, path) for path in names]
    answers = dict(zip(names, host.call_in_parallel(calls, what="storage", timeout=DEFINITION_LIMIT)))
    texts = {path: kept[path].decode(errors="replace") for path in paths if path in kept}
    reasons = {}
    for path, answer in answers.items():
        if isinstance(answer, bytes):
            texts[path] = answer.decode(errors="replace")
        elif isinstance(answer, (OSError, CommandTimeout)):
            reasons[path] = (answer.strerror if isinstance(answer, OSError) else "") or str(answer)
        else:
            raise answer
    return texts, reasons


def gather_guest_disks(host: Host, texts: Mapping[str, str], reasons: Mapping[str, str]) -> tuple[GuestDisk, ...]:
    """Return the disks of the guests with these definitions, as ``read_definitions`` returns them."""
    mounts = mountinfo.read(host)
    find_maps = functools.lru_cache(maxsize=None)(lambda: _query_maps(host))
    disks = [GuestDisk(definition=path, target="", why_unknown=f"{path}: {reason}") for path, reason in reasons.items()]
    for path, text in texts.items():
        try:
            name = (parse_tree(text).findtext("name") or "").strip()
            defined = find_disks(host, text)
            policies = _read_running_policies(host, name)
        except ValueError as error:
            disks.append(GuestDisk(definition=path, target="", why_unknown=f"{path}: {error}"))
            continue
        disks += [
            _guest_disk(host, path, disk, mounts, find_maps).replace(
                domain=name, error_policy=disk.error_policy or policies.get(disk.target, "")
            )
            for disk in defined
            if not disk.is_drive
        ]
    return tuple(disks)


def _read_running_policies(host: Host, name: str) -> dict[str, str]:
    """Return by target the error policies of a guest that runs here: an earlier kvmha may have started it."""
    running = qemu_process.parse_definition(qemu_process.read_status_xml(host, GuestIdentity(name=name)))
    return {disk.target: disk.error_policy or QEMU_DEFAULT for disk in (parse_disks(running) if running else ())}


def mark_refused_disks(host: Host, disks: Sequence[GuestDisk]) -> tuple[GuestDisk, ...]:
    """Return the disks with whether their NFS servers refuse them to root; a server that is away refuses nothing."""
    paths = sorted({disk.source for disk in disks if any(layer.kind == NFS for layer in disk.layers)})
    calls = [functools.partial(is_refused_to_root, host, path, write=True) for path in paths]
    answers = dict(zip(paths, host.call_in_parallel(calls, what="storage", timeout=DEFINITION_LIMIT)))
    return tuple(disk.replace(is_refused_to_root=answers.get(disk.source) is True) for disk in disks)


def _guest_disk(
    host: Host, definition: str, disk: Disk, mounts: Sequence[Mount], find_maps: Callable[[], _Maps]
) -> GuestDisk:
    reason = ""
    layers: tuple[StorageLayer, ...] = ()
    if disk.path:
        try:
            layers = tuple(_find_layers(host, disk.path, mounts, find_maps))
        except OSError as error:
            reason = f"{disk.path}: {error.strerror}"
    else:
        reason = f"{disk.image.kind} disk {disk.image.label}: this check does not know its time-outs"
    return GuestDisk(
        definition=definition,
        target=disk.target,
        source=disk.image.label,
        layers=layers,
        why_unknown=reason,
    )


def _find_layers(
    host: Host, path: str, mounts: Sequence[Mount], find_maps: Callable[[], _Maps]
) -> Iterator[StorageLayer]:
    """Yield what may be away below a file or a device. Raises OSError."""
    real, mount = mountinfo.resolve_path(host, path, mounts)
    if mount is not None and mount.may_hang:
        yield _file_system_layer(mount).replace(
            lock_s=locks.mount_lock_s(host, mount),
            has_endless_locks=locks.has_endless_locks(mount),
            missing_boolean=security_modules.missing_boolean(host, mount.type),
        )
        return
    if host.kind(real) == "block device":
        number = host.device_number(real)
    elif mount is not None and mount.device[0]:
        number = mount.device
    elif mount is not None and mount.source.startswith("/dev/"):
        # btrfs has numbers of its own.
        number = host.device_number(mount.source)
    else:
        return
    for name in block_device.walk_down(host, block_device.name_of_number(host, number)):
        if name.startswith(block_device.DRBD):
            # How long it waits for a lost peer depends on the cluster's fencing.
            yield StorageLayer(kind=DRBD, name=name, setting="DRBD's configuration is not known")
        wwid = block_device.multipath_wwid(host, name)
        if wwid:
            yield _multipath_layer(name, wwid, find_maps())
        transport = block_device.find_transport(host, name)
        if transport is not None:
            yield StorageLayer(
                kind=transport.kind,
                name=transport.name,
                identity=block_device.read_wwid(host, name),
                wait_s=transport.wait_s,
                is_endless=transport.is_endless,
                setting=transport.setting,
            )


def _file_system_layer(mount: Mount) -> StorageLayer:
    if mount.type not in mountinfo.NFS:
        return StorageLayer(kind=OTHER, name=f"{mount.source} ({mount.type})", setting=mount.type)
    options = mount.options
    timeo = options.get("timeo", "")
    retrans = options.get("retrans", "")
    is_soft = "soft" in options or "softerr" in options
    is_known = timeo.isdigit() and retrans.isdigit()
    return StorageLayer(
        kind=NFS,
        name=mount.source,
        identity=mount.source.partition(":/")[2],
        wait_s=nfs_soft_wait_s(int(timeo), int(retrans)) if is_soft and is_known else None,
        is_endless=not is_soft,
        setting=f"NFS {'soft' if is_soft else 'hard'},timeo={timeo},retrans={retrans}",
        is_soft=is_soft,
    )


def _query_maps(host: Host) -> _Maps:
    try:
        return {each.device: each for each in multipathd.query_maps(host, timeout=MULTIPATHD_LIMIT)}, ""
    except (CommandError, ValueError) as error:
        return {}, str(error)


def _multipath_layer(name: str, wwid: str, maps: _Maps) -> StorageLayer:
    known = maps[0].get(name)
    if known is None:
        return StorageLayer(
            kind=MULTIPATH, name=name, identity=wwid, setting=maps[1] or "multipathd does not know the map"
        )
    return StorageLayer(
        kind=MULTIPATH,
        name=known.name,
        identity=wwid,
        wait_s=known.wait_s,
        is_endless=known.wait_s is None,
        setting=known.setting,
        polling_interval_s=known.polling_interval_s,
        live_paths=known.live_paths,
        cards=known.cards,
    )
