"""Make a cluster of nodes on User Mode Linux: the rendered files put in place, services started, the CIB loaded.

The same cluster.yaml and the same templates as elsewhere, without pcs, whose many processes take minutes there.
"""

from __future__ import annotations

import functools
import os
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from kvmha.cluster.description.fields import ClusterDescription
from kvmha.lab.image import Progress
from kvmha.lab.plan import LabError
from kvmha.tools.drbd import shared_secret
from kvmha.tools.pacemaker import CIB_FILE, first_cib

if TYPE_CHECKING:
    from kvmha.lab.lab import Lab

DISK = "/dev/mapper/data"
"""What DRBD has below it: the data disk through the device mapper, so that a drill can make it fail."""

COMMON = "drbd/global_common.conf"

UNIT = "kvmha-lab-disk.service"
DISK_UNIT = """\
[Unit]
Description=The data disk through the device mapper
Before=corosync.service pacemaker.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -c 'dmsetup create data --table "0 $(blockdev --getsz {device}) linear {device} 0"'
[Install]
WantedBy=multi-user.target
"""

PREPARE = f"""\
set -e
chown -R hacluster:haclient /etc/pacemaker
chmod 750 /etc/pacemaker
chmod 640 /etc/pacemaker/authkey
systemctl daemon-reload
# Without the scripts that `systemctl enable` runs.
for unit in "$@"; do ln -sf "/lib/systemd/system/$unit" "/etc/systemd/system/multi-user.target.wants/$unit"; done
ln -sf "../{UNIT}" "/etc/systemd/system/multi-user.target.wants/{UNIT}"
systemctl start {UNIT}
"""

CREATE_REPLICA = 'drbdadm create-md --force $2 "$1" && drbdadm up "$1"'
WAIT_CONNECTED = 'until [ "$(drbdadm cstate "$1" | uniq)" = Connected ]; do sleep 0.2; done'

SERVICES = ("corosync.service", "pacemaker.service")

PROBE_QEMU = ("systemd-run", "--quiet", "--no-block", "virsh", "domcapabilities")
"""Has libvirt find out what QEMU can do, which it keeps: ten seconds, which the first guest of each node would wait."""

TIMEOUT_S = 180.0


def form_cluster(lab: Lab, description: ClusterDescription, files: dict[str, str], progress: Progress) -> None:
    """Make the cluster of an empty lab, and hand it the configuration. Raises LabError, CommandError."""
    names = [node.name for node in lab.plan.nodes]
    keys = {f"/etc/{place}/authkey": os.urandom(128).hex() for place in ("corosync", "pacemaker")}
    secret = shared_secret.derive(keys["/etc/corosync/authkey"].encode())

    def configure(name: str) -> None:
        lab.write_file(name, "/etc/corosync/corosync.conf", files["corosync.conf"])
        lab.write_file(name, f"/etc/systemd/system/{UNIT}", DISK_UNIT.format(device="/dev/ubdb"))
        for path, key in keys.items():
            lab.write_file(name, path, key, mode=0o400)
        lab.run(name, "sh", "-c", PREPARE, "kvmha-lab", *SERVICES, timeout=TIMEOUT_S)
        if description.uses_drbd:
            lab.write_file(name, shared_secret.PATH, shared_secret.add(files[COMMON], secret), mode=0o600)

    progress("cluster", f"configuring {', '.join(names)}")
    _call_on_each(lab, names, configure)
    _make_replicas(lab, description, progress)
    empty = lab.run(names[0], *first_cib.EMPTY_ARGV, timeout=TIMEOUT_S).out
    lab.write_file(names[0], CIB_FILE, first_cib.fill(empty), mode=0o600)
    lab.run(names[0], "chown", "hacluster:haclient", CIB_FILE, timeout=TIMEOUT_S)
    progress("cluster", "starting corosync and pacemaker")
    _run_on_each(lab, names, "systemctl", "start", "--no-block", *SERVICES)
    _wait_online(lab, names)
    progress("cluster", "loading the configuration")
    lab.write_file(names[0], "/root/kvmha-cluster/cib.xml", files["cib.xml"], mode=0o600)
    load = ("cibadmin", "--replace", "--scope", "configuration", "--xml-file", "/root/kvmha-cluster/cib.xml")
    lab.run(names[0], *load, timeout=TIMEOUT_S)


def _make_replicas(lab: Lab, description: ClusterDescription, progress: Progress) -> None:
    """Make the replicas of every DRBD resource and declare them alike, since all of them are empty."""
    # With room for one peer, DRBD 9.2.16 can forget what it wrote alone (docs/drbd.md).
    options = ("--max-peers=2",) if lab.plan.drbd_modules else ()
    for resource in description.drbd:
        progress("cluster", f"making the replicas of {resource.name}")
        names = resource.nodes or tuple(node.name for node in lab.plan.nodes)
        _run_on_each(lab, names, "sh", "-c", CREATE_REPLICA, "kvmha-lab", resource.name, *options)
        _run_on_each(lab, resource.diskless, "drbdadm", "up", resource.name)
        lab.run(names[0], "sh", "-c", WAIT_CONNECTED, "kvmha-lab", resource.name, timeout=TIMEOUT_S)
        # drbdsetup(8), "new-current-uuid": no resynchronization of disks that are known to be the same.
        clear = ("drbdadm", "new-current-uuid", "--clear-bitmap", f"{resource.name}/0")
        lab.run(names[0], *clear, timeout=TIMEOUT_S)
        _run_on_each(lab, (*names, *resource.diskless), "drbdadm", "down", resource.name)


def _run_on_each(lab: Lab, names: Sequence[str], *argv: str) -> None:
    _call_on_each(lab, names, lambda name: lab.run(name, *argv, timeout=TIMEOUT_S))


def _call_on_each(lab: Lab, names: Sequence[str], function: Callable[[str], object]) -> None:
    """Do the same in several nodes at one time: each has a processor of its own. Raises what one of them raised."""
    calls = [functools.partial(function, name) for name in names]
    for result in lab.host.call_in_parallel(calls, what=f"the work in {', '.join(names)}", timeout=2 * TIMEOUT_S):
        if isinstance(result, BaseException):
            raise result


def _wait_online(lab: Lab, names: list[str]) -> None:
    """Wait until Pacemaker has all nodes and a coordinator, without which it takes no configuration.

    Pacemaker looks for a coordinator for 20 s (dc-deadtime) before it elects one, and needs no processor for that.
    """
    deadline = lab.host.now() + TIMEOUT_S
    is_probed = False
    while True:
        begun = lab.host.now()
        done = lab.run(names[0], "crm_mon", "--one-shot", "--output-as=xml", timeout=30.0, ok=None)
        if done.rc == 0 and not is_probed:
            _call_on_each(lab, names, lambda name: lab.run(name, *PROBE_QEMU, timeout=TIMEOUT_S, ok=None))
            is_probed = True
        if done.out.count('online="true"') == len(names) and '<current_dc present="true"' in done.out:
            return
        if lab.host.now() > deadline:
            raise LabError(f"the nodes are up, but did not form a cluster within {TIMEOUT_S:.0f} s: {done.err.strip()}")
        # The question costs the node's one processor a second, which is mostly left to those who join.
        lab.host.sleep(min(max(1.0, lab.host.now() - begun), 3.0))
