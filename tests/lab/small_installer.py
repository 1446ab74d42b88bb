"""An ISO image that installs a small Linux: the kernel and busybox of the lab's guests, and SYSLINUX.

It asks for a name on the serial console, writes the system to the first disk with that name in the file /name.txt,
and restarts. The system greets with the name, and has a shell.
"""

from __future__ import annotations

import gzip
import struct
import subprocess
from pathlib import Path

from kvmha.host import Host
from kvmha.lab import guest, image, initramfs

NAME_BYTES = 32

BLANK = b"no name has been typed yet".ljust(NAME_BYTES)

HEADS, SECTORS = 16, 32
"""The geometry of both disks. The BIOS shows the ISO's boot image as a disk, and reads it by cylinders."""

START = """\
#!/bin/busybox sh
export PATH=/bin
/bin/busybox --install -s /bin
mount -t devtmpfs dev /dev
mount -t proc proc /proc
mount -t sysfs sys /sys
for module in /modules/*; do insmod $module; done
until [ -e /dev/vda ]; do sleep 0.1; done
"""

INSTALLER = """\
until [ -n "$name" ]; do read -r -p "Name of the new system: " name; done
dd if=/system.img of=/dev/vda bs=1M
printf '%-{size}s' "$name" | dd of=/dev/vda bs=1 seek={offset}
sync
echo "The system is installed."
reboot -f
"""

SYSTEM = """\
hostname $(dd if=/dev/vda bs=1 skip={offset} count={size} 2> /dev/null)
PS1="$(hostname)# " exec setsid -c sh < /dev/ttyS0 > /dev/ttyS0 2>&1
"""

FIRST_SECTOR = 32
"""Of the one partition."""


def make_iso(folder):
    """Make it in this folder, and return its path."""
    host, silent = Host(), lambda _phase, _text: None
    source = image.ensure_image(host, "bookworm", silent)
    kernel = Path(guest.ensure_guest_files(host, source, silent).folder, "vmlinuz").read_bytes()
    parts = [
        initramfs.device_entry("dev/console", 5, 1), initramfs.folder_entry("proc"), initramfs.folder_entry("sys"),
        initramfs.file_entry("bin/busybox", Path(source.root, "bin/busybox").read_bytes(), mode=0o755),
        *(initramfs.file_entry(f"modules/{path.name}", path.read_bytes())
          for path in Path(source.guest, "modules").iterdir()),
    ]  # fmt: skip

    def make_disk(script, offset, *more):
        init = (START + script.format(offset=offset, size=NAME_BYTES)).encode()
        initrd = initramfs.cpio([*parts, *more, initramfs.file_entry("init", init, mode=0o755)])
        config = f"default vmlinuz initrd=initrd {guest.COMMAND_LINE}\n".encode()
        files = {"name.txt": BLANK, "syslinux.cfg": config, "vmlinuz": kernel, "initrd": gzip.compress(initrd, 1)}
        return make_boot_disk(folder, files)

    # The file is the first one, so its place does not depend on what the system says of it.
    offset = make_disk(SYSTEM, 0).index(BLANK)
    system = make_disk(SYSTEM, offset)
    assert system.index(BLANK) == offset
    (folder / "cd").mkdir()
    (folder / "cd/boot.img").write_bytes(make_disk(INSTALLER, offset, initramfs.file_entry("system.img", system)))
    _run(
        "xorriso",
        "-as",
        "mkisofs",
        "-b",
        "boot.img",
        "-hard-disk-boot",
        "-o",
        folder / "small linux.iso",
        folder / "cd",
    )
    return folder / "small linux.iso"


def make_boot_disk(folder, files):
    """Return a disk that boots, with these files in its one partition."""
    path, cylinders = folder / "partition.img", 4 * (4 + (sum(map(len, files.values())) >> 20))
    count = cylinders * HEADS * SECTORS - FIRST_SECTOR
    path.write_bytes(bytes(count * 512))
    _run("/usr/sbin/mkfs.vfat", "-F", "16", "-s", "2", "-g", f"{HEADS}/{SECTORS}", "-h", FIRST_SECTOR, path)
    for name, content in files.items():
        (folder / name).write_bytes(content)
        _run("mcopy", "-i", path, folder / name, "::")
    _run("syslinux", "--install", path)
    last = (HEADS - 1, SECTORS, cylinders - 1)
    partition = struct.pack("<8BII", 0x80, 1, 1, 0, 0x06, *last, FIRST_SECTOR, count)
    boot = Path("/usr/lib/SYSLINUX/mbr.bin").read_bytes().ljust(446, b"\0") + partition.ljust(64, b"\0") + b"\x55\xaa"
    return boot.ljust(FIRST_SECTOR * 512, b"\0") + path.read_bytes()


def _run(*argv):
    subprocess.run(list(map(str, argv)), check=True, capture_output=True, timeout=60)
