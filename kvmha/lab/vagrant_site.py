"""What Vagrant's machines are given when they are provisioned: one archive, the same for all of them.

In it ``all`` goes into the root of every machine and ``nodes/NAME`` into that of one; beside them lie kvmha's package,
cluster.yaml, and the names of the nodes. vagrant/provision says what is done with it.
"""

from __future__ import annotations

import os
import shutil
import tarfile

from kvmha.host import Host
from kvmha.lab import guest, image, image_packages, kvmha_package, network, overlay, vagrant
from kvmha.lab.cluster_setup import describe_cluster, quorum_address
from kvmha.lab.image import Progress
from kvmha.lab.plan import DISK, QUORUM_DEVICE, VAGRANT, LabPlan, NodePlan, make_plan
from kvmha.lab.uml_cluster_setup import DISK_UNIT, UNIT

# systemd-networkd would take the addresses away while a link is cut, which no switch does.
WITHOUT_CARRIER = "[Network]\nLinkLocalAddressing=no\nConfigureWithoutCarrier=yes\nIgnoreCarrierLoss=yes\n"

BRIDGE = """\
[NetDev]
Name=br0
Kind=bridge
MACAddress={mac}
[Bridge]
STP=no
ForwardDelaySec=0
MulticastSnooping=no
"""

FILES = "files"
LIBRARY = "/usr/lib/python3/dist-packages/kvmha"
BYTE_CODE = "__pycache__"

SLOW_TIMERS = {
    "watch": "OnCalendar=\nOnCalendar=*:0/2",
    "power": "OnCalendar=\nOnCalendar=*:1/8",
    "site-watch": "OnCalendar=\nOnCalendar=*:3/8",
    "snapshot": "OnCalendar=\nOnCalendar=*:5/8",
    "survivor": "OnUnitActiveSec=\nOnBootSec=2min\nOnUnitActiveSec=8min",
}
"""An emulated processor needs half a minute for a run of these timers. At their own pace they would leave no time."""

SSH_CONFIG = "StrictHostKeyChecking yes\nConnectTimeout 20\n"


def make_site(host: Host, folder: str, *, nodes: int, suite: str, quorum_device: bool, progress: Progress) -> None:
    """Write the site for machines that are made by hand, without a lab and so without BMCs. Raises LabError."""
    plan = make_plan(
        "site",
        nodes=nodes,
        suite=suite,
        kernel=VAGRANT,
        sbd=DISK,
        quorum_device=quorum_device,
        state=os.path.abspath(folder),
    )
    deb = kvmha_package.find_package(None)
    built = image.ensure_image(host, suite, progress)
    kit = guest.ensure_guest_files(host, built, progress)
    own = overlay.make_overlay(host, plan, built, kit, None)
    write_site(host, plan, folder, own, kvm=kit.kvm, has_bmc=False)
    # A public box has neither the packages of ours, nor how they are set up.
    host.write(f"{folder}/{FILES}/packages.txt", " ".join(image_packages.box_packages(suite)) + "\n")
    for path, text in image_packages.FILES.items():
        if text:
            host.write(f"{folder}/{FILES}/all{path}", text)
    add_package(host, built, folder, deb)
    pack_site(folder)
    shutil.rmtree(plan.folder)


def write_site(host: Host, plan: LabPlan, folder: str, own: str, *, kvm: bool, has_bmc: bool = True) -> None:
    """Put the files of a site into a folder; ``own`` is the folder with what all machines have beside their box."""
    files = f"{folder}/{FILES}"
    shutil.rmtree(files, ignore_errors=True)
    shutil.copytree(own, f"{files}/all", symlinks=True)
    host.write(f"{files}/all/etc/systemd/system/{UNIT}", DISK_UNIT.format(device=vagrant.DATA_DISK))
    _make_ssh_keys(host, f"{files}/all")
    for name, pace in ({} if kvm else SLOW_TIMERS).items():
        host.write(f"{files}/all/etc/systemd/system/kvmha-{name}.timer.d/emulated.conf", f"[Timer]\n{pace}\n")
    for node in plan.nodes:
        for name, text in render_networkd(node).items():
            host.write(f"{files}/nodes/{node.name}/etc/systemd/network/{name}", text)
    if plan.quorum_device:
        text = f"[Match]\nName=eth3\n{WITHOUT_CARRIER}Address={quorum_address()}/24\n"
        host.write(f"{files}/nodes/{QUORUM_DEVICE}/etc/systemd/network/10-mgmt.network", text)
        # Nobody makes certificates for machines that live for an hour.
        host.write(f"{files}/nodes/{QUORUM_DEVICE}/etc/default/corosync-qnetd", 'COROSYNC_QNETD_OPTIONS="-s off"\n')
    host.write(f"{files}/cluster.yaml", describe_cluster(plan, has_bmc=has_bmc, is_emulated=not kvm), mode=0o600)
    host.write(f"{files}/domain.txt", f".{plan.domain}\n" if plan.domain else "")
    host.write(f"{files}/nodes.txt", " ".join(node.name for node in plan.nodes) + "\n")


def add_package(host: Host, built: image.Image, folder: str, deb: str) -> None:
    """Add kvmha's package, and its byte code made ahead: where the processor is emulated that would take minutes.

    py3compile(1) leaves byte code alone that fits its source, and the package always unpacks with the same times.
    """
    for package in kvmha_package.with_agents(deb):
        name = "kvmha.deb" if package == deb else "kvmha-agents.deb"
        shutil.copyfile(package, f"{folder}/{FILES}/{name}")
    overlay.install_package(host, built, f"{folder}/compiled", deb)
    upper = f"{folder}/compiled/upper"
    for path, names, _ in os.walk(f"{upper}{LIBRARY}"):
        if BYTE_CODE in names:
            shutil.copytree(f"{path}/{BYTE_CODE}", f"{folder}/{FILES}/all{path[len(upper) :]}/{BYTE_CODE}")
    shutil.rmtree(f"{folder}/compiled")


def pack_site(folder: str) -> None:
    """Turn the files of a site into site.tar."""
    with tarfile.open(f"{folder}/site.tar.new", "w", format=tarfile.GNU_FORMAT) as archive:
        archive.add(f"{folder}/{FILES}", arcname=".", filter=_set_root_owner)
    os.replace(f"{folder}/site.tar.new", f"{folder}/site.tar")
    shutil.rmtree(f"{folder}/{FILES}")


def render_networkd(node: NodePlan) -> dict[str, str]:
    """Return the files of systemd.network(5) for a machine: br0 on link 0, link 1, and the management network."""
    files = {"10-br0.netdev": BRIDGE.format(mac=network.mac_of_bridge(node))}
    files["10-br0.network"] = f"[Match]\nName=br0\n{WITHOUT_CARRIER}Address={node.addresses[0]}/24\n"
    files["10-link0.network"] = "[Match]\nName=eth1\n[Network]\nBridge=br0\nLinkLocalAddressing=no\n"
    files["10-link1.network"] = f"[Match]\nName=eth2\n{WITHOUT_CARRIER}Address={node.addresses[1]}/24\n"
    files["10-mgmt.network"] = f"[Match]\nName=eth3\n{WITHOUT_CARRIER}Address={node.management}/24\n"
    return files


def _make_ssh_keys(host: Host, root: str) -> None:
    """Make the key by which root of one machine reaches root of the others, and the one by which all are known."""
    folder = f"{root}/root/.ssh"
    own = f"{folder}/id_ed25519"
    host_key = f"{root}/etc/ssh/ssh_host_ed25519_key"
    for path in (own, host_key):
        os.makedirs(os.path.dirname(path), exist_ok=True)
        host.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "kvmha-lab", "-f", path, timeout=20.0)
    shutil.copyfile(f"{own}.pub", f"{folder}/authorized_keys")
    host.write(f"{folder}/known_hosts", f"* {host.read(f'{host_key}.pub')}")
    host.write(f"{folder}/config", SSH_CONFIG)


def _set_root_owner(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = "root"
    return entry
