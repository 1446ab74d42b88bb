"""One node on User Mode Linux under SELinux, which runs selinux_story.sh and switches itself off.

The lab's nodes read their root from the machine, where it has no labels. This one has a copy on a disk of its own.
"""

from __future__ import annotations

import compileall
import os
import shutil
from pathlib import Path
from typing import TYPE_CHECKING

from kvmha.lab import image, initramfs, uml, xstate
from kvmha.policy.values.units import MIB

if TYPE_CHECKING:
    from kvmha.host import Host

TIMEOUT_S = 900.0

KERNEL_ARGUMENTS = """
mem=1024M uml_dir=memory/ ubd0=disk.img root=/dev/ubda rw init=/story con=null con0=null,fd:1 pty.legacy_count=0
security=selinux loglevel=1
"""

MAKE_DISK = """\
set -e
mount -t overlay -o "lowerdir=$1/layer:$2/layer:$3" root "$1/root"
for unused in doc locale man qemu; do mount -t tmpfs empty "$1/root/usr/share/$unused"; done
mkfs.ext4 -q -O ^has_journal -d "$1/root" "$1/disk.img" 1500M
"""


def make_layer(checkout: Path, layer: Path) -> None:
    """Put kvmha's agents, the story and setfiles where the node has them."""
    places = {
        "kvmha": "usr/lib/ocf/lib/kvmha/kvmha",
        "agents": "usr/lib/ocf/resource.d/kvmha",
        "handlers": "usr/lib/kvmha",
    }
    for source, place in places.items():
        shutil.copytree(checkout / source, layer / place)
    compileall.compile_dir(layer / places["kvmha"] / "resources/drbd", quiet=1)
    (layer / "usr/sbin").mkdir()
    shutil.copy("/sbin/setfiles", layer / "usr/sbin")
    shutil.copy(Path(__file__).with_name("selinux_story.sh"), layer / "story")


def run_story(host: Host, ground: image.Image, folder: Path) -> str:
    """Boot the image with ``folder/layer`` over it, and return what the console has shown."""
    (folder / "root").mkdir()
    make_disk = image.isolated_argv("sh", "-c", MAKE_DISK, "sh", str(folder), ground.uml, ground.root)
    host.run(*make_disk, timeout=TIMEOUT_S)
    (folder / "data.img").touch()
    (folder / "initrd").write_bytes(initramfs.cpio([]))
    host.write(f"{folder}/start", uml.START, mode=0o755)
    xstate.build_library(host, f"{folder}/xstate.so")
    group = f"kvmha-selinux-{os.getpid()}"
    places = (f"{folder}/root", str(folder), group, "/proc/self/ns/net", str(1100 * MIB))
    sandbox = ("unshare", "--net", "sh", "-c", uml.BOOT, "sh", *places, f"{ground.uml}/linux.uml", ground.root, "0")
    argv = ("taskset", "--cpu-list", str(max(os.sched_getaffinity(0))), *sandbox, *KERNEL_ARGUMENTS.split())
    log = folder / "console.log"
    try:
        with log.open("wb", buffering=0) as console:
            host.run(*image.isolated_argv(*argv), timeout=TIMEOUT_S, ok=None, on_output=console.write)
    finally:
        (folder / "disk.img").unlink()
        remove_group = f"mount -t cgroup2 none /sys/fs/cgroup && rmdir /sys/fs/cgroup/{group}"
        host.run(*image.isolated_argv("sh", "-c", remove_group), timeout=60.0, ok=None)
    return log.read_text(errors="replace").replace("\r", "")
