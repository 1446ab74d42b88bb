"""Find what holds a replica's devices open: processes, mounts, other block devices, swap."""

from __future__ import annotations

import functools

from kvmha import COPY_MARK, DRBD_MAJOR
from kvmha.host import SIGKILL, read_or_empty
from kvmha.policy.values.formats import format_first

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.ocf.agent import Agent
    from kvmha.policy.drbd.replica import Replica

NAMED_OPENERS = 3
"""The number of openers that a message names."""


def describe_openers(agent: Agent, replica: Replica) -> str:
    """Return a phrase that names what holds the devices open; empty if nothing is found."""
    openers = [opener for minor in replica.minors for opener in find_openers(agent.host, minor)]
    return f"held open by {format_first(openers, NAMED_OPENERS)}" if openers else ""


def end_copies(agent: Agent, replica: Replica) -> None:
    """End kvmha's own copies from or to the devices. They can take hours, and the node would be fenced for them."""

    def is_copy(pid: int) -> bool:
        return is_open_in(agent.host, pid, replica) and COPY_MARK in agent.host.cmdline(pid)

    for pid in filter(is_copy, sorted(agent.host.pids())):
        agent.report.log(f"{replica.resource}: ending kvmha's copy of a disk (pid {pid}) to demote", warning=True)
        agent.host.kill(pid, SIGKILL, still=functools.partial(is_copy, pid), wait=0.0)


def find_descriptor(host: Host, replica: Replica) -> str:
    """Return the path in /proc of a descriptor that a process has on one of the devices; empty if there is none."""
    paths = (f"/proc/{pid}/fd/{name}" for pid in host.pids() for name in host.list_names(f"/proc/{pid}/fd"))
    return next((path for path in paths if any(_is_device(host, path, minor) for minor in replica.minors)), "")


def has_guest(host: Host, replica: Replica) -> bool:
    """Tell whether a guest's QEMU has one of the devices open."""
    from kvmha.tools.qemu import qemu_process

    return any(is_open_in(host, pid, replica) for pid in qemu_process.find_all_processes(host))


def is_open_in(host: Host, pid: int, replica: Replica) -> bool:
    """Tell whether a process has one of the devices open."""
    return any(_has_open(host, pid, minor) for minor in replica.minors)


def find_openers(host: Host, minor: int) -> list[str]:
    """Return what holds a device open."""
    number = f"{DRBD_MAJOR}:{minor}"
    return [*_mounts(host, number), *_swaps(host, minor), *_holders(host, number), *_processes(host, minor)]


def _mounts(host: Host, number: str) -> list[str]:
    """Return the mounts of a device; a mount holds it open without any process."""
    lines = [line.split() for line in read_or_empty(host, "/proc/1/mountinfo").splitlines()]
    # The third word is the device, the fifth the place (proc_pid_mountinfo(5)).
    places = [fields[4] for fields in lines if len(fields) > 4 and fields[2] == number]
    return [f"the mount at {place}" for place in places]


def _swaps(host: Host, minor: int) -> list[str]:
    lines = read_or_empty(host, "/proc/swaps").splitlines()[1:]
    return ["swap" for line in lines if line.split()[:1] == [f"/dev/drbd{minor}"]]


def _holders(host: Host, number: str) -> list[str]:
    """Return the block devices that are made of this one, and the loop devices on it."""
    holders = host.list_names(f"/sys/dev/block/{number}/holders")
    devices = [f"the device {read_or_empty(host, f'/sys/block/{name}/dm/name').strip() or name}" for name in holders]
    path = f"/dev/drbd{number.partition(':')[2]}"
    loops = [name for name in host.list_names("/sys/block") if name.startswith("loop")]
    on_it = [name for name in loops if read_or_empty(host, f"/sys/block/{name}/loop/backing_file").strip() == path]
    return [*devices, *(f"the device {name}" for name in on_it)]


def _processes(host: Host, minor: int) -> list[str]:
    processes = []
    for pid in sorted(host.pids()):
        if _has_open(host, pid, minor):
            program = (host.cmdline(pid) or ("?",))[0].rpartition("/")[2]
            processes.append(f"{program} (pid {pid})")
    return processes


def _has_open(host: Host, pid: int, minor: int) -> bool:
    return any(_is_device(host, f"/proc/{pid}/fd/{name}", minor) for name in host.list_names(f"/proc/{pid}/fd"))


def _is_device(host: Host, path: str, minor: int) -> bool:
    # The name first: to follow the descriptor may block for ever on a file server that is away.
    if not host.link(path).startswith("/dev/"):
        return False
    try:
        return host.device_number(path) == (DRBD_MAJOR, minor)
    except OSError:
        return False
