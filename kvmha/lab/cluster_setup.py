"""Set up the cluster of a lab as a user does: by cluster.yaml, the same templates, and pcs."""

from __future__ import annotations

import contextlib
import functools
import io
import tarfile
from typing import TYPE_CHECKING

from kvmha.cluster.description import cluster_yaml, render
from kvmha.cluster.description.resource_ids import fence_device_id
from kvmha.host import CommandTimeout, Host
from kvmha.lab import bmc, command_output, nfs, redfish, root_ssh, uml, uml_cluster_setup, vagrant
from kvmha.lab.guest import CONFIG_FOLDER, MEMORY_MIB
from kvmha.lab.image import Progress
from kvmha.lab.plan import (
    COMMUNITY,
    CONTAINER,
    DISK,
    HACLUSTER_PASSWORD,
    QUORUM_NUMBER,
    REDFISH_FIRST,
    SIZES,
    STRIPS,
    STRIPS_ALONE,
    UML,
    VAGRANT,
    LabError,
    LabPlan,
    NodePlan,
)
from kvmha.tools.pacemaker import crm_mon

if TYPE_CHECKING:
    from kvmha.lab.lab import Lab

FLOATING_IP = "vip"
NODE_FOLDER = "/root/kvmha-cluster"
"""Where the first node has cluster.yaml and what was rendered from it."""

# What a user does on every node before the cluster is made.
PREPARE = """\
set -e
mkdir -p "$1"
tar --extract --directory="$1"
cd "$1"
[ ! -d "certificates/$2" ] || tar -C "certificates/$2" -c etc | tar -C / -x --no-same-owner --no-overwrite-dir
sh ./node.sh
sh ./libvirt/setup.sh
"""

# As kvmha cluster setup does on a pair. Without sync a node with a kernel of its own loses the link with its power.
ENABLE_SURVIVOR = "systemctl --quiet enable --now kvmha-survivor.timer && sync --file-system /etc"

CERTIFICATES_SCRIPT = "libvirt/certificates.sh"

PREPARE_TIMEOUT_S = 180.0
PCS_TIMEOUT_S = 400.0
"""Seconds without a step."""

START_TIMEOUT_S = 180.0
OWN_KERNEL_START_TIMEOUT_S = 600.0

# The patience with nodes on User Mode Linux, and with those whose processors are emulated. The former start processes
# about ten times slower: where the machine had other work too, a guest's start of 40 s took more than its 90.
OWN_KERNEL_FACTOR = 3
EMULATED_FACTOR = 5

CAPACITY_MIB = {CONTAINER: 4096, UML: 1024, VAGRANT: 768}
"""A node's memory for guests. Containers share that of the machine, and their guests touch little of theirs."""

SLOW_FENCING = {
    "power_timeout": 60,
    **{f"pcmk_{action}_timeout": 180 for action in ("monitor", "status", "off", "reboot")},
}
"""Seconds for ipmitool and for a fence agent on an emulated processor, where Python alone takes ten to start."""


def describe_cluster(plan: LabPlan, *, has_bmc: bool = True, is_emulated: bool = False) -> str:
    """Return the cluster.yaml of a lab: its nodes and their BMCs, its guests, and an address that follows the first.

    Machines that Vagrant makes without a lab have no BMCs (``has_bmc``); without KVM the processors of such machines
    are emulated (``is_emulated``), and fence agents take their time.
    """
    out = [f"cluster: {plan.name}", "nodes:"]
    fencing = {**bmc.FENCING_OPTIONS, **(SLOW_FENCING if is_emulated else {})}
    options = ", ".join(f"{name}: {value}" for name, value in fencing.items())
    for node in plan.nodes:
        out += [
            f"  - name: {node.name}",
            f"    addresses: [{', '.join(node.addresses)}]",
            *([f"    migration_address: {node.management}"] if plan.kernel == VAGRANT else []),
            f"    memory: {CAPACITY_MIB[plan.kernel]}",
        ]
        if plan.rack:
            out += _describe_rack(plan, node)
        elif has_bmc:
            out += ["    fencing:", "      agent: fence_ipmilan", f"      options: {{ip: {node.bmc}, {options}}}"]
    if plan.quorum_device:
        out.append(f"quorum: {{device: {{host: {quorum_address()}, tls: 'off'}}}}")
    patience = EMULATED_FACTOR if is_emulated else OWN_KERNEL_FACTOR if plan.kernel == UML else 1
    if plan.has_kernels:
        out += _describe_replication(plan, patience)
    elif plan.token_ms:
        out.append(f"timing: {{token: {plan.token_ms}}}")
    out.append("guests:")
    for guest in plan.guests:
        out += [
            f"  - name: {guest.name}",
            f"    config: {CONFIG_FOLDER}/{guest.name}.xml",
            f"    prefers: {guest.prefers}",
            f"    memory: {uml.guest_memory_mib(guest) if plan.has_kernels else MEMORY_MIB}",
        ]
        if plan.has_kernels and not guest.image:
            out.append(f"    nodes: [{_replicated_nodes(plan)}]")
            out.append(f"    disks: [{guest.name}]")
    out += [
        "floating_ips:",
        f"  - name: {FLOATING_IP}",
        f"    ip: {plan.floating_ip}",
        "    cidr_netmask: 24",
        "    nic: br0",
        f"    follows: {plan.guests[0].name}",
    ]
    return "\n".join(out) + "\n"


def _describe_rack(plan: LabPlan, node: NodePlan) -> list[str]:
    """Return what cluster.yaml says of a node's controller and outlets."""
    has_controller = plan.rack == REDFISH_FIRST
    options = ", ".join(f"{name}: {value}" for name, value in redfish.FENCING_OPTIONS.items())
    out = ["    fencing:"]
    if has_controller:
        out += ["      - agent: fence_redfish", f"        options: {{ip: {node.bmc}, {options}}}"]
    for strip, address in STRIPS.items():
        out += [
            f"      - name: {strip_device_id(strip, node.name)}",
            "        agent: fence_apc_snmp",
            f"        level: {2 if has_controller else 1}",
            f"        options: {{ip: {address}, plug: {node.number}, community: {COMMUNITY}}}",
        ]
    return out


def strip_device_id(strip: str, node: str) -> str:
    """Return the fence device that is a node's outlet of a strip."""
    return f"strip-{strip}-{node}"


def _describe_replication(plan: LabPlan, time_factor: int) -> list[str]:
    """Return what cluster.yaml says of the guest's disk, which two nodes hold, and of nodes that are slow."""
    return [
        *_describe_sbd(plan),
        # Debian's User Mode Linux has no tables of the family inet.
        *(["hosts: {firewall: false}"] if plan.kernel == UML else []),
        f"timing: {{token: 5000, patience: {time_factor}}}",
        # So slow a network makes the timeouts of a move long; nothing is held back by it.
        "migration: {bandwidth: 1}" if plan.kernel == UML else "migration: {transport: tcp, bandwidth: 1}",
        # A node answers a ping late where the machine has other work, and is not lost yet.
        f"replication: {{version: '{9 if plan.drbd_modules else 8.4}', link: 1, ping_timeout: 30}}",
        "drbd:",
        f"  - name: {plan.guests[0].name}",
        "    minor: 0",
        f"    disk: {uml_cluster_setup.DISK}",
        "    port: 7788",
        f"    nodes: [{_replicated_nodes(plan)}]",
        *(f"    diskless: [{node.name}]" for node in plan.nodes[2:] if plan.drbd_modules),
    ]


def quorum_address() -> str:
    """Return the address of the machine with the quorum device, on the management network."""
    return f"10.77.9.{20 + QUORUM_NUMBER}"


def _describe_sbd(plan: LabPlan) -> list[str]:
    """Return what cluster.yaml says of sbd, which is tried when a BMC has not fenced."""
    if not plan.sbd:
        return []
    devices = f"devices: [{vagrant.SBD_DISK}], " if plan.sbd == DISK else ""
    return [f"sbd: {{{devices}module: i6300esb, watchdog_timeout: {vagrant.WATCHDOG_S}}}"]


def _replicated_nodes(plan: LabPlan) -> str:
    """Name the two nodes that have a replica."""
    return ", ".join(node.name for node in plan.nodes[:2])


def form_cluster(host: Host, lab: Lab, progress: Progress) -> None:
    """Make the cluster and wait until all nodes are online and all resources run. Raises LabError."""
    nodes = lab.plan.nodes
    _configure_cluster(host, lab, progress)
    _wait_started(host, lab, nodes[0].name, progress)
    if len(nodes) == min(SIZES):
        for node in nodes:
            lab.run(node.name, "sh", "-c", ENABLE_SURVIVOR, timeout=PREPARE_TIMEOUT_S)


def _configure_cluster(host: Host, lab: Lab, progress: Progress) -> None:
    plan = lab.plan
    first = plan.nodes[0].name
    text = describe_cluster(plan)
    if plan.kernel == VAGRANT:
        progress("cluster", "kvmha cluster apply")
        vagrant.run_vagrant(
            host, plan, "provision", first, "--provision-with", "cluster", phase="cluster", progress=progress
        )
        return
    wanted = cluster_yaml.parse(text, "the lab's cluster.yaml")
    files = render.render(wanted)
    progress("cluster", "putting the files of the nodes in place")
    prepare_nodes(lab, {"cluster.yaml": text, **files})
    if plan.kernel == UML:
        nfs.make_images(lab)
        uml_cluster_setup.form_cluster(lab, wanted, files, progress)
        return
    root_ssh.allow_root_ssh(lab, progress)
    # pcs.sh says its steps on standard output, and what pcs says goes to standard error.
    script = 'cd "$1" && exec sh ./pcs.sh 2> pcs.log'
    argv = lab.enter_argv(first, "sh", "-c", script, "kvmha-lab", NODE_FOLDER)
    env = {"HOME": "/root", "HACLUSTER_PASSWORD": HACLUSTER_PASSWORD}
    steps: list[str] = []

    def report(line: str) -> None:
        steps.append(line)
        if line:
            progress("cluster", line)

    def has_moved() -> bool:
        """Tell whether there was a step since this was asked last: on a busy machine each takes its time."""
        moved = bool(steps)
        steps.clear()
        return moved

    code = command_output.run_by_line(host, *argv, on_line=report, timeout_s=PCS_TIMEOUT_S, env=env, is_alive=has_moved)
    if code != 0:
        error = lab.run(first, "tail", "-n", "3", f"{NODE_FOLDER}/pcs.log", timeout=20.0, ok=None).out
        raise LabError(f"the nodes are up, but pcs failed: {' '.join(error.split())} ({_next_steps(plan)})")


def prepare_nodes(lab: Lab, files: dict[str, str]) -> None:
    """Give every node all that was rendered, and have it put its own files in place and set libvirt up."""
    archive = _pack_files(files, _make_certificates(lab, files), lab.host.wall_clock())

    def do(name: str) -> None:
        lab.run(name, "sh", "-c", PREPARE, "kvmha-lab", NODE_FOLDER, name, timeout=PREPARE_TIMEOUT_S, given=archive)

    names = [node.name for node in lab.plan.nodes]
    calls = [functools.partial(do, name) for name in names]
    for name, result in zip(names, lab.host.call_in_parallel(calls, what="node.sh", timeout=PREPARE_TIMEOUT_S)):
        if isinstance(result, BaseException):
            raise LabError(f"{name}: cannot set up its files: {result} ({_next_steps(lab.plan)})")


def _make_certificates(lab: Lab, files: dict[str, str]) -> list[str]:
    """Return the folders with the nodes' certificates, if the cluster needs any; they are made on this machine."""
    if CERTIFICATES_SCRIPT not in files:
        return []
    folder = f"{lab.plan.folder}/certificates"
    lab.host.run("sh", "-s", folder, given=files[CERTIFICATES_SCRIPT], timeout=PREPARE_TIMEOUT_S)
    return [f"{folder}/{node.name}" for node in lab.plan.nodes]


def _pack_files(files: dict[str, str], certificates: list[str], now: float) -> str:
    """Return files as the text of a tar archive; older than now, tar would wonder about them."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w", format=tarfile.GNU_FORMAT) as archive:
        for name, text in sorted(files.items()):
            content = text.encode()
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode, entry.mtime = len(content), render.file_mode(name), int(now)
            archive.addfile(entry, io.BytesIO(content))
        for folder in certificates:
            archive.add(folder, arcname=f"certificates/{folder.rpartition('/')[2]}")
    return packed.getvalue().decode()


def _wait_started(host: Host, lab: Lab, first: str, progress: Progress) -> None:
    timeout = OWN_KERNEL_START_TIMEOUT_S if lab.plan.has_kernels else START_TIMEOUT_S
    deadline = host.now() + timeout
    lacking = "an answer of the cluster"
    while host.now() < deadline:
        begun = host.now()
        status = None
        with contextlib.suppress(CommandTimeout):
            status = crm_mon.parse(lab.run(first, *crm_mon.ARGV, timeout=30.0, ok=None).out)
        now = lacking if status is None else _find_missing(lab.plan, status)
        if not now:
            return
        if now != lacking:
            progress("cluster", f"waiting for {now}")
        lacking = now
        # On a node with a slow kernel the question costs its one processor a second, which the guest needs to boot.
        host.sleep(lab.plan.pause_after(host.now() - begun))
    raise LabError(
        f"the cluster is not ready after {timeout:.0f} s: still missing: {lacking} ({_next_steps(lab.plan)})"
    )


def _find_missing(plan: LabPlan, status: crm_mon.ClusterStatus) -> str:
    """Name the nodes and resources that are not there yet."""
    online = {node.name for node in status.nodes if node.is_online and not node.is_unclean}
    wanted = [fence_device_id(node.name) for node in plan.nodes if plan.rack != STRIPS_ALONE]
    wanted += [strip_device_id(strip, node.name) for node in plan.nodes for strip in STRIPS if plan.rack]
    wanted += [guest.name for guest in plan.guests] + [FLOATING_IP]
    running = {
        resource.name
        for resource in status.resources
        if resource.nodes and not resource.is_failed and not resource.pending
    }
    lacking = [node.name for node in plan.nodes if node.name not in online]
    return ", ".join(lacking + [name for name in wanted if name not in running])


def _next_steps(plan: LabPlan) -> str:
    shell_command = f"kvmha lab shell --name {plan.name} {plan.nodes[0].name}"
    return f"to look around: {shell_command}; to remove it: kvmha lab down --name {plan.name}"
