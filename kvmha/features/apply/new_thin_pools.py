"""Make the thin pools for which cluster.yaml names a device, and judge the layout of all.

Invariant: a device is written only if it holds nothing, which is checked again under a lock right before the first
write. Nothing is ever removed: an interrupted run continues only in its own volume group, and only if that is empty.
"""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.cluster.description.fields import Pool
from kvmha.features.apply.apply_steps import ApplyError
from kvmha.features.apply.root_shell import RootShell
from kvmha.host import CommandError
from kvmha.policy.disks import thin_layout
from kvmha.policy.disks.thin_layout import ThinLayout
from kvmha.policy.values.formats import format_bytes
from kvmha.policy.values.units import MIB
from kvmha.record import Record
from kvmha.tools.block import lvm, thin_pools

UNFINISHED_TAG = "kvmha-unfinished"
"""On a volume group, from its creation until it has its pool."""

LEAST_SIZE = 64 * MIB

FILTER = '"r|^/dev/drbd[0-9][0-9][0-9]|"'
"""Hides the disks of pools, whose numbers begin at 100: a volume group of a guest that the host has activated keeps its
disk from being demoted."""

PROFILE = "kvmha"

# Prints "empty SIZE SECTOR PATH", or why not; a question that fails is such a reason. A file system that has lost its
# partition table begins at 1 MiB, and md and ZFS have labels at the end.
INSPECT = """\
inspect() (
    refuse() { echo "$*"; exit; }
    [ -b "$1" ] || refuse 'is no block device'
    device=$(realpath "$1")
    name=${device##*/}
    [ -d "/sys/class/block/$name" ] || refuse 'has no name in /sys'
    found=$(lsblk --noheadings --list --output NAME "$device") || refuse 'cannot be listed'
    [ "$(echo "$found" | wc -l)" = 1 ] || refuse 'has partitions or is used by' $(echo "$found" | sed 1d)
    found=$(lsblk --noheadings --output MOUNTPOINT "$device") || refuse 'cannot be listed'
    [ -z "$found" ] || refuse "is mounted on $found"
    found=$(wipefs --noheadings --output TYPE "$device") || refuse 'cannot be read'
    [ -z "$found" ] || refuse 'holds' $(echo "$found" | sort -u)
    found=$(find /proc/[0-9]*/fd -maxdepth 1 -lname "$device" 2>/dev/null | cut -d / -f 3 | uniq)
    [ -z "$found" ] || refuse 'is open in the process' $found
    found=$(grep -lsx "$device" /sys/block/loop*/loop/backing_file | cut -d / -f 4)
    [ -z "$found" ] || refuse 'is used by' $found
    python3 -IS -c 'import os, sys; os.open(sys.argv[1], os.O_RDONLY | os.O_EXCL)' "$device" 2>/dev/null ||
        refuse 'is in use'
    [ "$(blockdev --getro "$device")" = 0 ] || refuse 'is read-only'
    size=$(blockdev --getsize64 "$device") && sector=$(blockdev --getss "$device") || refuse 'cannot be read'
    [ "$size" -ge @LEAST@ ] || refuse "has only $size bytes"
    for offset in 0 $((size - 4194304)); do
        dd if="$device" bs=4M count=1 skip="$offset" iflag=direct,skip_bytes status=none |
            cmp -s -n 4194304 - /dev/zero || refuse 'holds data in its first or last 4 MiB'
    done
    echo "empty $size $sector $device"
)
""".replace("@LEAST@", str(LEAST_SIZE))

# lvm.conf stays as it is. The profile is for kvmha's pools alone. LVM makes no volume in a pool that is fuller than the
# threshold, so that is as high as a repair may fill one.
CONFIGURE = f"""\
folder=${{LVM_SYSTEM_DIR:-/etc/lvm}}
put() {{ chmod 644 "$1.new" && sync "$1.new" && mv "$1.new" "$1"; }}
profile=$(lvmconfig --typeconfig full config/profile_dir | cut -d '"' -f 2)/{PROFILE}.profile
if [ ! -e "$profile" ]; then
    mkdir -p "${{profile%/*}}"
    printf 'activation {{\\n\\t%s\\n\\t%s\\n}}\\n' 'thin_pool_autoextend_threshold = 95' \\
        'thin_pool_autoextend_percent = 5' >"$profile.new"
    put "$profile"
fi
if own=$(lvmconfig devices/global_filter 2>/dev/null); then
    case $own in *drbd*) ;; *) echo 'warning its global_filter of LVM is left as it is' ;; esac
elif pvs --noheadings --options pv_name | grep -q '/dev/drbd[0-9][0-9][0-9]'; then
    echo 'warning LVM uses a DRBD device there, so it gets no global_filter'
else
    conf=$(realpath "$folder/lvmlocal.conf") trial=$(mktemp -d)
    {{
        [ ! -e "$conf" ] || cat "$conf"
        printf '\\n# kvmha: the volume groups inside of guests are not for this host. This overrides lvm.conf.\\n'
        printf 'devices {{\\n\\tglobal_filter = [ %s ]\\n}}\\n' '{FILTER}'
    }} >"$conf.new"
    cp "$conf.new" "$trial/lvm.conf"
    if LVM_SYSTEM_DIR=$trial lvmconfig devices/global_filter 2>/dev/null | grep -q drbd; then
        put "$conf"
    else
        rm "$conf.new"
        echo "warning $conf takes no global_filter"
    fi
    rm -r "$trial"
fi
"""

# The arguments are the device, the group, and lvcreate's command. It goes on if its caller is lost.
MAKE = f"""\
set -e
trap '' HUP INT PIPE
export LVM_SUPPRESS_FD_WARNINGS=1
mkdir -p /run/kvmha
exec 9>/run/kvmha/thin-pool.lock </dev/null
flock 9
{INSPECT}\
path=$1 group=$2
shift 2
state=$(vgs --noheadings --separator , --options lv_count,vg_tags --select "vg_name=$group" | tr -d ' ')
if [ "$state" != 0,{UNFINISHED_TAG} ]; then
    [ -z "$state" ] || {{ echo "has a volume group $group now" >&2; exit 1; }}
    found=$(inspect "$path")
    [ "${{found%% *}}" = empty ] || {{ echo "$path $found" >&2; exit 1; }}
fi
{CONFIGURE}\
[ -n "$state" ] || vgcreate --addtag {UNFINISHED_TAG} "$group" "$path" >&2
"$@" --metadataprofile {PROFILE} >&2
vgchange --deltag {UNFINISHED_TAG} "$group" >&2
"""


class NewPool(Record):
    """A thin pool that is to be made."""

    node: str
    thin_pool: str
    path: str
    device: str
    """The kernel's name of that path; empty if the volume group is there."""
    size: int
    share: float = 1.0
    """Of the device, where the volume group has several pools."""
    is_first: bool = True
    """The volume group is made with it."""


class PoolFinding(Record):
    """What a node has of a pool: a problem, or its layout; that of a ``new`` one is what it will get."""

    problem: str = ""
    layout: ThinLayout | None = None
    new: NewPool | None = None


def inspect_pool(shell: RootShell, pool: Pool, node: str) -> PoolFinding:
    """Return what a node with replicas has of a pool of DRBD. Changes nothing."""
    try:
        return _inspect_pool(shell, pool, node)
    except (ApplyError, CommandError) as error:
        return PoolFinding(problem=f"cannot look for {pool.drbd}: {error}")


def _inspect_pool(shell: RootShell, pool: Pool, node: str) -> PoolFinding:
    host = shell.access.host_of(node)
    name = pool.drbd or ""
    path = pool.find_device(node)
    group = name.partition("/")[0]
    groups = thin_pools.query_groups(host)
    found = groups.get(group)
    volume = lvm.query_volumes(host, group).get(name) if found else None
    if found and UNFINISHED_TAG in found.tags and found.volumes and not (volume and volume.is_thin_pool):
        remedy = f"if lvs {group} shows nothing of yours: vgremove {group}, and erase its device"
        return PoolFinding(problem=f"{name} was left half made ({remedy})")
    if volume is not None and not volume.is_thin_pool:
        return PoolFinding(problem=f"{name} is not a thin pool (name another one in cluster.yaml)")
    if volume is not None and not volume.zeroes_blocks:
        return PoolFinding(
            problem=f"{name} does not zero its blocks, so replicas would differ (lvchange --zero y {name})"
        )
    if volume is not None:
        return PoolFinding(layout=thin_pools.query_layouts(host, group).get(name))
    if not path or (found and found.tags != (UNFINISHED_TAG,)):
        return PoolFinding(problem=f"no such thin pool: {name} ({thin_pools.format_remedy(host, name)})")
    if not found:
        return inspect_device(shell, node, name, path, where=" in cluster.yaml")
    sector = shell.run(node, 'blockdev --getss "$1"', path).split()[-1]
    return _plan_pool(NewPool(node=node, thin_pool=name, path=path, device="", size=found.free), sector)


def inspect_device(shell: RootShell, node: str, thin_pool: str, path: str, *, where: str = "") -> PoolFinding:
    """Return the pool that an empty device would get; ``where`` another one is named. Raises ApplyError."""
    answer = shell.run(node, f'{INSPECT}inspect "$1"', path).splitlines()[-1]
    if not answer.startswith("empty "):
        remedy = f"name an empty device{where}; docs/disks.md has how to erase one"
        return PoolFinding(problem=f"{path} {answer} ({remedy})")
    _, size, sector, device = answer.split(" ", 3)
    return _plan_pool(NewPool(node=node, thin_pool=thin_pool, path=path, device=device, size=int(size)), sector)


def _plan_pool(new: NewPool, sector: str) -> PoolFinding:
    chunk, _metadata = thin_layout.choose_sizes(new.size)
    return PoolFinding(layout=ThinLayout(chunk_size=chunk, sector_size=int(sector)), new=new)


def find_sector_error(findings: Mapping[str, PoolFinding]) -> str:
    """Return how the sectors of a pool's nodes differ, with the remedy; or nothing."""
    sizes = {node: each.layout.sector_size for node, each in findings.items() if each.layout}
    error = thin_layout.find_sector_error(sizes)
    return error and f"{error} ({thin_layout.SECTOR_REMEDY})"


def describe(new: NewPool) -> str:
    """Return the step that makes a pool."""
    size = int(new.size * new.share)
    chunk, metadata = map(format_bytes, thin_layout.choose_sizes(size))
    part = "all" if new.share == 1 else f"{100 * new.share:.0f} %"
    where = new.path if new.device in ("", new.path) else f"{new.path} ({new.device})"
    sizes = f"{format_bytes(size)}, chunks of {chunk}, {metadata} of metadata"
    return f"make the thin pool {new.thin_pool} on {new.node}, from {part} of {where}: {sizes}"


def make_pool(shell: RootShell, new: NewPool) -> list[str]:
    """Make a pool, with LVM's profile and filter, and return warnings. Raises ApplyError."""
    argv = thin_pools.create_argv(new.thin_pool, new.size, new.share)
    if not new.is_first:
        shell.run(new.node, 'exec "$@"', *lvm.UNDISTURBED, *argv, "--metadataprofile", PROFILE)
        return []
    lines = shell.run(new.node, MAKE, new.path, new.thin_pool.partition("/")[0], *argv).splitlines()
    remedy = f"add {FILTER} to it, or the host may activate the volume groups of guests"
    return [f"{new.node}: {line.partition(' ')[2]} ({remedy})" for line in lines if line.startswith("warning ")]
