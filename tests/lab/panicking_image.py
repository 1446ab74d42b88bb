"""A disk with Debian's kernel for clouds and its driver of the panic device, which the lab's own guests lack.

It tells its boot id on port 7000, as they do. A connection to PANIC_PORT makes the kernel panic, and stay so.
"""

from __future__ import annotations

import gzip
from pathlib import Path

from kvmha.lab import guest, image, initramfs
from tests.lab.small_installer import START, make_boot_disk

PANIC_PORT = 7001

MODULES = ("virtio_pci", "virtio_net", "virtio_blk", "pvpanic_mmio")

UNPACK_KERNEL = r"""
set -e
cd "$0"
kernel=$(apt-cache depends linux-image-cloud-amd64 | sed -n 's/.*Depends: \(linux-image-[0-9].*\)/\1/p')
apt-get download -o APT::Sandbox::User=root "$kernel"
dpkg-deb --extract linux-image-*.deb kernel
"""

SYSTEM = """\
ip address add {address}/24 dev eth0
ip link set eth0 up
(echo | nc -l -p {port}; echo c > /proc/sysrq-trigger) &
while :; do echo "boot=$(cat /proc/sys/kernel/random/boot_id)" | nc -l -p 7000; done
"""


def make_image(lab, folder, address):
    """Return the raw disk; the folder is for the work."""
    lab.host.run("sh", "-c", UNPACK_KERNEL, str(folder), timeout=600)
    root = image.ensure_image(lab.host, lab.plan.suite, lambda _phase, _text: None).root
    modules = initramfs.modules(initramfs.module_folder(f"{folder}/kernel"), MODULES)
    init = START + SYSTEM.format(address=address, port=PANIC_PORT)
    entries = [
        initramfs.device_entry("dev/console", 5, 1),
        initramfs.folder_entry("proc"),
        initramfs.folder_entry("sys"),
        initramfs.file_entry("bin/busybox", Path(root, "bin/busybox").read_bytes(), mode=0o755),
        initramfs.file_entry("init", init.encode(), mode=0o755),
    ]
    for number, (name, content) in enumerate(modules):
        entries.append(initramfs.file_entry(f"modules/{number:02d}-{name}", content))
    files = {
        "syslinux.cfg": f"default vmlinuz initrd=initrd {guest.COMMAND_LINE} no_timer_check panic=0\n".encode(),
        "vmlinuz": next(folder.glob("kernel/boot/vmlinuz-*")).read_bytes(),
        "initrd": gzip.compress(initramfs.cpio(entries), 1),
    }
    return make_boot_disk(folder, files)
