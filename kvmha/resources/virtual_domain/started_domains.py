"""State files of the guests that run on this node: which resource started which domain.

The files lie below /run: they do not survive a reboot, as the guests do not.
"""

from __future__ import annotations

from kvmha.policy.guests.guest import GuestIdentity, GuestState
from kvmha.policy.guests.guest_state import RESUMED_FILE
from kvmha.record import Record
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

FOLDER = "/run/kvmha/VirtualDomain"


class StartedDomain(Record):
    """The content of a state file."""

    source: str
    """The resource's parameter: the path of the definition, or a persistent domain's name or UUID."""
    guest: GuestIdentity
    is_starting: bool = False
    """Libvirt was asked to start the guest, and its answer has not been seen."""
    digest: str = ""
    """SHA-256 of the definition as libvirt had it at the start; empty if the definition is not saved at the stop."""
    wrong: str = ""
    """Errors in parameters that were changed while the guest runs; its next start will be refused for them."""
    disks: str = ""
    """Its disks when they were those of its definition, as qemu_process.read_disks returns them; empty if not known."""
    is_stale: bool = False
    """migrate_to has paused it, as the target may have run it: its memory may be older than its disks."""


def read(host: Host, instance: str) -> StartedDomain | None:
    """Return the domain that a resource has started here, or None."""
    try:
        return parse(host.read(f"{FOLDER}/{instance}"))
    except OSError:
        return None


def forget_resume(host: Host, instance: str) -> None:
    """Note that a guest runs, so that it is resumed after its next I/O error too. A healthy monitor loads no more."""
    if host.exists(f"/run/kvmha/{RESUMED_FILE}/{instance}"):
        from kvmha.ocf import state_file

        state_file.discard(host, RESUMED_FILE, instance)


def parse(text: str) -> StartedDomain | None:
    """Return what a state file says; None if it names no guest."""
    values = {}
    for line in text.split("\n"):
        key, _, value = line.partition("=")
        values[key] = value
    guest = GuestIdentity(name=values.get("name", ""), uuid=values.get("uuid", ""))
    if not guest.label:
        return None
    return StartedDomain(
        source=values.get("source", ""),
        guest=guest,
        is_starting="starting" in values,
        digest=values.get("digest", ""),
        wrong=values.get("wrong", ""),
        disks=values.get("disks", ""),
        is_stale="stale" in values,
    )


def write(host: Host, instance: str, started: StartedDomain) -> None:
    """Write the state file of a resource. Raises OSError."""
    from kvmha.ocf import state_file

    guest = started.guest
    text = f"source={started.source}\nname={guest.name}\nuuid={guest.uuid}\n"
    if started.digest:
        text += f"digest={started.digest}\n"
    if started.wrong:
        text += f"wrong={' '.join(started.wrong.split())}\n"
    if started.disks:
        text += f"disks={started.disks}\n"
    if started.is_stale:
        text += "stale=1\n"
    state_file.write_text(host, f"{FOLDER}/{instance}", text + ("starting=1\n" if started.is_starting else ""))


def try_write(host: Host, instance: str, started: StartedDomain) -> None:
    """Write it if that can be done. A guest that runs is found without it, and must not fail for it."""
    try:
        write(host, instance, started)
    except OSError:
        pass


def is_paused_as_stale(host: Host, instance: str, state: GuestState | None) -> bool:
    """Tell whether a guest is in the pause of migrate_to, which libvirt takes for an administrator's."""
    started = read(host, instance) if state is not None and (state.state, state.reason) == ("paused", "user") else None
    return started is not None and started.is_stale


def digest_disks(disks: str) -> str:
    """Return what stands for the ``disks`` of a state file in the mark of a migrating guest."""
    import hashlib

    return hashlib.sha256(disks.encode(errors="replace")).hexdigest() if disks else ""


def find_arrived(host: Host, instance: str) -> GuestIdentity | None:
    """Return the guest that was migrated here for this resource, by the mark in its metadata, or None."""
    guest = qemu_process.find_marked_guest(host, instance.partition(":")[0])
    if guest is None or any(qemu_process.is_same_guest(guest, other.guest) for other in read_others(host, instance)):
        return None
    return guest


def forget(host: Host, instance: str) -> None:
    """Remove the state file of a resource, if that can be done: one that stays only names a guest to look for."""
    try:
        host.remove(f"{FOLDER}/{instance}")
    except OSError:
        pass


def read_others(host: Host, instance: str) -> list[StartedDomain]:
    """Return the domains that the other resources have started on this node."""
    started = [read(host, name) for name in host.list_names(FOLDER) if name != instance]
    return [other for other in started if other is not None]
