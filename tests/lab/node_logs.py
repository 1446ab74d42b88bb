"""Collect what a lab's nodes have written down, the dead ones' too, into one folder for reading afterwards."""

from __future__ import annotations

import os
import shutil

from kvmha.host import CommandError, Host
from kvmha.lab.image import isolated_argv
from kvmha.lab.lab import Lab
from kvmha.lab.node_base import read_node_base
from kvmha.lab.plan import CONTAINER, VAGRANT, LabError, NodePlan
from kvmha.tools.pacemaker import crm_mon

# A node's journal lies in its own folder, whether it has power or not. It is read by the journalctl of the image, since
# that of the machine may be older than the journal.
READ_JOURNAL = """\
mount --bind "$1" "$2/mnt" && exec chroot "$2" journalctl --directory=/mnt --output=short-precise --no-pager > "$3"
"""

FILES = (
    "var/log/pacemaker/pacemaker.log",
    "var/log/corosync/corosync.log",
    "var/log/cluster/corosync.log",
    "var/log/pcsd/pcsd.log",
    "etc/corosync/corosync.conf",
    "var/lib/pacemaker/cib/cib.xml",
    "root/kvmha-cluster/cluster.yaml",
    "root/kvmha-cluster/pcs.log",
)
FOLDERS = ("var/log/libvirt/qemu",)
NODE_FILES = (
    "console.log",
    "console-earlier.log",
    "journal.txt",
    "bmc/chassis.log",
    "bmc/chassis.err",
    "bmc/ipmi_sim.log",
    "bmc/redfish.log",
)
"""Of the node's folder on the machine: what its system said on its console, and its BMC."""
LAB_FILES = ("vagrant.log", "libvirt.log", "outlets.log")
"""Of the lab's folder: who made virtual machines, who runs them, and what the power strips have switched."""


def collect_logs(lab: Lab, folder: str) -> None:
    """Copy journals, logs and the cluster's view of all nodes into ``folder``, which is made, and emptied before."""
    host = lab.host
    shutil.rmtree(folder, ignore_errors=True)
    os.makedirs(folder)
    for name in LAB_FILES:
        if os.path.isfile(f"{lab.plan.folder}/{name}"):
            shutil.copyfile(f"{lab.plan.folder}/{name}", f"{folder}/{name}")
    for node in lab.plan.machines:
        place = f"{folder}/{node.name}"
        os.makedirs(place)
        upper = _copy_node_files(host, lab, node)
        if lab.plan.kernel != VAGRANT:
            _save_journal(host, lab, upper, f"{place}/journal.txt")
        for path in [f"{upper}/{name}" for name in FILES] + [f"{node.folder}/{name}" for name in NODE_FILES]:
            if os.path.isfile(path):
                shutil.copyfile(path, f"{place}/{os.path.basename(path)}")
        for name in FOLDERS:
            if os.path.isdir(f"{upper}/{name}"):
                shutil.copytree(f"{upper}/{name}", f"{place}/{os.path.basename(name)}", dirs_exist_ok=True)
        _save_output(host, lab, node, f"{place}/crm_mon.xml", crm_mon.ARGV)
        _save_output(host, lab, node, f"{place}/processes.txt", ("ps", "axfww"))


def _copy_node_files(host: Host, lab: Lab, node: NodePlan) -> str:
    """Return the folder that holds what a node has written, as seen from its root."""
    if lab.plan.kernel == CONTAINER:
        return f"{node.folder}/upper"
    folder = f"{node.folder}/written"
    shutil.rmtree(folder, ignore_errors=True)
    if lab.plan.kernel == VAGRANT:
        _fetch_files(lab, node, folder)
        return folder
    if lab.leader(node.name) is not None:
        # What it has not written yet is in its own memory.
        _run_or_explain(lab, node, ("sync",))
    _copy_out(host, node, ("/var/log", "/etc/corosync", "/var/lib/pacemaker/cib", "/root"), folder)
    return folder


def _copy_out(host: Host, node: NodePlan, paths: tuple[str, ...], folder: str) -> None:
    """Copy folders that a node has written, and that have reached its disk, whether it has power or not.

    ``paths`` begin at the root of the node, and go below ``folder``; what is not there is left out.
    """
    for path in paths:
        target = os.path.dirname(f"{folder}{path}")
        os.makedirs(target, exist_ok=True)
        # debugfs(8) reads a file system that is mounted elsewhere; what was not written yet it does not see.
        argv = ("debugfs", "-R", f'rdump "/upper{path}" "{target}"', f"{node.folder}/disk.img")
        host.run(*argv, timeout=60.0, ok=None)


def _fetch_files(lab: Lab, node: NodePlan, folder: str) -> None:
    """Ask a virtual machine for its files: of one without power there is only what it said on its serial line."""
    for path in FILES:
        content = _run_or_explain(lab, node, ("cat", f"/{path}"))
        lab.host.write(f"{folder}/{path}", content)
    lab.host.write(
        f"{node.folder}/journal.txt", _run_or_explain(lab, node, ("journalctl", "--output=short-precise", "--no-pager"))
    )


def _save_journal(host: Host, lab: Lab, upper: str, path: str) -> None:
    journal = f"{upper}/var/log/journal"
    if not os.path.isdir(journal):
        return
    root = read_node_base(host, lab.plan).layers[-1]
    argv = isolated_argv("sh", "-c", READ_JOURNAL, "kvmha-lab", journal, root, path)
    done = host.run(*argv, timeout=60.0, ok=None)
    if done.rc != 0:
        host.write(path, f"the journal could not be read: {done.err}")


def _save_output(host: Host, lab: Lab, node: NodePlan, path: str, argv: tuple[str, ...]) -> None:
    host.write(path, _run_or_explain(lab, node, argv))


def _run_or_explain(lab: Lab, node: NodePlan, argv: tuple[str, ...]) -> str:
    try:
        done = lab.run(node.name, *argv, timeout=20.0, ok=None)
    except (CommandError, LabError) as error:
        # It is just because something is broken that somebody reads this.
        return f"{error}\n"
    return done.out + done.err
