"""A node that is a whole virtual machine, made by Vagrant from a box: a real kernel, and what a host has of devices.

Vagrant makes and provisions the machines, once; from then on libvirt starts them, and a node loses its power as its
process is killed. vagrant/Vagrantfile says what a machine has; it is the same one that people use by hand.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Callable

from kvmha.host import CommandTimeout, Host, data_files
from kvmha.lab import command_output, lab_libvirt, network
from kvmha.lab.image import Progress
from kvmha.lab.lock import Lock
from kvmha.lab.plan import MACHINE_PREFIX, MARK, QUORUM_DEVICE, LabError, LabPlan, NodePlan, cache_folder, state_folder
from kvmha.lab.vagrant_box import VagrantBox

MANAGEMENT = "eth3"
"""A machine's interface on the management network; eth0 is Vagrant's own."""

MEMORY_MIB = 1280
DISK_SPACE = 2 * 1024**3
"""What the disk of a machine may grow to beside that of the box, which is there once for all of them; bytes."""
DATA_MIB = 256
SBD_MIB = 16
DATA_DISK = "/dev/vdb"
SBD_DISK = "/dev/vdc"

NESTING = ("/sys/module/kvm_amd/parameters/nested", "/sys/module/kvm_intel/parameters/nested")
"""Where the host's KVM says whether its guests may have guests."""

WATCHDOG_S = 20
"""After how long without a sign of life a watchdog resets its machine, which may have a fifth of a slow processor."""

STATE_TIMEOUT_S = 20.0
"""Seconds for libvirt to notice that a machine has ended; it reads that off a socket."""

UP_TIMEOUT_S = 1800.0

SILENCE_TIMEOUT_S = 900.0
"""Seconds without a word of Vagrant's or of a machine's console after which they are stuck, and not slow."""

MAX_UP_S = 3 * 3600.0
"""Seconds after which even a slow machine is given up."""

CHECK_INTERVAL_S = 10.0
"""Seconds between two checks whether Vagrant and the machines are alive."""

ENDED_TIMEOUT_S = 60.0
"""Seconds without a machine's process after which it has ended; Vagrant ends one that failed, and says why."""

NO_REASON = re.compile(
    r"(\d+: )?from \S+:\d+:in "
    r"|The SSH command responded with|assumes that this means the|should be in the log above|went wrong\.$"
)
"""Lines that do not say what is wrong: of a Ruby traceback, and what Vagrant adds to a provisioner's own words."""

RAISED_AT = re.compile(r"\S+\.rb:\d+:in [`'][^']*': ")
"""What stands before the error in the first line of one."""

WITHOUT_KVM = (
    "KVM does not work on this host: the nodes' processors are emulated, and ten times slower "
    "(if this host is a virtual machine, nested virtualization may help)"
)

EARLIER_CONSOLE = "console-earlier.log"

LOG_CHARACTERS = 4000
"""Characters of each log of a machine that are kept when Vagrant has failed: there it says why it does not boot."""


def start(host: Host, plan: LabPlan, node: NodePlan) -> None:
    """Give a machine its power. Raises CommandError."""
    name = domain_name(node)
    for _ in host.poll(STATE_TIMEOUT_S, 0.1):
        if lab_libvirt.virsh(host, plan, "domstate", name).out.strip() == "shut off":
            break
    # libvirt empties the file, whose end tells why the machine went down.
    console = f"{node.folder}/console.log"
    if host.exists(console):
        with open(f"{node.folder}/{EARLIER_CONSOLE}", "ab") as earlier:
            earlier.write(host.read_bytes(console))
    lab_libvirt.virsh(host, plan, "start", name)
    # libvirt has made the cables again, and joined all of them.
    network.set_links(host, plan, node, network.cut_links(host, node), is_joined=False)


def machines_have_kvm(host: Host, *, is_emulated: bool) -> bool:
    """Tell whether guests can run under KVM in the machines. An emulated processor has AMD's virtualization."""
    return is_emulated or any(host.exists(path) and host.read(path).strip() in ("1", "Y") for path in NESTING)


def domain_name(node: NodePlan) -> str:
    """Return what libvirt calls the machine of a node."""
    return f"{MACHINE_PREFIX}{node.name}"


def find_process(host: Host, node: NodePlan) -> int | None:
    """Return the process id of a node's machine; None if it has no power."""
    return next((pid for pid in host.pids() if is_machine(host, node, pid)), None)


def is_machine(host: Host, node: NodePlan, pid: int) -> bool:
    """Tell whether a process is a node's machine: a QEMU with its disk."""
    arguments = host.cmdline(pid)
    return (
        bool(arguments)
        and "qemu-system" in arguments[0]
        and any(f'"{disk_path(node)}"' in argument for argument in arguments)
    )


def disk_path(node: NodePlan) -> str:
    """Return the file with a machine's first disk, which Vagrant names after it."""
    return f"{os.path.dirname(node.folder)}/libvirt/images/{domain_name(node)}.img"


def missing_machines_error(host: Host, plan: LabPlan) -> str | None:
    """Tell that machines of a lab are gone from its libvirt, as by hand, or return None."""
    existing = lab_libvirt.virsh(host, plan, "list", "--all", "--name").out.split()
    wanted = [node.name for node in plan.nodes] + ([QUORUM_DEVICE] if plan.quorum_device else [])
    gone = [name for name in wanted if f"{MACHINE_PREFIX}{name}" not in existing]
    if not gone:
        return None
    return f"lab {plan.name}: machines missing: {', '.join(gone)} (kvmha lab down --name {plan.name} removes the rest)"


def start_quorum_device(host: Host, plan: LabPlan) -> None:
    """Give the machine with the quorum device its power, if the lab has one and it is off. Raises CommandError."""
    name = f"{MACHINE_PREFIX}{QUORUM_DEVICE}"
    if plan.quorum_device and lab_libvirt.virsh(host, plan, "domstate", name).out.strip() == "shut off":
        lab_libvirt.virsh(host, plan, "start", name)


def make_machines(host: Host, plan: LabPlan, box: VagrantBox, *, kvm: bool, progress: Progress) -> None:
    """Have Vagrant make the machines of a lab and provision them. Raises LabError, CommandError."""
    import json

    _add_box(host, plan, box, progress)
    for node in plan.nodes:
        os.makedirs(node.folder, exist_ok=True)
    _make_disks(host, plan)
    # YAML takes JSON as it is.
    settings = {
        "nodes": len(plan.nodes),
        "quorum_device": plan.quorum_device,
        "suite": plan.suite,
        "box": box.name,
        "driver": "kvm" if kvm else "qemu",
        "memory": MEMORY_MIB,
        "site": f"{plan.folder}/site",
        "prefix": MACHINE_PREFIX,
        "uri": lab_libvirt.uri(plan),
        "pool": f"{lab_libvirt.folder(plan)}/images",
        "consoles": plan.folder,
        "networks": "given",
        "boot_timeout": int(MAX_UP_S),
    }
    host.write(_settings_file(plan), json.dumps(settings, indent=1))
    run_vagrant(host, plan, "up", "--provider=libvirt", progress=progress)


def run_vagrant(host: Host, plan: LabPlan, *words: str, progress: Progress, phase: str = "machines") -> None:
    """Run vagrant(1) for the machines of a lab, and tell what it says. Raises LabError, CommandError."""
    last: list[str] = []
    begun = host.now()

    def each(line: str) -> None:
        # A line that is written over and over, as on a terminal, counts by its end.
        line = line.rpartition("\x1b[K")[2]
        with open(f"{plan.folder}/vagrant.log", "a", encoding="utf-8") as file:
            file.write(f"{host.now() - begun:7.1f} {line}\n")
        text = line.strip()
        if text and not NO_REASON.match(text):
            last[:] = [*last[-4:], RAISED_AT.sub("", text.removeprefix("==> "))]
            progress(phase, last[-1])

    try:
        code = command_output.run_by_line(
            host,
            *argv(plan, *words),
            on_line=each,
            timeout_s=CHECK_INTERVAL_S,
            env=environment(plan),
            is_alive=_make_alive_check(host, plan),
        )
    except (LabError, CommandTimeout) as error:
        raise LabError(f"vagrant {words[0]} failed: {error} (log: {_save_logs(host, plan)})") from None
    if code != 0:
        text = " ".join(last)[-400:]
        raise LabError(f"vagrant {words[0]} failed: {text} (log: {_save_logs(host, plan)})")


def _make_alive_check(host: Host, plan: LabPlan) -> Callable[[], bool]:
    """Return a function that returns True, or raises LabError if a machine has ended or all are silent for too long."""
    begun = last_output = host.now()
    size = 0
    last_seen: dict[str, float] = {}
    paths = [f"{plan.folder}/vagrant.log", *(f"{plan.folder}/{name}/console.log" for name in _machine_names(plan))]

    def is_alive() -> bool:
        nonlocal size, last_output
        now = host.now()
        before = size
        size = sum(os.path.getsize(path) for path in paths if os.path.exists(path))
        if size != before:
            last_output = now
        last_seen.update({node.name: now for node in plan.nodes if find_process(host, node) is not None})
        ended = [name for name, seen in last_seen.items() if now - seen >= ENDED_TIMEOUT_S]
        if ended:
            raise LabError(f"the virtual machine of {ended[0]} has ended, perhaps killed for lack of memory")
        if now - last_output >= SILENCE_TIMEOUT_S:
            raise LabError(f"no output from Vagrant or a machine for {SILENCE_TIMEOUT_S:g} s")
        if now - begun >= MAX_UP_S:
            raise LabError(f"not finished after {MAX_UP_S:g} s")
        return True

    return is_alive


def _machine_names(plan: LabPlan) -> tuple[str, ...]:
    return (*(node.name for node in plan.nodes), QUORUM_DEVICE)


def argv(plan: LabPlan, *words: str) -> tuple[str, ...]:
    """Return the command that runs vagrant(1) where it reaches the machines of a lab."""
    return network.enter_argv(plan, "vagrant", *words)


def environment(plan: LabPlan) -> dict[str, str]:
    """Return what vagrant(1) needs to know; all that it writes goes below the folder of the lab."""
    folder = f"{plan.folder}/vagrant"
    return {
        MARK: plan.folder,
        "KVMHA_VAGRANT": _settings_file(plan),
        "HOME": folder,
        "VAGRANT_HOME": f"{folder}/home",
        "VAGRANT_DOTFILE_PATH": f"{folder}/machines",
        "VAGRANT_CWD": data_files.find_folder("vagrant"),
        "VAGRANT_DEFAULT_PROVIDER": "libvirt",
        "VAGRANT_NO_COLOR": "1",
        "VAGRANT_CHECKPOINT_DISABLE": "1",
        "VAGRANT_BOX_UPDATE_CHECK_DISABLE": "1",
    }


def _add_box(host: Host, plan: LabPlan, box: VagrantBox, progress: Progress) -> None:
    """Let a lab's Vagrant have the boxes of all labs, and this one among them."""
    boxes = f"{cache_folder()}/boxes"
    home = f"{plan.folder}/vagrant/home"
    os.makedirs(boxes, exist_ok=True)
    os.makedirs(home, exist_ok=True)
    if not os.path.islink(f"{home}/boxes"):
        os.symlink(boxes, f"{home}/boxes")
    with Lock(host, f"{cache_folder()}/boxes.lock", timeout_s=UP_TIMEOUT_S, busy_message="another run is adding a box"):
        # Machines are given their kernel from the box at every boot.
        settings = [f"{state_folder()}/{name}/vagrant/lab.yaml" for name in host.list_names(state_folder())]
        used = " ".join(host.read(path) for path in settings if host.exists(path))
        for name in host.list_names(boxes):
            if name.startswith(f"kvmha-{box.suite}-") and name != box.name and name not in used:
                shutil.rmtree(f"{boxes}/{name}")
        if box.name not in host.list_names(boxes):
            run_vagrant(host, plan, "box", "add", "--name", box.name, box.file, progress=progress)


def _make_disks(host: Host, plan: LabPlan) -> None:
    """Put the disks of the machines, sparse files, where they are looked for, and among them the site.

    By ssh the site takes minutes where the processor is emulated.
    """
    folder = f"{lab_libvirt.folder(plan)}/images"
    os.makedirs(folder, exist_ok=True)
    sizes = {f"{domain_name(node)}-data.img": DATA_MIB for node in plan.nodes}
    for name, mib in {**sizes, f"{MACHINE_PREFIX}sbd.img": SBD_MIB}.items():
        with open(f"{folder}/{name}", "wb") as file:
            file.truncate(mib * 1024**2)
    os.rename(f"{plan.folder}/site/site.tar", f"{folder}/{MACHINE_PREFIX}site.img")


def _save_logs(host: Host, plan: LabPlan) -> str:
    """Copy what Vagrant, QEMU and the machines' consoles said to where it outlives the lab, and return the path."""
    parts = [host.read(f"{plan.folder}/vagrant.log")]
    for name in _machine_names(plan):
        logs = {
            "the log of QEMU": f"{lab_libvirt.folder(plan)}/log/qemu/{MACHINE_PREFIX}{name}.log",
            "the console": f"{plan.folder}/{name}/console.log",
        }
        for title, path in logs.items():
            if host.exists(path):
                text = host.read_bytes(path).decode("utf-8", "replace")
                # QEMU's log begins with its command line, thousands of characters.
                text = "".join(line for line in text.splitlines(keepends=True) if not line.endswith("\\\n"))
                parts.append(f"\n---- {title} of {name} ends with:\n{text[-LOG_CHARACTERS:]}")
    path = f"{cache_folder()}/vagrant-{plan.name}.log"
    host.write(path, "".join(parts))
    return path


def _settings_file(plan: LabPlan) -> str:
    return f"{plan.folder}/vagrant/lab.yaml"
