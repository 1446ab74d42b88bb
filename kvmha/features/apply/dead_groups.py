"""Tell whether the thin pools of a node's volume group are dead, and remove what is left of such a group.

Invariant: a pool is dead only by a read that fails, or by the word of the kernel or of LVM; never because a question
has failed. That is checked again under a lock right before anything is removed. Of a device only LVM's label is erased.
"""

from __future__ import annotations

from collections.abc import Sequence

from kvmha.features.apply.root_shell import RootShell
from kvmha.record import Record

# Prints works, failed or absent for a pool such as vg0/pool. It asks the device mapper first: that keeps the volumes of
# a disk which LVM no longer finds. A read of each segment reaches each device, and succeeds on a mirror with one leg.
PROBE = """\
export LC_ALL=C LVM_SUPPRESS_FD_WARNINGS=1
probe() (
    mapped=$(echo "$1" | sed 's/-/--/g; s,/,-,')
    names=$(dmsetup info --columns --noheadings --options name) || exit
    if ! echo "$names" | grep -qxF "${mapped}_tdata"; then
        names=$(lvs --noheadings --options lv_full_name) || exit
        echo "$names" | tr -d ' ' | grep -qxF "$1" || { echo absent; exit; }
        if ! said=$(lvchange --activate y "$1" 2>&1); then
            case $said in
                *'partial LV'* | *'Manual repair required'* | *'Input/output error'*) echo failed; exit ;;
            esac
            echo "$said" >&2
            exit 1
        fi
        trap 'lvchange --activate n "$1" >&2' EXIT
    fi
    case $(dmsetup status --noflush "$mapped-tpool" 2>/dev/null) in *'thin-pool Fail'*) echo failed; exit ;; esac
    for name in "${mapped}_tmeta" "${mapped}_tdata"; do
        for sector in $(dmsetup table "$name" | cut -d ' ' -f 1); do
            said=$(dd if="/dev/mapper/$name" of=/dev/null bs=4096 count=1 skip=$((sector / 8)) iflag=direct 2>&1) || :
            case $said in *'error reading'*) echo failed; exit ;; esac
        done
    done
    echo works
)
"""

# The arguments are a device, and pools. The last line has the volume group of that device.
SURVEY = f"""\
set -e
{PROBE}\
device=$1
shift
for pool; do probe "$pool"; done
echo "group=$(pvs --noheadings --options vg_name "$device" 2>/dev/null | tr -d ' ')"
"""

# The arguments are the group, and its pools. vgremove would need the pools' metadata, and cannot find a group whose
# disk is gone. Only LVM's backup still has the ids of such a disk. vgcreate refuses a name that /dev has. lvmdevices
# fails where the devices file is switched off.
REMOVE = f"""\
set -e
trap '' HUP INT PIPE
mkdir -p /run/kvmha
exec 9>/run/kvmha/thin-pool.lock </dev/null
flock 9
{PROBE}\
group=$1 folder=${{LVM_SYSTEM_DIR:-/etc/lvm}}
backup=$folder/backup/$group known=$folder/devices/system.devices
shift
for pool; do
    state=$(probe "$pool")
    [ "$state" != works ] || {{ echo "$pool works again" >&2; exit 1; }}
done
list_mapped() {{
    dmsetup info --columns --noheadings --separator ' ' --options vg_name,open,name,uuid |
        awk -v group="$group" -v open="$1" '$1 == group && $2 ~ open && $4 ~ /^LVM-/ {{ print $3 }}'
}}
list_devices() {{
    pvs --noheadings --options "$1" --select "vg_name=$group"
}}
waits=0
while [ -n "$(list_mapped .)" ]; do
    closed=$(list_mapped '^0$')
    for name in $closed; do dmsetup remove --retry "$name" >&2; done
    [ -z "$closed" ] || continue
    waits=$((waits + 1))
    [ $waits -le 10 ] || {{ echo "cannot remove what is in use:" $(list_mapped .) >&2; exit 1; }}
    sleep 1
done
ids=$(list_devices pv_uuid)
[ -n "$ids" ] || [ ! -e "$backup" ] ||
    ids=$(sed -n '/physical_volumes {{/,/logical_volumes {{/s/^[[:space:]]*id = "\\(.*\\)"/\\1/p' "$backup")
devices=$(list_devices pv_name | grep / || :)
[ -z "$devices" ] || pvremove --force --force --yes $devices >&2 ||
    {{ echo "cannot erase the label of" $devices "(take the old disk out)" >&2; exit 1; }}
for device in $devices; do
    ! grep -qsF "DEVNAME=$device " "$known" || lvm lvmdevices --yes --deldev "$device" >&2 || :
done
for id in $ids; do
    ! grep -qs "PVID=$(echo "$id" | tr -d -)" "$known" || lvm lvmdevices --yes --delpvid "$id" >&2 || :
done
if [ -d "/dev/$group" ]; then
    find "/dev/$group" -maxdepth 1 -type l -delete
    rmdir "/dev/$group"
fi
"""


class GroupSurvey(Record):
    """What a node has of a volume group."""

    working: tuple[str, ...]
    failed: tuple[str, ...]
    """Both are thin pools. One of which the node has nothing is in neither."""
    has_device: bool
    """The device that was asked about belongs to it."""


def survey_group(shell: RootShell, node: str, thin_pools: Sequence[str], device: str) -> GroupSurvey:
    """Return the state of the thin pools of one volume group. Raises ApplyError."""
    *words, owner = shell.run(node, SURVEY, device, *thin_pools).split()
    states = dict(zip(thin_pools, words))
    return GroupSurvey(
        working=tuple(name for name in thin_pools if states[name] == "works"),
        failed=tuple(name for name in thin_pools if states[name] == "failed"),
        has_device=owner.partition("=")[2] == thin_pools[0].partition("/")[0],
    )


def remove_group(shell: RootShell, node: str, thin_pools: Sequence[str]) -> None:
    """Remove the volume group of these pools, none of which works or has a replica attached. Raises ApplyError."""
    shell.run(node, REMOVE, thin_pools[0].partition("/")[0], *thin_pools)
