"""Pause a guest, and resume it, through the libvirt of its node; the cluster goes on counting it as running.

Invariant: a pause never makes the cluster restart the guest, and no guest is resumed whose pause protects its disks.
"""

from __future__ import annotations

from typing import Literal

from kvmha.actions.admission import libvirt_access
from kvmha.actions.command_frame.frame import Operation, operate
from kvmha.actions.guest_config.change import find_guest
from kvmha.actions.guest_data.guest_shutdown import RESUMABLE
from kvmha.actions.guest_data.running_guest import find_identity
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.guests.run_states import gather_run_states
from kvmha.host import CommandError, Host
from kvmha.policy.cluster.claims import CONTROL
from kvmha.policy.guests import guest_state, run_state
from kvmha.record import Record
from kvmha.remedy import about, advise, parse_subject
from kvmha.tools.libvirt.disk_changes import SWITCH_URI
from kvmha.tools.qemu import qemu_process


class PauseChange(Record):
    """What became of a guest; in a dry run, what would."""

    guest: str
    result: Literal["paused", "resumed", "unchanged"]
    node: str


def pause_guest(host: Host, name: str, *, is_dry_run: bool) -> PauseChange:
    """Have a guest's processors stand still. Raises UserError, CommandError."""
    remedy = "it may be paused: " + advise(f"kvmha guest resume {name}", "resumes it")
    with operate(host, "guest pause", name, kind=CONTROL, remedy=remedy, is_dry_run=is_dry_run) as operation:
        guest = _ActiveGuest(host, name, operation)
        if guest.run_state == run_state.WAITING:
            raise UserError(
                about(name, "waits for other guests, and is resumed when they answer (pause it after that)")
            )
        if (guest.seen.state, guest.seen.reason) == ("paused", "user"):
            if guest.waits_for_room() and operation.proceed():
                guest.libvirt.mark_no_room(guest.identity)
            return PauseChange(guest=name, result="unchanged", node=guest.node)
        if guest.seen.state not in guest_state.AWAKE:
            raise UserError(about(name, f"is {run_state.describe_state(guest.seen)} (expected a guest that runs)"))
        if guest.params.get("on_paused") == guest_state.FAILED:
            remedy = "run " + advise(f"kvmha guest set {name} options.on_paused=degraded") + " first"
            raise UserError(about(name, "not paused: with on_paused=failed the cluster would restart it"), remedy)
        if guest.as_node:
            raise UserError(
                about(name, f"not paused: it is the guest node {guest.as_node}, so the cluster would restart it")
            )
        if operation.proceed():
            if guest.waits_for_room():
                guest.libvirt.mark_no_room(guest.identity)
            if guest.has_shutdown_mark():
                guest.libvirt.mark_shutdown(guest.identity)
            guest.libvirt.suspend(guest.identity)
    return PauseChange(guest=name, result="paused", node=guest.node)


def resume_guest(host: Host, name: str, *, is_dry_run: bool) -> PauseChange:
    """Have a guest go on that is paused, asleep, or waits for others. Raises UserError, CommandError."""
    with operate(host, "guest resume", name, kind=CONTROL, is_dry_run=is_dry_run) as operation:
        guest = _ActiveGuest(host, name, operation)
        seen = guest.seen
        libvirt = guest.libvirt
        if seen.state in guest_state.AWAKE:
            return PauseChange(guest=name, result="unchanged", node=guest.node)
        is_asleep = seen.state == "pmsuspended"
        if not is_asleep and (seen.state != "paused" or seen.reason not in RESUMABLE):
            raise UserError(
                about(name, f"cannot be resumed: it is {run_state.describe_state(seen)}"),
                "see " + advise(f"kvmha log --guest {name}"),
            )
        if SWITCH_URI in (libvirt.live_definition(guest.identity) or ""):
            raise UserError(about(name, "is paused for the move of a disk (its monitor resumes it within a minute)"))
        if operation.proceed():
            (libvirt.wake if is_asleep else libvirt.resume)(guest.identity)
    return PauseChange(guest=name, result="resumed", node=guest.node)


class _ActiveGuest:
    """A guest that has a process on one node, and with which the cluster does nothing now. Raises UserError."""

    def __init__(self, host: Host, name: str, operation: Operation) -> None:
        live = LiveCluster(host).require()
        operation.check_unfinished(live.document)
        configured = live.records.effective(find_guest(live.records, name))
        self.params = configured.params
        self.as_node = configured.meta.get("remote-node", "")
        self.run_state, remark = gather_run_states(live).get(name, (run_state.STOPPED, ""))
        start = f"kvmha guest start {name}"
        if self.run_state == run_state.STOPPED:
            raise UserError(about(name, "does not run"), advise(start, "starts it"))
        if self.run_state == run_state.TWICE:
            raise UserError(
                about(name, "runs on more than one node"), advise("kvmha status", "shows which copy to end")
            )
        if self.run_state == run_state.BLOCKED:
            raise UserError(about(name, "a failure has blocked it"), advise(start, "clears that"))
        if self.run_state == run_state.FROZEN:
            raise UserError(parse_subject(remark))
        resource = live.status.resource(name)
        # A guest's first monitor is shown as under way.
        if resource is None or self.run_state not in (run_state.RUNNING, "monitoring", *run_state.STANDSTILLS):
            raise UserError(
                about(name, f"is {self.run_state}"), "expected a guest that runs", "see " + advise("kvmha status")
            )
        if len(resource.nodes) != 1:
            raise UserError(about(name, "does not run"), advise(start, "starts it"))
        self.node = resource.nodes[0]
        self.libvirt = libvirt_access.connect(host, libvirt_access.node_uri(host, self.params, self.node))
        try:
            domain = self.libvirt.domain(find_identity(host, live.records, name))
        except CommandError as error:
            raise UserError(about(name, f"cannot be reached on {self.node}: {error}")) from None
        if domain is None or not domain.is_active:
            raise UserError(about(name, f"libvirt on {self.node} does not run it"), "see " + advise("kvmha status"))
        self.identity = domain.identity
        self.seen = domain.seen

    def has_shutdown_mark(self) -> bool:
        """Tell whether a command that has died was shutting it down, for which kvmha cluster watch would resume it."""
        return bool(qemu_process.parse_shutdown_mark(self.libvirt.live_definition(self.identity) or ""))

    def waits_for_room(self) -> bool:
        """Tell whether kvmha cluster watch has paused it for a full pool, and would resume it."""
        return bool(qemu_process.parse_no_room_mark(self.libvirt.live_definition(self.identity) or ""))
