"""What a lab needs of the host, and what to do if it is missing."""

from __future__ import annotations

import os
import tempfile

from kvmha.host import CommandError, Host
from kvmha.lab import image, redfish, uml, vagrant, vagrant_box
from kvmha.lab.plan import CONTAINER, SIZES, UML, VAGRANT, LabPlan, cache_folder
from kvmha.policy.values.units import GIB, KIB, MIB
from kvmha.tools.linux.meminfo import parse_meminfo
from kvmha.tools.pacemaker import CIB_FILE

NODE_MEMORY = GIB
LAB_SPACE = GIB


COMMANDS = {
    "mmdebstrap": "mmdebstrap",
    "systemd-nspawn": "systemd-container",
    "ip": "iproute2",
    "ipmi_sim": "openipmi",
    "nsenter": "util-linux",
    "unshare": "util-linux",
    "setpriv": "util-linux",
    "chroot": "coreutils",
    "mkfs.ext4": "e2fsprogs",
    "debugfs": "e2fsprogs",
}
"""What a lab starts on the machine itself, and the Debian package that has it."""

VAGRANT_COMMANDS = {
    "vagrant": "vagrant",
    "libvirtd": "libvirt-daemon-system",
    "virsh": "libvirt-clients",
    "qemu-system-x86_64": "qemu-system-x86",
    "qemu-img": "qemu-utils",
    "dnsmasq": "dnsmasq-base",
    "iptables": "iptables",
    "ssh-keygen": "openssh-client",
}
"""What virtual machines need beside that."""

RACK_COMMANDS = {"snmpd": "snmpd", "openssl": "openssl", "ss": "iproute2"}


def cluster_node_error(host: Host) -> str | None:
    """Return why no lab is made on this machine if it is a node of a cluster in use; Debian's own has no resource."""
    if host.exists(CIB_FILE) and "<primitive" in host.read(CIB_FILE):
        return "this machine is a node of a cluster, and a lab has well-known passwords (use another machine)"
    return None


def missing_commands_error(host: Host) -> str | None:
    """Tell that labs cannot be made by this user or with what is installed here, or return None."""
    if os.geteuid() != 0:
        return "a lab needs root (run this with sudo)"
    if not is_mount_point(host.read("/proc/self/mountinfo")):
        return "/ is not a mount point here, which a lab needs (before a chroot, mount --bind its folder on itself)"
    return _not_installed_error(host, COMMANDS)


def _not_installed_error(host: Host, commands: dict[str, str]) -> str | None:
    missing = [name for name in commands if host.which(name) is None]
    if not missing:
        return None
    packages = sorted({commands[name] for name in missing})
    return f"not installed: {', '.join(missing)} (apt install {' '.join(packages)})"


def rack_error(host: Host) -> str | None:
    """Tell that a rack cannot be made with what is installed here, or return None."""
    if redfish.find_emulator(host) is None:
        folder = redfish.environment_folder()
        return f"not installed: sushy-emulator (python3 -m venv {folder} && {folder}/bin/pip install sushy-tools)"
    return _not_installed_error(host, RACK_COMMANDS)


def vagrant_error(host: Host) -> str | None:
    """Tell that virtual machines cannot be made with what is installed here, or return None."""
    if reason := _not_installed_error(host, VAGRANT_COMMANDS):
        return reason
    # Vagrant writes a folder into the home of whoever asks it anything. A lab's has a home of its own, and so it knows
    # no plugin but those of the system.
    with tempfile.TemporaryDirectory(prefix="kvmha-") as home:
        env = {"HOME": home, "VAGRANT_HOME": f"{home}/vagrant", "VAGRANT_NO_COLOR": "1"}
        try:
            plugins = host.run("vagrant", "plugin", "list", timeout=60.0, env=env).out
        except CommandError as error:
            return f"vagrant: does not work: {error}"
    if "vagrant-libvirt" not in plugins:
        return "vagrant: plugin vagrant-libvirt missing (apt install vagrant-libvirt)"
    return None


def is_mount_point(mountinfo: str, path: str = "/") -> bool:
    """Tell whether a path is a mount point, by the text of /proc/self/mountinfo (proc(5): the fifth field)."""
    return any(line.split()[4:5] == [path] for line in mountinfo.splitlines())


def capacity_error(host: Host, plan: LabPlan) -> str | None:
    """Tell that the machine is too small for a lab at the moment, or return None."""
    count = len(plan.machines) + plan.quorum_device
    disks = vagrant.DISK_SPACE * (count + 1) if plan.kernel == VAGRANT else 0
    space = image.disk_space_error(plan.folder, LAB_SPACE + disks)
    if space:
        return f"{space}; free some space, or set another folder in KVMHA_LAB_STATE"
    # Each build looks for room itself, but the second one would do so after minutes.
    lacking = [] if host.exists(image.locate_image(plan.suite).folder) else [image.IMAGE_SPACE]
    if plan.kernel == VAGRANT and not host.exists(vagrant_box.locate_box(plan.suite).folder):
        lacking.append(vagrant_box.BOX_SPACE)
    space = image.disk_space_error(cache_folder(), sum(lacking)) if lacking else None
    if space:
        return f"{space}; free some space, or set another folder in KVMHA_LAB_CACHE"
    node_memory = {CONTAINER: NODE_MEMORY, UML: uml.MEMORY_MIB * MIB, VAGRANT: vagrant.MEMORY_MIB * MIB}[plan.kernel]
    return memory_error(host.read("/proc/meminfo"), count, node_memory)


def memory_error(meminfo: str, count: int, node_memory: int = NODE_MEMORY) -> str | None:
    """Tell that there is too little memory for that many nodes, from the text of /proc/meminfo, or return None."""
    available_kib = parse_meminfo(meminfo).get("MemAvailable")
    needed = count * node_memory
    if available_kib is None or available_kib * KIB >= needed:
        return None
    has = f"{available_kib * KIB / GIB:.1f}"
    remedy = "free some, or use fewer nodes" if count > min(SIZES) else "free some"
    return f"only {has} GiB of memory available ({count} nodes need {needed / GIB:.2g}; {remedy})"
