"""What outlasts the power in a world, as literals of Python: files, images, repositories, and thin volumes.

``describe`` also runs in the simulations of earlier releases, and ``build`` in today's.
"""

from __future__ import annotations

import ast
import lzma

from tests.sim.disk import Disk
from tests.sim.files import File, Folder
from tests.sim.tools import restic
from tests.sim.tools.drbd_metadata import Metadata
from tests.sim.tools.images import Qcow2
from tests.sim.tools.lvm import Lvm, ThinVolume
from tests.sim.world import World

FOLDERS = ("/etc/corosync", "/etc/drbd.d", "/etc/kvmha", "/root", "/srv", "/var/lib/kvmha", "/var/lib/pacemaker")

OLD_CONFIGURATION = "/var/lib/pacemaker/cib/cib-"

IMAGE_FIELDS = ("backing", "backing_format", "clusters", "bitmaps", "snapshots")
VOLUME_FIELDS = ("records", "thin_id", "blocks", "origin", "is_writable", "is_skipped")


def write(path, values):
    path.write_bytes(lzma.compress(repr(values).encode()))


def read(path):
    return ast.literal_eval(lzma.decompress(path.read_bytes()).decode())


def describe(world):
    """Return the storage of all hosts, and what the guests know that they have written."""
    shares = {}
    nodes = {name: _describe_node(node, shares) for name, node in world.nodes.items()}
    guests = {
        uuid: (guest.names, guest.count, {target: sorted(records) for target, records in guest.disks.items()})
        for uuid, guest in world.guests.by_uuid.items()
    }
    states = sorted(map(sorted, world.guests.states))
    return {"clock": world.clock, "nodes": nodes, "shares": shares, "guests": guests, "states": states}


def build(stored):
    """Return a world with that storage, whose hosts are off."""
    world = World()
    world.clock = stored["clock"]
    shares = {path: Folder(world.new_volume()) for path in stored["shares"]}
    for name, own in stored["nodes"].items():
        node = world.add_node(name, own["addresses"])
        node.site = own["site"]
        for path, *options in own["mounts"]:
            node.mount(path, shares[path], *options)
            _put_files(node, stored["shares"][path])
        _put_files(node, own["files"])
        _put_volumes(node.part(Lvm), own["pools"], own["volumes"])
    for uuid, (names, count, disks) in stored["guests"].items():
        guest = world.guests.find(uuid, min(names))
        guest.names = names
        guest.count = count
        guest.disks = {target: frozenset(records) for target, records in disks.items()}
    world.guests.states.update(map(frozenset, stored["states"]))
    return world


def _pick(thing, names):
    return {name: getattr(thing, name) for name in names}


def _describe_node(node, shares):
    mounts = [mount for mount in node.mounts if mount[1].startswith("nfs")]
    for path, *_ in mounts:
        shares[path] = _describe_files(node, [path])
    foreign = (OLD_CONFIGURATION, *(mount[0] for mount in mounts))
    lvm = node.part(Lvm)
    return {
        "addresses": node.addresses,
        "site": getattr(node, "site", ""),
        "mounts": mounts,
        "files": {path: file for path, file in _describe_files(node, FOLDERS).items() if not path.startswith(foreign)},
        "pools": {name: pool.size for name, pool in lvm.pools.items()},
        "volumes": {name: _describe_volume(volume) for name, volume in lvm.volumes.items()},
    }


def _describe_files(node, folders):
    entries = (each for folder in folders for each in node.files.walk(folder))
    return {path: (entry.mode, entry.changed_at, *_describe_entry(entry)) for path, entry in entries}


def _describe_entry(entry):
    if isinstance(entry, Folder):
        return "folder", None
    if isinstance(entry, restic.Repository):
        return "repository", (entry.password, [_describe_snapshot(each) for each in entry.snapshots.values()])
    if isinstance(entry.content, Qcow2):
        return "qcow2", (entry.content.disk.size, entry.content.records, _pick(entry.content, IMAGE_FIELDS))
    if isinstance(entry.content, Disk):
        return "raw", (entry.content.size, entry.content.records)
    return "bytes", entry.content


def _describe_snapshot(snapshot):
    files = {
        name: (content if isinstance(content, bytes) else tuple(content), stamp)
        for name, (content, stamp) in snapshot.files.items()
    }
    return snapshot._replace(files=files)._asdict()


def _describe_volume(volume):
    metadata = getattr(volume, "drbd_metadata", None)
    drbd = metadata and {**vars(metadata), "bitmap": metadata.bitmap.ranges}
    return volume.pool.name, volume.size, volume.tags, _pick(volume, VOLUME_FIELDS), drbd


def _put_files(node, files):
    for path, (mode, changed_at, kind, values) in files.items():
        entry = node.files.make_folders(path) if kind == "folder" else node.files.put(path, _make_file(kind, values))
        entry.mode = mode
        entry.changed_at = changed_at


def _make_file(kind, values):
    if kind == "repository":
        return _make_repository(*values)
    if kind == "qcow2":
        size, records, fields = values
        image = Qcow2(size)
        image.disk.records = records
        vars(image).update(fields)
        return File(image)
    return File(Disk(*values) if kind == "raw" else values)


def _make_repository(password, snapshots):
    repository = restic.Repository(password)
    for fields in snapshots:
        files = {
            name: restic.Stored(content if isinstance(content, bytes) else restic.Sparse(*content), stamp)
            for name, (content, stamp) in fields["files"].items()
        }
        repository.snapshots[fields["id"]] = restic.Snapshot(**{**fields, "files": files})
        repository.contents.update(file.content for file in files.values())
    # The ids of new snapshots are made of this.
    repository._count = 1000
    return repository


def _put_volumes(lvm, pools, volumes):
    for name, size in pools.items():
        lvm.add_pool(name, size)
    for name, (pool, size, tags, fields, drbd) in volumes.items():
        volume = lvm.volumes[name] = ThinVolume(name, lvm.pools[pool], size, tags)
        vars(volume).update(fields)
        volume.pool.last_block = max([volume.pool.last_block, *volume.blocks.values()])
        if drbd:
            metadata = volume.drbd_metadata = Metadata()
            metadata.bitmap.ranges = drbd.pop("bitmap")
            vars(metadata).update(drbd)
