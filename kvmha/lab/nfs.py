"""The lab's NFS 4 server: a machine outside of the cluster, with the default lease of 90 s.

All machines stand on one layer, so its units say on which of them they run.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from kvmha.host import Host
from kvmha.lab.plan import SHARED, SQUASHED, LabPlan

if TYPE_CHECKING:
    from kvmha.lab.lab import Lab

UNITS = "/etc/systemd/system"
SERVER_UNIT = "kvmha-lab-exports.service"
CLIENT_UNIT = "kvmha-lab-mounts.service"

EXPORTS = """\
/export 10.77.0.0/24(ro,fsid=0,no_subtree_check)
/export/shared 10.77.0.0/24(rw,fsid=1,no_root_squash,no_subtree_check)
/export/squashed 10.77.0.0/24(rw,fsid=2,root_squash,no_subtree_check)
"""

# The root of a machine is an overlay, which cannot be exported. A folder has options of its own only as a mount.
SERVE = """\
set -e
blkid /dev/ubdb > /dev/null || mkfs.ext4 -q /dev/ubdb
mkdir -p /export
mount /dev/ubdb /export
install --directory /export/shared
install --directory --owner=libvirt-qemu --group=libvirt-qemu /export/squashed
for folder in /export/shared /export/squashed; do mount --bind $folder $folder; done
modprobe nfsd
systemctl start nfs-server.service
"""

MOUNT = f"""\
set -e
mkdir -p {SHARED} {SQUASHED}
until mount -t nfs4 -o retry=0 "$1:/shared" {SHARED}; do sleep 1; done
mount -t nfs4 "$1:/squashed" {SQUASHED}
"""

UNIT_TEXT = """\
[Unit]
Description={description}
ConditionHost={condition}
Before=libvirtd.service pacemaker.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh {script}
"""

IMAGE_MIB = 16
TIMEOUT_S = 180.0


def install_units(host: Host, plan: LabPlan, folder: str) -> None:
    """Put into the layer of a lab what has the server export its folders at boot, and the nodes mount them."""
    (server,) = plan.servers
    host.write(f"{folder}/etc/exports", EXPORTS)
    host.write(f"{folder}/etc/nfs.conf.d/lab.conf", "[nfsd]\nvers3=n\n")
    os.makedirs(f"{folder}{UNITS}/multi-user.target.wants", exist_ok=True)
    for unit, description, condition, script in (
        (SERVER_UNIT, "The exports of the lab's NFS server", plan.host_name(server), SERVE),
        (CLIENT_UNIT, "The folders of the lab's NFS server", f"!{plan.host_name(server)}", MOUNT),
    ):
        path = f"/usr/lib/kvmha-lab/{unit.removesuffix('.service')}"
        host.write(f"{folder}{path}", script)
        text = UNIT_TEXT.format(description=description, condition=condition, script=f"{path} {server.name}")
        host.write(f"{folder}{UNITS}/{unit}", text)
        os.symlink(f"../{unit}", f"{folder}{UNITS}/multi-user.target.wants/{unit}")


def make_images(lab: Lab) -> None:
    """Make the empty disks of the guests on NFS, on the server: the nodes have to wait for its grace period."""
    for server in lab.plan.servers:
        paths = [guest.image.replace(SHARED, "/export/shared") for guest in lab.plan.guests if guest.image]
        lab.run(server.name, "truncate", f"--size={IMAGE_MIB}M", *paths, timeout=TIMEOUT_S)
