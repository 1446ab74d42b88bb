"""Judge a guest by its service, over several monitors of depth 20.

Invariant: a guest counts as failed only if its service has answered these probes once, and has then failed in two
monitors or more, for the whole timeout, with no other cause in sight, and if restarts have not proved useless. Until
then it is degraded.
"""

from __future__ import annotations

import contextlib

from kvmha.errors import UserError
from kvmha.host import CommandError, CommandTimeout
from kvmha.ocf import codes, state_file
from kvmha.policy.guests import guest_state, service_check
from kvmha.resources.virtual_domain.monitoring import last_reset, service_probes
from kvmha.resources.virtual_domain.monitoring.service_probes import Finding
from kvmha.tools.qemu import qemu_memory, qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain

STATE_FILE = service_check.FAILING_FILE
"""Exists while the service fails. Of the process ``pid``: ``began``, the first failure, by the wall clock; ``since``,
the first of those without another cause, by the node's own; ``status_at`` and ``status_changes``, of libvirt's status
file; ``outcome``. ``restarts`` outlives the process, for a node without a cluster."""

FAILED = "failed"
GIVEN_UP = "given-up"

RESERVE_S = 6.0
"""Seconds of a monitor that the probes may not use: the storage, the cluster and other guests are asked after them."""

# For how long at most, and how often, the monitor that decides repeats the probes.
CONFIRM_S = 30.0
RETRY_S = 1.0

BOOT_ANSWER_S = 5.0
"""Seconds for the probes while their failure counts for nothing."""

MOST_REBOOTS = 5
"""Resets that begin the time to boot again, in one run of failures."""

ANSWER_S = 3.0
"""Seconds for an answer of a storage, and for those of the cluster and other guests."""


class ServiceCheck:
    """One monitor's look at the service of a guest that runs as this process."""

    def __init__(self, agent: VirtualDomain, guest: GuestIdentity, pid: int) -> None:
        self._agent = agent
        self._host = agent.host
        self._guest = guest
        self._pid = pid
        self._stored = state_file.read(agent.host, STATE_FILE, agent.env.instance)
        is_own = self._stored.get("pid") == str(pid)
        self._run = dict(self._stored) if is_own else {"pid": str(pid), "restarts": self._stored.get("restarts", "")}
        self._timeout_s = max((agent.env.timeout or agent.time_left()) - service_check.MONITOR_SLACK_S, 1.0)
        self._boot_s = int(agent.param("boot_timeout"))
        uuid = qemu_process.complete_identity(agent.host, guest).uuid
        self._digest = service_check.digest_probes(uuid, service_probes.list_probes(agent))
        self._asked_at = agent.host.now()
        self._is_due = self._asked_at - float(self._run.get("since", "inf")) >= self._timeout_s

    def run(self) -> Finding:
        """Ask the service, and return what follows for the guest."""
        is_starting = self._is_starting()
        finding = self._probe_briefly() if is_starting else self._probe()
        if finding.code == codes.ERR_GENERIC and is_starting:
            return Finding()
        if finding.code == codes.ERR_GENERIC:
            return self._judge_failure(finding)
        if finding.code == codes.DEGRADED:
            self._run.pop("since", None)
        elif "awaited" in self._note_answer():
            from kvmha.resources.virtual_domain.starting import boot_mark

            boot_mark.note_answer(self._agent, self._pid)
        if self._stored:
            self._store(is_over=finding.code == codes.SUCCESS)
        return finding

    def _probe_briefly(self) -> Finding:
        """Make the probes of a guest that boots. Pacemaker starts no failover until the first monitor has ended."""
        left = self._agent.time_left()
        return service_probes.run_probes(self._agent, self._guest.label, max(left - BOOT_ANSWER_S, left * 0.1))

    def _probe(self) -> Finding:
        """Make the probes; before a decision again and again, as two monitors may have met two short outages."""
        agent = self._agent
        reserve = min(RESERVE_S, agent.time_left() * 0.6)
        is_deciding = self._is_due and "outcome" not in self._run
        until = self._asked_at + (min(self._timeout_s, agent.env.interval, CONFIRM_S) if is_deciding else 0.0)
        while True:
            finding = service_probes.run_probes(agent, self._guest.label, reserve)
            if finding.code != codes.ERR_GENERIC or self._host.now() >= until or agent.time_left(reserve) < 2 * RETRY_S:
                return finding
            self._host.sleep(RETRY_S)

    def _judge_failure(self, failure: Finding) -> Finding:
        run = self._run
        detail = failure.detail
        run.setdefault("began", f"{self._host.wall_clock():.0f}")
        if run.get("outcome") == GIVEN_UP:
            self._note_restarts(service_check.MOST_RESTARTS)
        elif excuse := self._find_excuse():
            run.pop("since", None)
            return self._tolerate(f", {excuse}: {detail}")
        elif not self._is_due:
            run.setdefault("since", f"{self._asked_at:.3f}")
            return self._tolerate(f": {detail}")
        elif "outcome" not in run:
            self._decide(detail)
        if run["outcome"] == GIVEN_UP:
            return self._tolerate(f", and {service_check.MOST_RESTARTS} restarts have not helped: {detail}")
        self._store()
        return failure

    def _tolerate(self, text: str) -> Finding:
        self._store()
        return Finding(code=codes.DEGRADED, reason=f"{self._guest.label}: service fails{text}")

    def _store(self, *, is_over: bool = False) -> None:
        """Write the state file if it has changed. A full /run is not the guest's fault."""
        with contextlib.suppress(OSError):
            if is_over:
                state_file.remove(self._host, STATE_FILE, self._agent.env.instance)
            elif {name: value for name, value in self._run.items() if value} != self._stored:
                state_file.write(self._host, STATE_FILE, self._agent.env.instance, self._run)

    # ------------------------------------------------------------- the first answer

    def _has_answered_here(self) -> bool:
        noted = state_file.read(self._host, service_check.ANSWERED_FILE, self._agent.env.instance)
        return noted.get("answered") == self._digest

    def _note_answer(self) -> dict[str, str]:
        """Note that the probes are right, and return what was noted; kvmha cluster watch tells the other nodes."""
        noted = state_file.read(self._host, service_check.ANSWERED_FILE, self._agent.env.instance)
        if noted.get("answered") != self._digest:
            with contextlib.suppress(OSError):
                values = {**noted, "answered": self._digest}
                state_file.write(self._host, service_check.ANSWERED_FILE, self._agent.env.instance, values)
        return noted

    def find_doubt_of_probe(self) -> str:
        """Return why the probe itself may be wrong; nothing if it has answered on any node."""
        if self._has_answered_here():
            return ""
        from kvmha.store.blocks import ANSWERED
        from kvmha.tools.pacemaker import crm_attribute

        name = ANSWERED.name_of(self._agent.env.instance)
        try:
            recorded = crm_attribute.read_property(self._host, name, timeout=self._answer_s())
        except CommandError:
            return "but the cluster does not say whether it has ever answered"
        if recorded != self._digest:
            return "and has never answered (is its probe right?)"
        self._note_answer()
        return ""

    # ------------------------------------------------------------- other causes

    def _is_starting(self) -> bool:
        """Tell whether the guest has run for less than boot_timeout. The first monitor follows its start at once."""
        wait = state_file.read(self._host, guest_state.WAIT_FILE, self._agent.env.instance)
        if wait.get("pid") == str(self._pid):
            return self._host.now() - float(wait["until"]) < self._boot_s
        return 0 < qemu_memory.process_age_s(self._host, self._pid) < self._boot_s

    def _find_excuse(self) -> str:
        """Return a cause of the failure that a restart would not end, or nothing.

        The cluster keeps the first reason for as long as the exit code stays, so the words have to stay true.
        """
        if self._is_being_installed():
            return "but its installer is still in its drive"
        if doubt := self.find_doubt_of_probe():
            return doubt
        if self._may_have_rebooted():
            return "perhaps since a reboot"
        fault = self._agent.find_outer_fault(self._guest) or self._find_cut_network() or self._find_silent_guests()
        if not fault and self._is_due:
            fault = self._agent.find_shared_fault(self._guest)
        return f"but {fault}" if fault else ""

    def _is_being_installed(self) -> bool:
        from kvmha.tools.domain import DomainXmlError, boot_order

        with contextlib.suppress(DomainXmlError):
            status = qemu_process.read_status_xml(self._host, self._guest)
            return boot_order.has_installer(qemu_process.parse_definition(status))
        return False

    def _find_cut_network(self) -> str:
        """Return why a card of the guest does not lead out of this node; the watch mends that, or migrates it."""
        from kvmha.tools.network import guest_ports

        status_xml = qemu_process.read_status_xml(self._host, self._guest)
        return guest_ports.why_unreachable(self._host, status_xml, timeout=self._answer_s())

    def _may_have_rebooted(self) -> bool:
        """Tell whether the guest may have been reset within boot_timeout."""
        run = self._run
        status_at = last_reset.read_time(self._host, self._agent.env.instance, self._guest, self._pid)
        changes = int(run.get("status_changes", "0"))
        if repr(status_at) != run.get("status_at") and changes < MOST_REBOOTS:
            # By the node's own clock, so that a step of the wall clock makes no endless boot.
            reset_at = self._host.now() - max(self._host.wall_clock() - status_at, 0.0)
            run.update(status_at=repr(status_at), status_changes=str(changes + 1), reset_at=f"{reset_at:.1f}")
        return self._host.now() - float(run["reset_at"]) < self._boot_s

    def _find_silent_guests(self) -> str:
        from kvmha.tools.libvirt import import_binding

        try:
            import_binding()
            # Only now, as libvirt's binding has made the libraries of this node known.
            from kvmha.resources.virtual_domain.starting.awaited_guests import AwaitedGuests

            needed = AwaitedGuests(self._agent, is_for_failure=True)
            silent = needed.find_silent(min(ANSWER_S, self._agent.time_left() / 3))
        except CommandTimeout:
            return "the cluster does not say which guests it needs"
        except (CommandError, UserError, ImportError):
            # No cluster runs here, or only the agent is installed.
            return ""
        return f"it needs {', '.join(silent)}" if silent else ""

    # ----------------------------------------------------------------- restarts

    def _decide(self, detail: str) -> None:
        """Record whether the guest is restarted; if not, send an alert."""
        from kvmha.resources.virtual_domain import guest_alert
        from kvmha.resources.virtual_domain.monitoring import restart_count
        from kvmha.store.attributes import SERVICE_RESTARTS

        most = service_check.MOST_RESTARTS
        own_note = self._run.get("restarts", "")
        began = float(self._run["began"])
        count = restart_count.read(self._agent, SERVICE_RESTARTS, own_note, failed_at=began)
        self._run["outcome"] = FAILED if count < most else GIVEN_UP
        self._note_restarts(min(count + 1, most))
        if self._run["outcome"] == GIVEN_UP:
            sentence = f"its service fails after {most} restarts, and the guest is not restarted again: {detail}"
            guest_alert.send(self._agent, "service-down", f"{self._guest.label}: {sentence}")

    def _note_restarts(self, count: int) -> None:
        from kvmha.resources.virtual_domain.monitoring import restart_count
        from kvmha.store.attributes import SERVICE_RESTARTS

        self._run["restarts"] = restart_count.note(self._agent, SERVICE_RESTARTS, count)

    def _answer_s(self) -> float:
        return max(min(ANSWER_S, self._agent.time_left() / 3), 0.1)
