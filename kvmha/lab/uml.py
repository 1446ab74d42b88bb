"""A node with a kernel of its own: User Mode Linux, which is Linux as a process of the machine.

Such a node has what containers of one kernel have to share or to do without: DRBD, the device mapper, a watchdog, and a
memory that is gone when the power is. Its root is the same overlay of the same image: the kernel reads the folders of
the machine by hostfs, and what the node writes goes to a disk of its own, a sparse file.

It has one processor; computing runs at nearly full speed, but starting a process costs ten times as much. pcs, which
starts many, takes minutes for what it does in seconds elsewhere, and so its daemon stays off.
"""

from __future__ import annotations

import glob
import os
import re
import stat
import sys
import zlib
from pathlib import Path

from kvmha.host import Host
from kvmha.lab import initramfs, network, shell_client, shell_service, xstate
from kvmha.lab.guest import domain_xml
from kvmha.lab.image import Image
from kvmha.lab.node_base import NodeBase
from kvmha.lab.plan import GuestPlan, LabError, LabPlan, NodePlan
from kvmha.policy.values.units import MIB
from kvmha.remedy import advise

MEMORY_MIB = 1536
DISK_MIB = 8192
DATA_MIB = 256
"""Size of the disk that nothing is on, /dev/ubdb, small enough for a resync of all of it to take seconds."""

GUEST_DISK = "/dev/drbd0"
"""What the guest has as its disk, replicated by DRBD on the data disks."""

# A guest's memory, and QEMU's for translated code. Each page that a process of such a kernel touches may be a mapping
# of a process of the machine, which has 65530 of them (vm.max_map_count). Whoever needs more is killed, as was a QEMU
# with 256 MiB while it read all of its guest's memory for a move.
GUEST_MEMORY_MIB = 128
GUEST_CODE_MIB = 32

UEFI_MEMORY_MIB = 216
"""With 192, the firmware cannot always load the guest's kernel and initramfs."""

PROGRAM = "/usr/lib/kvmha-lab/shell_service.py"
UNIT = "kvmha-lab-shell.service"
UNIT_TEXT = f"""\
[Unit]
Description=Commands from the machine that the lab runs on
DefaultDependencies=no
[Service]
ExecStart=/usr/bin/python3 -IS {PROGRAM} {{interface}}
Restart=always
RestartSec=1
KillMode=process
OOMScoreAdjust=-1000
TasksMax=infinity
"""

MASKED = (
    "pcsd.service",
    "pcsd-ruby.service",
    "systemd-logind.service",
    "systemd-update-utmp-runlevel.service",
    "systemd-binfmt.service",
    "ldconfig.service",
    "systemd-hwdb-update.service",
    "systemd-journal-catalog-update.service",
)
"""What takes seconds to start on such a kernel and serves nobody here."""

FILES = {"/etc/libvirt/qemu.conf": 'capability_filters = ["cpu-unavailable-features"]\n'}
"""Has libvirt ask a new QEMU for the features of its processor all at once. Otherwise it sends a command for each one,
some 460. QEMU reads them byte by byte, on Debian 13 with over 20 system calls for each byte; most of those read the
clock, which hosts do without their kernel. Here that takes most of a minute at each start and each migration."""

PROFILES = "/etc/apparmor.d"
CONFINES_NOTHING = re.compile(rb"flags=\([^)]*\b(unconfined|complain)\b")

MODULES = ("overlay", "bridge", "tun", "softdog")
"""Loaded before the system starts; drbd is loaded by drbdadm(8), as on any host."""

DRBD_MODULES = ("drbd.ko", "drbd_transport_tcp.ko")

SETUP = """\
#!/bin/busybox sh
b=/bin/busybox
$b mount -t devtmpfs dev /dev
$b mount -t proc proc /proc
$b mount -t sysfs sys /sys
for module in /modules/*; do $b insmod $module; done
# The name is taken by a watchdog of User Mode Linux, which wants a program on the machine; softdog is the last one.
for watchdog in /dev/watchdog[0-9]*; do $b ln -sf ${{watchdog##*/}} /dev/watchdog; done
for index in 0 1 2; do $b ip link set vec$index name eth$index; done
$b ip link add name br0 type bridge
$b ip link set br0 address {mac}
$b ip link set eth0 master br0
echo 0 > /sys/class/net/br0/bridge/multicast_snooping
for interface in lo br0 eth0 eth1 eth2; do $b ip link set $interface up; done
$b ip address add {address}/24 dev br0
$b ip address add {second}/24 dev eth1
$b ip address add {management}/24 dev eth2
$b mkdir /disk /root {layers}
$b mount -t ext4 /dev/ubda /disk
$b mkdir -p /disk/upper /disk/work
for layer in {layers}; do $b mount -t hostfs -o ro,$layer none /$layer; done
$b mount -t overlay -o lowerdir={lower},upperdir=/disk/upper,workdir=/disk/work root /root
echo {name} > /root/etc/hostname
$b mount --move /dev /root/dev
$b umount /proc /sys
exec $b switch_root /root /sbin/init
"""

START = """\
#!/usr/bin/python3 -IS
import contextlib, os, signal, sys
# A kernel that reboots calls what it was called by. It still has all files open then, and so has a process that it left
# behind: its own disk and interfaces would be busy. This is the first process of a namespace, where -1 is all others.
if os.getpid() == 1:
    with contextlib.suppress(ProcessLookupError):
        os.kill(-1, signal.SIGKILL)
os.closerange(3, 251)
# Among many interrupts the kernel can lose that of its timer. It then sets no next one, and no sleep in the node ends.
# So it gets a spare one four times a second, from ten seconds on, when it is ready for them. This timer survives exec.
signal.setitimer(signal.ITIMER_REAL, 10, 0.25)
os.execv("./linux.uml", sys.argv)
"""

# Runs in a mount namespace of its own, as that of a container does, and in a process namespace, with whose first
# process all others of the node end. The kernel traces the node's processes, which are processes of the machine; one
# that outlives its kernel, if only for an instant, runs on for real. So they all live in a root where there is nothing
# to harm: the image, which cannot be written, the node's own disks, and no capability to leave it or to mount anything.
# The kernel keeps the node's memory in a file, of a file system that is gone with the node.
BOOT = """\
set -e
root=$1 folder=$2 group=$3 netns=$4 memory=$5 kernel=$6 image=$7 layers=$8
shift 8
mount -t cgroup2 none /sys/fs/cgroup
mkdir -p "/sys/fs/cgroup/$group"
echo $$ > "/sys/fs/cgroup/$group/cgroup.procs"
show() {
    if [ -d "$1" ]; then mkdir "$2"; else : > "$2"; fi
    mount --bind "$1" "$2"
}
mount --bind "$image" "$root"
mount -o remount,bind,ro "$root"
mount -t tmpfs -o "mode=700,size=$memory" tmpfs "$root/mnt"
mkdir "$root/mnt/memory"
number=0
while [ $number -lt "$layers" ]; do
    show "$1" "$root/mnt/layer$number"
    mount -o remount,bind,ro "$root/mnt/layer$number"
    shift
    number=$((number + 1))
done
for name in disk.img data.img initrd start; do show "$folder/$name" "$root/mnt/$name"; done
show "$kernel" "$root/mnt/linux.uml"
preload=
if [ -e "$folder/xstate.so" ]; then
    show "$folder/xstate.so" "$root/mnt/xstate.so"
    preload=LD_PRELOAD=/mnt/xstate.so
fi
mount -t tmpfs -o mode=755 tmpfs "$root/dev"
mkdir "$root/dev/net"
for name in null net/tun; do show "/dev/$name" "$root/dev/$name"; done
mount -t tmpfs -o mode=755 tmpfs "$root/proc"
show /proc/cpuinfo "$root/proc/cpuinfo"
exec nsenter --net="$netns" unshare --uts --ipc --pid --fork --kill-child=KILL chroot "$root" \
    setpriv --bounding-set=-all,+net_admin,+dac_override,+dac_read_search,+chown,+fowner \
    env -C /mnt TMPDIR=/mnt/memory $preload ./start "$@"
"""


def start(host: Host, plan: LabPlan, node: NodePlan, base: NodeBase, *, env: dict[str, str]) -> None:
    """Let a node that is plugged in boot; ``env`` marks its processes as those of the lab."""
    os.makedirs(f"{node.folder}/root", exist_ok=True)
    _make_disks(host, node)
    Path(node.folder, "initrd").write_bytes(_make_initrd(plan, node, base))
    host.write(f"{node.folder}/start", START, mode=0o755)
    xstate.build_library(host, f"{node.folder}/xstate.so")
    host.start(
        "taskset",
        "--cpu-list",
        str(choose_processor(plan, node, sorted(os.sched_getaffinity(0)))),
        "unshare",
        "--mount",
        "--propagation",
        "slave",
        "sh",
        "-c",
        BOOT,
        "kvmha-lab-node",
        f"{node.folder}/root",
        node.folder,
        node.netns,
        network.netns_path(plan.netns),
        str((MEMORY_MIB + 64) * MIB),
        base.kernel,
        base.layers[-1],
        str(len(base.layers)),
        *base.layers,
        *kernel_arguments(node),
        log=f"{node.folder}/console.log",
        env=env,
    )


def choose_processor(plan: LabPlan, node: NodePlan, processors: list[int]) -> int:
    """Return the processor of the machine to which a node is bound: one for each node, as far as there are enough.

    The kernel and its processes take turns at each system call. On two processors each turn has to wake the other one,
    which makes the start of a process three times slower.
    """
    first = zlib.crc32(plan.name.encode())
    return processors[(first + plan.machines.index(node)) % len(processors)]


def kernel_arguments(node: NodePlan) -> tuple[str, ...]:
    """Return the command line of a node's kernel."""
    return (
        # The hostfs of Linux 6.12 finds nothing below a relative path.
        f"mem={MEMORY_MIB}M",
        f"umid={node.name}",
        "uml_dir=memory/",
        "hostfs=/mnt",
        "initrd=initrd",
        "ubd0=disk.img",
        "ubd1=data.img",
        "con=null",
        "con0=null,fd:1",
        *(
            # Without gro=1 the interface drops segmented frames, and DRBD resynchronizes at 180 KB/s.
            f"vec{index}:transport=tap,ifname={port},depth=64,gro=1,mac={network.mac_of_cable(index, node)}"
            for index, port in enumerate(network.ports(node))
        ),
        # Debian builds this kernel with SELinux as its default, and all others with AppArmor.
        "security=apparmor",
        # udev would work through 512 terminals at each boot, and LVM waits for udev.
        "pty.legacy_count=0",
        "systemd.show_status=auto",
        *(f"systemd.mask={unit}" for unit in MASKED),
    )


def uml_error(host: Host, image: Image) -> str | None:
    """Tell that nodes of an image cannot have a kernel of their own on this machine, or return None."""
    if not os.path.exists(f"{image.uml}/linux.uml"):
        return f"--kernel: {image.suite} has no User Mode Linux (choose another suite, or containers)"
    return xstate.compiler_error(host)


def root_layers(image: Image) -> tuple[str, ...]:
    """Return the folders of an image of which the root of a node is made: the modules and the image."""
    return f"{image.uml}/layer", image.root


def install_settings(host: Host, image: Image, layer: str) -> None:
    """Put FILES into the layer of a lab, and hide those of AppArmor's profiles that confine nothing.

    Debian 13 has over 90 of them, mostly for programs of a desktop. To compile them takes a large part of a first boot.
    """
    for path, text in FILES.items():
        host.write(f"{layer}{path}", text)
    os.makedirs(f"{layer}{PROFILES}", exist_ok=True)
    for name in host.list_names(f"{image.root}{PROFILES}"):
        path = f"{image.root}{PROFILES}/{name}"
        if os.path.isfile(path) and CONFINES_NOTHING.search(Path(path).read_bytes()):
            # To overlayfs, the character device 0:0 is a deleted file.
            os.mknod(f"{layer}{PROFILES}/{name}", stat.S_IFCHR)


def install_drbd_modules(image: Image, source: str, layer: str) -> None:
    """Put the modules of a folder into the layer of a lab, where they come before the kernel's own. Raises LabError."""
    (release,) = os.listdir(f"{root_layers(image)[0]}/usr/lib/modules")
    modules = {
        os.path.basename(path): Path(path).read_bytes()
        for path in glob.glob(f"{glob.escape(source)}/**/*.ko", recursive=True)
    }
    for name in DRBD_MODULES:
        if f"vermagic={release} ".encode() not in modules.get(name, b""):
            problem = "is for another kernel" if name in modules else "is missing"
            raise LabError(f"--drbd-module: {source}: {name} {problem} (expected one for User Mode Linux {release})")
    os.makedirs(f"{layer}/usr/lib/modules/{release}/updates")
    for name, content in modules.items():
        Path(f"{layer}/usr/lib/modules/{release}/updates/{name}").write_bytes(content)


def guest_xml(guest: GuestPlan, *, suite: str, kvm: bool = False) -> str:
    """Return the libvirt domain of a guest in nodes with kernels of their own, with its disk on DRBD or NFS."""
    return domain_xml(
        guest,
        suite=suite,
        kvm=kvm,
        disk=guest.image or GUEST_DISK,
        memory_mib=guest_memory_mib(guest),
        code_mib=GUEST_CODE_MIB,
        is_shared=True,
    )


def guest_memory_mib(guest: GuestPlan) -> int:
    """Return the memory of a guest in such nodes."""
    return UEFI_MEMORY_MIB if guest.is_uefi else GUEST_MEMORY_MIB


def install_shell_service(host: Host, folder: str, interface: str) -> None:
    """Put into the layer of a lab what a node needs to be reached, by its interface of that name."""
    host.write(f"{folder}{PROGRAM}", Path(shell_service.__file__).read_text(encoding="utf-8"))
    units = f"{folder}/etc/systemd/system"
    host.write(f"{units}/{UNIT}", UNIT_TEXT.format(interface=interface))
    os.makedirs(f"{units}/sysinit.target.wants", exist_ok=True)
    os.symlink(f"../{UNIT}", f"{units}/sysinit.target.wants/{UNIT}")


def enter_argv(plan: LabPlan, node: NodePlan, argv: tuple[str, ...]) -> tuple[str, ...]:
    """Return the command that runs a command in a node."""
    client = (sys.executable, "-IS", os.path.abspath(shell_client.__file__))
    return network.enter_argv(plan, *client, node.management, str(shell_service.PORT), *argv)


def qemu_processes(host: Host, plan: LabPlan, node: NodePlan) -> list[tuple[str, ...]]:
    """Return the arguments of the QEMU processes in a node, which the machine does not see; none if it is silent."""
    script = "for pid in $(pgrep qemu-system); do cat /proc/$pid/cmdline && echo; done; true"
    done = host.run(*enter_argv(plan, node, ("sh", "-c", script)), timeout=20.0, ok=None)
    return [tuple(line.split("\0")[:-1]) for line in done.out.splitlines()] if done.rc == 0 else []


def _make_disks(host: Host, node: NodePlan) -> None:
    """Make a node's two disks unless they are there: sparse files, the first with an empty file system."""
    disk = f"{node.folder}/disk.img"
    data = f"{node.folder}/data.img"
    if not host.exists(data):
        _allocate(data, DATA_MIB)
    if not host.exists(disk):
        _allocate(f"{disk}.new", DISK_MIB)
        options = ("-m", "0", "-J", "size=16", "-E", "lazy_itable_init=1,lazy_journal_init=1,nodiscard")
        host.run("mkfs.ext4", "-q", "-F", *options, f"{disk}.new", timeout=60.0)
        os.rename(f"{disk}.new", disk)


def _allocate(path: str, mib: int) -> None:
    with open(path, "wb") as file:
        file.truncate(mib * MIB)


def _make_initrd(plan: LabPlan, node: NodePlan, base: NodeBase) -> bytes:
    """Return what the kernel starts: it sets up the network and the root, and hands over to systemd."""
    names = [f"layer{number}" for number in range(len(base.layers))]
    setup = SETUP.format(
        name=plan.host_name(node),
        mac=network.mac_of_bridge(node),
        address=node.addresses[0],
        second=node.addresses[1],
        management=node.management,
        layers=" ".join(names),
        lower=":".join(f"/{name}" for name in names),
    )
    entries = [
        initramfs.device_entry("dev/console", 5, 1),
        initramfs.folder_entry("proc"),
        initramfs.folder_entry("sys"),
        initramfs.file_entry("init", setup.encode(), mode=0o755),
        initramfs.file_entry("bin/busybox", Path(base.layers[-1], "bin/busybox").read_bytes(), mode=0o755),
    ]
    folder = initramfs.module_folder(base.layers[-2])
    if folder is None:
        raise LabError(
            f"the kernel {base.kernel} has no modules",
            "run " + advise("kvmha lab down") + ", then " + advise("kvmha lab up"),
        )
    modules = initramfs.modules(folder, MODULES)
    entries += [initramfs.file_entry(f"modules/{n:02d}-{name}", content) for n, (name, content) in enumerate(modules)]
    return initramfs.cpio(entries)
