"""The overlay between the image and the nodes of one lab: kvmha, the guests, and the host names.

It is made once per lab, so that the image stays the same for all of them and a new package costs seconds.
"""

from __future__ import annotations

import os
import shutil

from kvmha.host import CommandFailed, Host
from kvmha.lab import container, nfs, uml, vagrant
from kvmha.lab.guest import CONFIG_FOLDER, FOLDER, GuestFiles, domain_xml
from kvmha.lab.image import Image, isolated_argv
from kvmha.lab.kvmha_package import with_agents
from kvmha.lab.plan import LINKS, UML, VAGRANT, LabError, LabPlan

INSTALL_TIMEOUT_S = 180.0

# The package has no services to start; were there any, nothing runs in the layer that could start them.
INSTALL = """\
set -e
mount -t overlay overlay -o "lowerdir=$1,upperdir=$2/upper,workdir=$2/work" "$2/root"
mount -t proc proc "$2/root/proc"
root=$2/root
shift 2
mkdir "$root/tmp/packages"
cp "$@" "$root/tmp/packages"
chroot "$root" sh -c 'dpkg --force-unsafe-io --install /tmp/packages/*'
rm -r "$root/tmp/packages"
"""


def make_overlay(host: Host, plan: LabPlan, image: Image, kit: GuestFiles, package: str | None) -> str:
    """Fill the layer of a lab and return its folder. Raises LabError if the package cannot be installed."""
    folder = f"{plan.folder}/layer"
    for name in ("upper", "work", "root"):
        os.makedirs(f"{folder}/{name}", exist_ok=True)
    upper = f"{folder}/upper"
    os.chmod(upper, 0o755)
    if package:
        install_package(host, image, folder, package)
    host.write(f"{upper}/etc/hosts", render_hosts(plan))
    for guest in plan.guests:
        if plan.has_kernels:
            has_kvm = plan.kernel == VAGRANT and vagrant.machines_have_kvm(host, is_emulated=not kit.kvm)
            domain = uml.guest_xml(guest, suite=plan.suite, kvm=has_kvm)
        else:
            domain = domain_xml(guest, suite=plan.suite, kvm=kit.kvm)
        host.write(f"{upper}{CONFIG_FOLDER}/{guest.name}.xml", domain)
    os.makedirs(f"{upper}{FOLDER}", exist_ok=True)
    for name in ("vmlinuz", "initrd"):
        shutil.copyfile(f"{kit.folder}/{name}", f"{upper}{FOLDER}/{name}")
    if plan.kernel == UML:
        uml.install_settings(host, image, upper)
    if plan.has_kernels:
        uml.install_shell_service(host, upper, "eth2" if plan.kernel == UML else vagrant.MANAGEMENT)
        if plan.drbd_modules:
            uml.install_drbd_modules(image, plan.drbd_modules, upper)
        if plan.servers:
            nfs.install_units(host, plan, upper)
        return upper
    for path, text in container.FILES.items():
        host.write(f"{upper}{path}", text)
    for node in plan.nodes:
        host.write(f"{node.folder}/upper/etc/hostname", f"{plan.host_name(node)}\n")
        os.chmod(f"{node.folder}/upper", 0o755)
    return upper


def render_hosts(plan: LabPlan) -> str:
    """Return /etc/hosts: a node's plain name is its address on link 0, ``n1-link1`` that on link 1."""
    lines = ["127.0.0.1 localhost", "::1 localhost ip6-localhost ip6-loopback"]
    for node in plan.machines:
        lines.append(" ".join(dict.fromkeys((node.addresses[0], plan.host_name(node), node.name))))
        lines += [f"{node.addresses[link]} {node.name}-link{link}" for link in LINKS]
        lines.append(f"{node.bmc} {node.name}-bmc")
    lines += [f"{guest.address} {guest.name}" for guest in plan.guests]
    return "\n".join(lines) + "\n"


def install_package(host: Host, image: Image, folder: str, package: str) -> None:
    """Install a package over an image: what it writes goes to ``upper`` of a folder. Raises LabError."""
    for name in ("upper", "work", "root"):
        os.makedirs(f"{folder}/{name}", exist_ok=True)
    argv = isolated_argv("sh", "-c", INSTALL, "kvmha-lab", image.root, folder, *with_agents(package))
    try:
        host.run(*argv, timeout=INSTALL_TIMEOUT_S)
    except CommandFailed as error:
        lines = [line for line in error.done.err.splitlines() if line.strip()]
        error_text = next(
            (line for line in lines if "error" in line or "depends" in line), lines[-1] if lines else "no reason given"
        )
        raise LabError(f"{package}: cannot be installed in the nodes: {error_text.strip()}") from error
