"""The guest of the lab: a Debian kernel with an initramfs of busybox, Python and one service, and its domain XML.

It boots in seconds even where QEMU has to emulate the processor, needs no disk, and answers on the network with what
tells a live migration from a restart (see guest_service).
"""

from __future__ import annotations

import base64
import hashlib
import os
import shutil
from pathlib import Path

from kvmha.host import CommandTimeout, Host
from kvmha.lab import initramfs
from kvmha.lab.image import Image, Progress, isolated_argv
from kvmha.lab.lock import Lock
from kvmha.lab.plan import GuestPlan, LabError
from kvmha.record import Record

FOLDER = "/var/lib/kvmha/guest"
"""Where a node has the guest's kernel and initramfs."""

CONFIG_FOLDER = "/etc/kvmha/guests"
"""Where a node has the domain XML of the guests."""

MEMORY_MIB = 256
CODE_MIB = 128
"""For translated code, where the processor is emulated: QEMU's default is a gigabyte, and three guests might use it."""

CPU_MODEL = "Nehalem"
"""Known to QEMU's emulation and to KVM on any processor of this century's second decade, and the same on both sides."""

BOOTED = "kvmha-guest-booted"

LOADER = "\n    <loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader>"
TPM = "<tpm model='tpm-crb'><backend type='emulator' version='2.0' persistent_state='yes'/></tpm>"

AGENT = "/usr/sbin/qemu-ga"
AGENT_CHANNEL = "org.qemu.guest_agent.0"
"""The name by which libvirt and the agent know the channel between them (libvirt's formatdomain)."""

# quiet and the rest only save time, most of it where the processor is emulated; a guest that panics starts again.
COMMAND_LINE = "console=ttyS0 quiet panic=-1 nokaslr mitigations=off nopti cryptomgr.notests"

INIT = f"""\
#!/bin/busybox sh
b=/bin/busybox
$b mount -t devtmpfs dev /dev
$b mount -t proc proc /proc
$b mount -t sysfs sys /sys
for module in /modules/*; do $b insmod $module; done
name=guest address= power_button=obey
for word in $($b cat /proc/cmdline); do
    case $word in
        kvmha.name=*) name=${{word#*=}} ;;
        kvmha.address=*) address=${{word#*=}} ;;
        kvmha.ignore_acpi) power_button=ignore ;;
        kvmha.try) echo {BOOTED}; $b poweroff -f ;;
    esac
done
$b hostname $name
$b ip link set lo up
$b ip address add $address dev eth0
$b ip link set eth0 up
[ $power_button = ignore ] || $b acpid -l /dev/null -p /acpid.pid
# The name of a port comes from the host a moment after the port.
for port in /sys/class/virtio-ports/*; do
    [ -e $port ] || break
    ( for _ in 1 2 3 4 5 6 7 8 9 10; do
        [ "$($b cat $port/name 2> /dev/null)" = {AGENT_CHANNEL} ] && exec {AGENT} -p /dev/${{port##*/}} -t /run
        $b sleep 0.1
    done ) > /dev/null 2>&1 &
done
(PS1="$name# " PATH= exec $b setsid -c $b sh) < /dev/ttyS0 > /dev/ttyS0 2>&1 &
# Without a seed that is given Python waits a second for the emulated machine to gather randomness.
PYTHONHASHSEED=0 exec /usr/bin/python3 -sS /service.pyc $name
"""

# The acpid of busybox runs the file that is named after the event; this is the power button's.
POWER_BUTTON = """\
#!/bin/busybox sh
exec /bin/busybox poweroff -f
"""

# Run by the image's own Python with the service as input: prints the interpreter and the files of the standard library
# that are loaded once all is imported that the service imports, and then the service as byte code, which starts sooner.
COLLECT = """\
import __future__, _socket, binascii, os, posix, select, sys, time
import encodings.ascii, encodings.latin_1, encodings.utf_8
print(os.path.realpath(sys.executable))
for module in list(sys.modules.values()):
    for kind in "__file__", "__cached__":
        if getattr(module, kind, None):
            print(getattr(module, kind))
import base64, importlib.util, marshal
code = marshal.dumps(compile(sys.stdin.read(), "service.py", "exec", dont_inherit=True))
print(base64.b64encode(importlib.util.MAGIC_NUMBER + bytes(12) + code).decode())
"""


# QEMU before 9.0 loses pages of an emulated guest that moves while it writes to memory, and the guest then crashes:
# where it reads the dirty bitmap in whole words it does not tell the emulated TLB (mended by "physmem: Fix migration
# dirty bitmap coherency with TCG memory access"; seen with 7.2 in about half of the moves of a guest that dirties
# memory). It reads bit by bit, and is right, if the memory is no multiple of 256 KiB. libvirt rounds to MiB, and so the
# memory is given past it. To go with Debian 12.
ODD_KIB = 8
ODD_MEMORY = """
  <qemu:commandline>
    <qemu:arg value='-object'/>
    <qemu:arg value='memory-backend-ram,id=odd.ram,size={kib}k'/>
    <qemu:arg value='-machine'/>
    <qemu:arg value='memory-backend=odd.ram'/>
    <qemu:arg value='-m'/>
    <qemu:arg value='{kib}k'/>
  </qemu:commandline>"""


class GuestFiles(Record):
    """What a guest is started from: the folder with its kernel and initramfs, and whether it boots under KVM."""

    folder: str
    kvm: bool


def ensure_guest_files(host: Host, image: Image, progress: Progress) -> GuestFiles:
    """Return what guests of nodes with that image are started from, after making and trying it if need be.

    Raises LabError if the guest does not boot.
    """
    folder = f"{image.guest}/{_recipe_hash()}"
    with Lock(host, f"{image.guest}/lock", timeout_s=120.0, busy_message="another run is making the guest"):
        if not host.exists(folder):
            progress("guest", "packing the initramfs")
            draft = f"{image.guest}/draft"
            shutil.rmtree(draft, ignore_errors=True)
            os.makedirs(draft)
            Path(draft, "initrd").write_bytes(_pack_initramfs(host, image))
            os.link(f"{image.guest}/vmlinuz", f"{draft}/vmlinuz")
            _test_boot(host, image, draft, progress)
            os.rename(draft, folder)
            # Labs have copies of their own, so that nobody uses what an older kvmha has made.
            for name in host.list_names(image.guest):
                if f"{image.guest}/{name}" != folder and host.exists(f"{image.guest}/{name}/initrd"):
                    shutil.rmtree(f"{image.guest}/{name}")
    return GuestFiles(folder=folder, kvm=host.read(f"{folder}/accelerator") == "kvm")


def domain_xml(
    guest: GuestPlan,
    *,
    suite: str,
    kvm: bool,
    ignore_acpi: bool = False,
    has_agent: bool = False,
    disk: str = "",
    memory_mib: int = MEMORY_MIB,
    code_mib: int = CODE_MIB,
    is_shared: bool = False,
) -> str:
    """Return the libvirt domain of a guest; with ``ignore_acpi`` it takes no notice of its power button.

    ``suite`` is that of the node: its QEMU may need help. ``disk`` is the path of a raw image or of a block device, on
    which the guest writes what it is told to; ``is_shared`` if other nodes have it too.
    """
    command_line = f"{COMMAND_LINE} kvmha.name={guest.name} kvmha.address={guest.address}/24"
    if ignore_acpi:
        command_line += " kvmha.ignore_acpi"
    tcg = "" if kvm else f"<tcg><tb-cache unit='MiB'>{code_mib}</tb-cache></tcg>"
    topology = f"<topology sockets='1' cores='{guest.cores}' threads='1'/>" if guest.cores > 1 else ""
    namespace = ""
    arguments = ""
    if not kvm and suite == "bookworm":
        namespace = " xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'"
        arguments = ODD_MEMORY.format(kib=memory_mib * 1024 + ODD_KIB)
    devices = []
    if has_agent:
        devices.append(f"\n    <channel type='unix'><target type='virtio' name='{AGENT_CHANNEL}'/></channel>")
    if guest.is_uefi:
        devices.append(f"\n    {TPM}")
    if disk:
        # libvirt moves a guest only if no cache of the source can hold what the target does not see.
        kind, name = ("block", "dev") if disk.startswith("/dev/") else ("file", "file")
        cache = " cache='none'" if is_shared or kind == "block" else ""
        discard = " discard='unmap'" if kind == "block" else ""
        devices.append(
            f"\n    <disk type='{kind}' device='disk'>"
            f"<driver name='qemu' type='raw'{cache}{discard}/>"
            f"<source {name}='{disk}'/><target dev='vda' bus='virtio'/></disk>"
        )
    return f"""\
<domain type='{"kvm" if kvm else "qemu"}'{namespace}>
  <name>{guest.name}</name>
  <uuid>{guest.uuid}</uuid>
  <memory unit='MiB'>{memory_mib}</memory>
  <vcpu>{guest.cores}</vcpu>
  <os>
    <type arch='x86_64' machine='pc'>hvm</type>{LOADER if guest.is_uefi else ""}
    <kernel>{FOLDER}/vmlinuz</kernel>
    <initrd>{FOLDER}/initrd</initrd>
    <cmdline>{command_line}</cmdline>
  </os>
  <features><acpi/><apic/>{tcg}</features>
  <cpu mode='custom' match='exact' check='none'><model fallback='forbid'>{CPU_MODEL}</model>{topology}</cpu>
  <clock offset='utc'/>
  <on_poweroff>destroy</on_poweroff>
  <on_reboot>restart</on_reboot>
  <on_crash>destroy</on_crash>
  <devices>
    <interface type='bridge'>
      <mac address='{guest.mac}'/>
      <source bridge='br0'/>
      <model type='virtio'/>
      <rom enabled='no'/>
    </interface>
    <console type='pty'><target type='serial'/></console>
    <memballoon model='none'/>{"".join(devices)}
  </devices>{arguments}
</domain>
"""


class ServiceAnswer(Record):
    """What the service in a guest says of itself; ``dirty`` is the rate in MiB/s and the size in MiB."""

    name: str
    boot: str
    answers: int
    ticks: int
    uptime: float
    dirty: tuple[int, int]


def parse_answer(line: str) -> ServiceAnswer | None:
    """Read a line of the guest's service; None for one that is not whole or not an answer."""
    name, *pairs = line.split() or [""]
    values = dict(pair.split("=", 1) for pair in pairs if "=" in pair)
    if not line.endswith("\n") or set(values) != {"boot", "answers", "ticks", "uptime", "dirty"}:
        return None
    rate, _, size = values["dirty"].partition("/")
    return ServiceAnswer(
        name=name,
        boot=values["boot"],
        answers=int(values["answers"]),
        ticks=int(values["ticks"]),
        uptime=float(values["uptime"]),
        dirty=(int(rate), int(size)),
    )


def _read_service() -> str:
    return Path(__file__).with_name("guest_service.py").read_text(encoding="utf-8")


def _recipe_hash() -> str:
    parts = (INIT, POWER_BUTTON, AGENT, COLLECT, COMMAND_LINE, CPU_MODEL, _read_service())
    return hashlib.sha256("\0".join(parts).encode()).hexdigest()[:12]


def _pack_initramfs(host: Host, image: Image) -> bytes:
    """Return the initramfs."""
    entries = [
        initramfs.device_entry("dev/console", 5, 1),
        initramfs.folder_entry("proc"),
        initramfs.folder_entry("run"),
        initramfs.folder_entry("sys"),
        initramfs.link_entry("lib", "usr/lib"),
        initramfs.link_entry("lib64", "usr/lib64"),
        initramfs.file_entry("init", INIT.encode(), mode=0o755),
        initramfs.file_entry("etc/acpi/PWRF/00000080", POWER_BUTTON.encode(), mode=0o755),
        # What the guest agent runs when it is told to end the guest (QEMU's qga/commands-posix.c).
        initramfs.file_entry("sbin/shutdown", POWER_BUTTON.encode(), mode=0o755),
        _copy_entry(image, "/bin/busybox"),
    ]
    modules = f"{image.guest}/modules"
    entries += [
        initramfs.file_entry(f"modules/{name}", Path(modules, name).read_bytes()) for name in host.list_names(modules)
    ]
    in_image = ("chroot", image.root)
    output = host.run(*in_image, "python3", "-IS", "-c", COLLECT, given=_read_service(), timeout=30.0).out.split()
    python, *files, code = output
    needed = host.run(*in_image, "ldd", python, AGENT, timeout=30.0).out.split()
    libraries = [library.rstrip(":") for library in needed if library[0] == "/"]
    # A frozen module names a file that it might have been loaded from.
    present = {path for path in (python, AGENT, *files, *libraries) if os.path.exists(image.root + path)}
    entries += [_copy_entry(image, path) for path in sorted(present)]
    library = f"usr/lib/{os.path.basename(python)}/lib-dynload"
    entries += [initramfs.folder_entry(library), initramfs.link_entry("usr/bin/python3", os.path.basename(python))]
    entries.append(initramfs.file_entry("service.pyc", base64.b64decode(code)))
    return initramfs.cpio(entries)


def _copy_entry(image: Image, path: str) -> initramfs.Entry:
    status = os.stat(image.root + path)
    # In the archive /lib and /lib64 are links, as in the image.
    name = f"usr{path}" if path.startswith(("/lib/", "/lib64/")) else path[1:]
    mode = status.st_mode & 0o777
    changed = int(status.st_mtime)
    return initramfs.file_entry(name, Path(image.root + path).read_bytes(), mode=mode, changed=changed)


def has_whole_kvm(host: Host) -> bool:
    """Tell whether KVM stands on the processor's own virtualisation; a /dev/kvm without that boots no stock Linux."""
    return host.exists("/dev/kvm") and not {"vmx", "svm"}.isdisjoint(host.read("/proc/cpuinfo").split())


def _test_boot(host: Host, image: Image, folder: str, progress: Progress) -> None:
    """Boot the guest, by KVM if that works, and write down how. Raises LabError if it boots in neither way.

    /dev/kvm may be there, and open, and yet hang at the guest's first instruction, where the machine is itself a guest.
    """
    accelerators = ("kvm", "tcg") if has_whole_kvm(host) else ("tcg",)
    for accelerator in accelerators:
        progress("guest", f"booting one by {accelerator}")
        if _boots(host, image, folder, accelerator):
            host.write(f"{folder}/accelerator", accelerator)
            return
    raise LabError("the lab's guest does not boot on this host (if the host is busy, try again later)")


def _boots(host: Host, image: Image, folder: str, accelerator: str) -> bool:
    qemu = (
        "qemu-system-x86_64",
        "-nodefaults",
        "-no-user-config",
        "-display",
        "none",
        "-serial",
        "stdio",
        "-no-reboot",
        "-machine",
        f"pc,accel={accelerator}",
        "-cpu",
        CPU_MODEL,
        "-m",
        str(MEMORY_MIB),
        "-kernel",
        "/mnt/vmlinuz",
        "-initrd",
        "/mnt/initrd",
        "-append",
        f"{COMMAND_LINE} kvmha.try",
    )
    script = 'mount --bind "$1" "$2/mnt" && mount --bind /dev "$2/dev" && shift && exec chroot "$@"'
    argv = isolated_argv("sh", "-c", script, "kvmha-lab", folder, image.root, *qemu)
    try:
        done = host.run(*argv, timeout=30.0 if accelerator == "kvm" else 60.0, ok=None)
    except CommandTimeout:
        return False
    return BOOTED in done.out
