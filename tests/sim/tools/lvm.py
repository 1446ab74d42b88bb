"""LVM 2.03.16 with thin pools: lvs, lvcreate, lvchange, lvextend, lvremove, and what compares two thin volumes."""

from __future__ import annotations

import errno
import json

from tests.sim.disk import Disk
from tests.sim.files import Device, Link, error
from tests.sim.programs import Exit, NotPlayed, program
from tests.sim.tools.block_devices import LiveFile, is_open

MAJOR = 253
EXTENT = 4 << 20
CHUNK = 64 << 10

FAILED = 5
"""The exit code of a command that LVM has understood and not carried out."""


class ThinPool:
    """A pool from which thin volumes get their blocks."""

    def __init__(self, name, size):
        self.name = name
        self.size = size
        self.zeroes_blocks = True
        self.volumes = []
        self.last_block = 0
        self.metadata_snapshot = None
        self.sector_size = 512
        self.has_status = False
        """LVM makes the device NAME-tpool with the first volume."""

    def format_sector_size(self):
        return f"{self.sector_size}\n"

    @property
    def used(self):
        return CHUNK * len({block for volume in self.volumes for block in volume.blocks.values()})


class ThinVolume(Disk):
    """A thin volume or a snapshot. Two volumes share a chunk for as long as they have the same block for it."""

    def __init__(self, name, pool, size, tags):
        super().__init__(size)
        self.name = name
        self.pool = pool
        self.tags = set(tags)
        self.thin_id = max((volume.thin_id for volume in pool.volumes), default=0) + 1
        self.blocks = {}
        self.origin = ""
        self.is_writable = True
        self.is_skipped = False
        self.device = None
        self.is_attached = False
        """Whether DRBD has it open."""
        pool.volumes.append(self)
        pool.has_status = True

    def write(self, offset, data):
        if not self.is_writable:
            raise error(errno.EPERM, self.name)
        if offset + len(data) > self.size:
            raise error(errno.ENOSPC, self.name)
        super().write(offset, data)
        self._allocate(range(offset // CHUNK, -(-(offset + len(data)) // CHUNK)))

    def copy_from(self, records, start=0, end=None):
        before = self.records
        super().copy_from(records, start, end)
        self._allocate(sorted({offset // CHUNK for offset, _record in before.items() ^ self.records.items()}))

    def _allocate(self, chunks):
        is_growing = any(chunk not in self.blocks for chunk in chunks)
        for chunk in chunks:
            self.blocks[chunk] = self.pool.last_block = self.pool.last_block + 1
        if is_growing and self.pool.used > self.pool.size:
            raise NotPlayed(f"{self.pool.name} is full")


class Lvm:
    """The thin pools and volumes of a node, by their names with the volume group's."""

    def __init__(self, node):
        self.node = node
        self.pools = {}
        self.volumes = {}

    def add_pool(self, name, size):
        """Do what an administrator does with vgcreate and lvcreate --type thin-pool."""
        self.pools[name] = ThinPool(name, size)
        self._show_pools()

    def _show_pools(self):
        for minor, pool in enumerate(self.pools.values(), 1000):
            sectors = LiveFile(pool.format_sector_size)
            self.node.files.put(f"/sys/dev/block/{MAJOR}:{minor}/queue/logical_block_size", sectors)

    def boot(self):
        self._show_pools()
        for volume in self.volumes.values():
            if not volume.is_skipped:
                self.activate(volume)

    def power_off(self):
        for volume in self.volumes.values():
            volume.is_attached = False
            self.deactivate(volume)

    def activate(self, volume):
        if volume.device is None:
            taken = {each.device.minor for each in self.volumes.values() if each.device}
            minor = min(set(range(len(taken) + 1)) - taken)
            volume.device = self.node.files.put(f"/dev/dm-{minor}", Device(MAJOR, minor, volume))
            for path in (mapper_path(volume.name), f"/dev/{volume.name}"):
                self.node.files.put(path, Link(f"../dm-{minor}"))

    def deactivate(self, volume):
        if volume.device is not None:
            for path in (mapper_path(volume.name), f"/dev/{volume.name}", f"/dev/dm-{volume.device.minor}"):
                self.node.files.remove(path)
            volume.device = None

    def refuse_open(self, volume):
        if volume.is_attached:
            raise Exit(FAILED, f"  Logical volume {volume.name} is used by another device.")
        if volume.device and is_open(self.node, volume.device):
            raise Exit(FAILED, f"  Logical volume {volume.name} in use.")

    def require_group(self, name):
        group = name.partition("/")[0]
        if not any(pool.startswith(f"{group}/") for pool in self.pools):
            raise Exit(FAILED, f'  Volume group "{group}" not found')
        return group

    def apply_to_each(self, names, change):
        """Change volumes as LVM does: one that fails does not keep it from the others."""
        messages = []
        for name in names:
            try:
                self.require_group(name)
                if name in self.pools:
                    raise NotPlayed(f"a change of the thin pool {name}")
                if name not in self.volumes:
                    raise Exit(FAILED, f'  Failed to find logical volume "{name}"')
                change(self.volumes[name])
            except Exit as failure:
                messages.append(failure.message)
        self.node.world.changed()
        if messages:
            raise Exit(FAILED, "\n".join(messages))


def mapper_path(name):
    return "/dev/mapper/" + name.replace("-", "--").replace("/", "-")


def _parse(process, flags=(), with_value=()):
    """Return the node's LVM, the values of each option, and the other arguments."""
    options = {}
    names = []
    words = iter(process.argv[1:])
    for word in words:
        option, has_value, value = word.partition("=")
        if option in flags or option in with_value:
            options.setdefault(option, []).append(value if has_value or option in flags else next(words))
        elif word.startswith("-"):
            raise NotPlayed(f"{word} in {process.argv}")
        else:
            names.append(word)
    return process.node.part(Lvm), options, names


def _parse_size(text):
    if not text.endswith("b"):
        raise NotPlayed(f"the size {text}")
    return -(-int(text[:-1]) // EXTENT) * EXTENT


def _format_percent(part, whole):
    """Return a percentage as LVM does, which is 0.00 only for nothing."""
    return f"{max(100 * part / whole, 0.01 * bool(part)):.2f}"


def _describe(lvm, name):
    """Return all columns of a pool or a volume."""
    group, _, own_name = name.partition("/")
    row = {"vg_name": group, "lv_name": own_name, "vg_extent_size": EXTENT, "lv_dm_path": mapper_path(name)}
    if pool := lvm.pools.get(name):
        return row | {
            "segtype": "thin-pool", "lv_size": pool.size, "data_percent": _format_percent(pool.used, pool.size),
            "metadata_percent": "10.00", "zero": int(pool.zeroes_blocks), "pool_lv": "", "origin": "", "thin_id": "",
            "lv_tags": "", "lv_kernel_major": MAJOR, "lv_kernel_minor": 1000 + list(lvm.pools).index(name),
            "chunk_size": CHUNK,
        }  # fmt: skip
    volume = lvm.volumes[name]
    device = volume.device
    return row | {
        "segtype": "thin", "lv_size": volume.size, "metadata_percent": "", "zero": int(volume.pool.zeroes_blocks),
        "data_percent": _format_percent(CHUNK * len(volume.blocks), volume.size) if device else "",
        "pool_lv": volume.pool.name.partition("/")[2], "origin": volume.origin.partition("/")[2],
        "chunk_size": 0, "thin_id": volume.thin_id, "lv_tags": ",".join(sorted(volume.tags)),
        "lv_kernel_major": MAJOR if device else -1, "lv_kernel_minor": device.minor if device else -1,
    }  # fmt: skip


@program("lvs")
def lvs(process):
    if "--noheadings" in process.argv:
        return _list_for_script(process)
    lvm, options, groups = _parse(process, ("--nosuffix", "--binary"), ("--reportformat", "--units", "--options"))
    if (options.get("--reportformat"), options.get("--units")) != (["json"], ["b"]) or "--nosuffix" not in options:
        raise NotPlayed(process.argv)
    for group in groups:
        lvm.require_group(group)
    names = [name for name in sorted({*lvm.pools, *lvm.volumes}) if not groups or name.partition("/")[0] in groups]
    columns = options["--options"][0].split(",")
    rows = [{column: str(row[column]) for column in columns} for row in (_describe(lvm, name) for name in names)]
    return json.dumps({"report": [{"lv": rows}]})


def _list_for_script(process):
    """Return rows with a separator. Of lv_attr only the first letter, the type, is played."""
    lvm, options, _groups = _parse(process, ("--noheadings",), ("--separator", "--options"))
    text = ""
    for name in sorted({*lvm.pools, *lvm.volumes}):
        row = _describe(lvm, name) | {"lv_attr": "t" if name in lvm.pools else "V"}
        values = (row[column] for column in options["--options"][0].split(","))
        text += f"  {options['--separator'][0].join(values)}\n"
    return text


@program("vgs")
def vgs(process):
    """Each group is taken up by its pools."""
    lvm, options, groups = _parse(process, ("--nosuffix",), ("--reportformat", "--units", "--options"))
    if groups or options.get("--options") != ["vg_name,vg_tags,lv_count,vg_free"]:
        raise NotPlayed(process.argv)
    names = [name.partition("/")[0] for name in (*lvm.pools, *lvm.volumes)]
    rows = [{"vg_name": g, "vg_tags": "", "lv_count": str(names.count(g)), "vg_free": "0"} for g in sorted({*names})]
    return json.dumps({"report": [{"vg": rows}]})


@program("lvcreate")
def lvcreate(process):
    values = ("--virtualsize", "--addtag", "--name", "--setactivationskip", "--permission")
    lvm, options, (source,) = _parse(process, ("--thin", "--snapshot"), values)
    group = lvm.require_group(source)
    own_name = options["--name"][0].rpartition("/")[2]
    name = f"{group}/{own_name}"
    tags = options.get("--addtag", ())
    if "--snapshot" in options and source not in lvm.volumes:
        raise Exit(FAILED, f"  Snapshot origin LV {source.partition('/')[2]} not found in Volume group {group}.")
    if "--thin" in options and source not in lvm.pools:
        raise Exit(FAILED, f"  Pool {source.partition('/')[2]} not found in Volume group {group}.")
    if name in lvm.volumes or name in lvm.pools:
        raise Exit(FAILED, f'  Logical Volume "{own_name}" already exists in volume group "{group}"')
    if "--snapshot" in options:
        origin = lvm.volumes[source]
        volume = ThinVolume(name, origin.pool, origin.size, tags)
        volume.records = dict(origin.records)
        volume.blocks = dict(origin.blocks)
        volume.origin = source
        volume.is_skipped = options.get("--setactivationskip") != ["n"]
    else:
        volume = ThinVolume(name, lvm.pools[source], _parse_size(options["--virtualsize"][0]), tags)
    volume.is_writable = options.get("--permission") != ["r"]
    lvm.volumes[name] = volume
    if not volume.is_skipped:
        lvm.activate(volume)
    process.world.changed()


@program("lvchange")
def lvchange(process):
    lvm, options, names = _parse(process, ("--ignoreactivationskip",), ("--activate", "--addtag", "--deltag"))

    def change(volume):
        volume.tags = volume.tags.union(options.get("--addtag", ())).difference(options.get("--deltag", ()))
        if options.get("--activate") == ["n"]:
            lvm.refuse_open(volume)
            lvm.deactivate(volume)
        elif "--activate" in options and (not volume.is_skipped or "--ignoreactivationskip" in options):
            lvm.activate(volume)

    lvm.apply_to_each(names, change)


@program("lvextend")
def lvextend(process):
    lvm, options, names = _parse(process, with_value=("--size",))
    size = _parse_size(options["--size"][0])

    def extend(volume):
        new = size // EXTENT
        old = volume.size // EXTENT
        if new == old:
            raise Exit(FAILED, f"  New size ({new} extents) matches existing size ({old} extents).")
        if new < old:
            raise Exit(FAILED, f"  New size given ({new} extents) not larger than existing size ({old} extents)")
        volume.resize(size)

    lvm.apply_to_each(names, extend)


@program("lvremove")
def lvremove(process):
    lvm, _options, names = _parse(process, ("--yes",))

    def remove(volume):
        lvm.refuse_open(volume)
        lvm.deactivate(volume)
        volume.pool.volumes.remove(lvm.volumes.pop(volume.name))
        for snapshot in volume.pool.volumes:
            if snapshot.origin == volume.name:
                snapshot.origin = ""

    lvm.apply_to_each(names, remove)


def _find_pool(process, path, suffix):
    for name, pool in process.node.part(Lvm).pools.items():
        if path == mapper_path(name) + suffix:
            return pool
    raise NotPlayed(process.argv)


def _format_status(pool):
    """Return the kernel's line for a pool. The real one is out of space only once a write has found none."""
    used = pool.used // CHUNK
    total = pool.size // CHUNK
    mode = "rw" if used < total else "out_of_data_space"
    numbers = f"0 {pool.size // 512} thin-pool 1 102/1024 {used}/{total} - {mode}"
    return f"{mapper_path(pool.name).rpartition('/')[2]}-tpool: {numbers} no_discard_passdown queue_if_no_space - 256\n"


@program("dmsetup")
def dmsetup(process):
    if process.argv[1:] == ("status", "--noflush", "--target", "thin-pool"):
        return "".join(_format_status(pool) for pool in process.node.part(Lvm).pools.values() if pool.has_status)
    if process.argv[1] != "message" or process.argv[-1] not in ("reserve_metadata_snap", "release_metadata_snap"):
        raise NotPlayed(process.argv)
    path = process.argv[2]
    reserves = process.argv[-1].startswith("reserve")
    pool = _find_pool(process, path, "-tpool")
    if reserves == (pool.metadata_snapshot is not None):
        reason = "Device or resource busy" if reserves else "Invalid argument"
        raise Exit(1, f"device-mapper: message ioctl on {path.rpartition('/')[2]}  failed: {reason}")
    pool.metadata_snapshot = {volume.thin_id: dict(volume.blocks) for volume in pool.volumes} if reserves else None
    process.world.changed()
    return ""


@program("thin_delta")
def thin_delta(process):
    if process.argv[1:] == ("--version",):
        return "0.9.0\n"
    _lvm, options, (path,) = _parse(process, ("--metadata-snap",), ("--snap1", "--snap2"))
    snapshot = _find_pool(process, path, "_tmeta").metadata_snapshot
    if snapshot is None:
        raise Exit(1, "no current metadata snap")
    left, right = (snapshot[int(options[option][0])] for option in ("--snap1", "--snap2"))
    runs = []
    for chunk in sorted({*left, *right}):
        kind = "same" if left.get(chunk) == right.get(chunk) else "different"
        kind = "left_only" if chunk not in right else "right_only" if chunk not in left else kind
        if runs and runs[-1][0] == kind and runs[-1][1] + runs[-1][2] == chunk:
            runs[-1][2] += 1
        else:
            runs.append([kind, chunk, 1])
    parts = "".join(f'<{kind} begin="{begin}" length="{length}"/>\n' for kind, begin, length in runs)
    return f'<superblock data_block_size="{CHUNK // 512}">\n<diff>\n{parts}</diff>\n</superblock>\n'


@program("thin_check")
def thin_check(process):
    """Only LVM calls it; kvmha looks whether it is installed."""
    raise NotPlayed(process.argv)
