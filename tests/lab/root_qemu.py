"""Post-copy in containers, whose QEMU needs root for it: vm.unprivileged_userfaultfd is the machine's, and stays."""

from __future__ import annotations

CONF = "/etc/libvirt/qemu.conf"


def set_qemu_as_root(lab, node, *, is_root):
    """Have the guests that a node starts or takes from now on run as root, or as the package's user again."""
    add = f"""echo 'user = "root"' >> {CONF};""" if is_root else ""
    script = f"set -e; sed -i '/^user = /d' {CONF}; {add} systemctl reset-failed libvirtd; systemctl restart libvirtd"
    lab.run(node, "sh", "-c", f"{script}; virsh list", timeout=60)
