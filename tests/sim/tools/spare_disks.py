"""New disks of a host, and kvmha's scripts that inspect one, remove a dead volume group, and make it anew.

tests/contract runs these scripts themselves, with real LVM.
"""

from __future__ import annotations

import dataclasses
import re

from kvmha.features.apply import dead_groups, new_thin_pools
from kvmha.policy.values.units import GIB
from tests.sim.programs import Exit, script
from tests.sim.tools.block_devices import hide_device, is_open
from tests.sim.tools.lvm import MAJOR, Lvm
from tests.sim.tools.sh import become

NEW_DISK = "/dev/disk/by-id/ata-NEW"


@dataclasses.dataclass
class SpareDisk:
    """A disk that was put into a host."""

    size: int = 120 * GIB
    sector_size: int = 512
    holds: str = ""
    group: str = ""


def insert_disk(world, name, path=NEW_DISK, **fields):
    """Put a disk into a host, and return its path."""
    world.nodes[name].part(Lvm).spares[path] = SpareDisk(**fields)
    return path


def _whole(text):
    return f"^{re.escape(text)}$"


def _inspect(lvm, path):
    disk = lvm.spares.get(path)
    if disk is None:
        return "is no block device"
    return f"holds {disk.holds}" if disk.holds else f"empty {disk.size} {disk.sector_size} {path}"


def _probe(lvm, name):
    pool = lvm.pools.get(name) or lvm.lost_pools.get(name)
    if pool is None or not (name in lvm.pools or pool.has_status):
        return "absent"
    return "failed" if pool.has_failed else "works"


@script(_whole(f'{new_thin_pools.INSPECT}inspect "$1"'))
def inspect_device(process, _name, path):
    return _inspect(process.node.part(Lvm), path) + "\n"


@script(_whole(dead_groups.SURVEY))
def survey_group(process, _name, path, *pools):
    lvm = process.node.part(Lvm)
    group = lvm.spares.get(path, SpareDisk()).group
    is_listed = any(name.startswith(f"{group}/") for name in lvm.pools)
    return "".join(f"{_probe(lvm, name)}\n" for name in pools) + f"group={group if is_listed else ''}\n"


@script(_whole(dead_groups.REMOVE))
def remove_group(process, _name, group, *pools):
    node = process.node
    lvm = node.part(Lvm)
    for name in (name for name in pools if _probe(lvm, name) == "works"):
        raise Exit(1, f"{name} works again")
    old = [pool for pool in (*lvm.pools.values(), *lvm.lost_pools.values()) if pool.name.startswith(f"{group}/")]
    volumes = [volume for pool in old for volume in pool.volumes]
    if used := [each.name for each in volumes if each.is_attached or (each.device and is_open(node, each.device))]:
        raise Exit(1, f"cannot remove what is in use: {' '.join(used)}")
    for volume in volumes:
        lvm.deactivate(volume)
        (lvm.volumes if volume.name in lvm.volumes else lvm.lost_volumes).pop(volume.name)
    for pool in old:
        hide_device(node, f"dm-{pool.minor}", MAJOR, pool.minor)
        (lvm.pools if pool.name in lvm.pools else lvm.lost_pools).pop(pool.name)
    for disk in (disk for disk in lvm.spares.values() if disk.group == group):
        disk.group = ""
    process.world.changed()


@script(_whole(new_thin_pools.MAKE))
def make_group(process, _name, path, group, *lvcreate):
    lvm = process.node.part(Lvm)
    if any(name.startswith(f"{group}/") for name in lvm.pools):
        raise Exit(1, f"has a volume group {group} now")
    if any(name.startswith(f"{group}/") and volume.device for name, volume in lvm.lost_volumes.items()):
        raise Exit(5, f"  /dev/{group}: already exists in filesystem.")
    if not (found := _inspect(lvm, path)).startswith("empty"):
        raise Exit(1, f"{path} {found}")
    disk = lvm.spares[path]
    disk.holds, disk.group = "LVM2_member", group
    lvm.free[group] = disk.size
    return become(process, lvcreate)
