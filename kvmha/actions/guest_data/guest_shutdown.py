"""Shut a guest down on a person's request, before the cluster is told to stop it.

Pacemaker's stop cannot give up: it ends the guest within its timeout, or the node is fenced. So the guest is asked
first, while the cluster still runs and protects it. Its QEMU stays, paused, and the stop then ends an empty machine.
A guest that shuts down when nobody waits any more boots again.

Invariant: a guest has SHUTDOWN_MARK from the first press of its power button on. Its monitors then take neither its
silence nor its pause for a failure, and kvmha cluster watch resumes it if the command has died.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from kvmha import running_command
from kvmha.actions.admission import libvirt_access, safety
from kvmha.actions.command_frame.frame import Operation, UnfinishedError
from kvmha.actions.command_frame.progress import Say
from kvmha.actions.guest_data.freeze import has_agent
from kvmha.actions.guest_data.running_guest import find_identity
from kvmha.cluster.facts.records import ADDRESS_AGENTS, GUEST_AGENTS
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.host.interruption import Undisturbed
from kvmha.policy.guests import guest_state
from kvmha.policy.guests.guest import GuestState
from kvmha.policy.timing import STOP_RESERVE_S
from kvmha.remedy import about, advise, with_remedy
from kvmha.tools.libvirt import LibvirtError, kept_shutdown
from kvmha.tools.libvirt.kept_shutdown import KeptShutdown
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.agent_names import GUEST_AGENT
from kvmha.tools.pacemaker.cib import Document, move_constraint, target_role
from kvmha.tools.qemu import qemu_process

LEAST_WAIT_S = 180.0
"""Seconds for which a guest is waited for, unless the timeout of its stop is longer."""

CALL_LIMIT_S = 30.0

DEFAULT_STOP_S = 20.0
"""Pacemaker's timeout of an operation that names none."""

SHELL_AGENT_RESERVE_S = 5.0
"""Seconds before the timeout at which ocf:heartbeat:VirtualDomain cuts the power."""

NOT_STOPPED = "the cluster does not stop it, and it boots again if it shuts down; the same command continues"

RESUMABLE = ("user", "from snapshot", "ioerror")
"""libvirt's reasons for a pause that a person may end. The others belong to an operation, or to a failure."""


class NotShutDownError(UnfinishedError):
    """The guest has not shut down, and the cluster was told nothing."""


def advise_power_cut(*words: str) -> str:
    """Return the remedy of a command of kvmha that does not ask the guest."""
    return advise(("kvmha", *words), "cuts its power", condition="if it cannot shut down:")


class GuestShutdown:
    """The shutdown of a guest that runs on a node; ``power_cut`` is the remedy for one that does not shut down."""

    def __init__(self, host: Host, live: Document, name: str, node: str, *, power_cut: str) -> None:
        self._host = host
        self._live = live
        self._name = name
        self._node = node
        self._power_cut = power_cut
        resource = live.records.resource(name)
        assert resource is not None, "it runs on a node"
        self._resource = live.records.effective(resource)
        stop = live.records.operation(resource, "stop")
        timeout_ms = cib.parse_timeout_ms(stop.timeout) if stop is not None else None
        self._stop_s = timeout_ms / 1000 if timeout_ms else DEFAULT_STOP_S
        self._is_being_stopped = target_role.is_stopped(live.records, resource)
        self._identity = find_identity(host, live.records, name)
        uri = libvirt_access.node_uri(host, self._resource.params, node)
        self._libvirt = KeptShutdown(host, uri, lambda: CALL_LIMIT_S)
        self._number: int | None = None
        """The run that has the mark."""
        self.is_down = False
        """Its system has shut down, whatever libvirt logs of the end of its QEMU."""

    def refuse_paused(self) -> None:
        """Raise UserError for a guest that would only lose its power, although its system can go on."""
        if self._describe_own_stop():
            return
        # Why libvirt does not answer is told by the attempt.
        with contextlib.suppress(LibvirtError):
            state = self._query_state()
            if state is not None and self._is_held_up(state):
                raise UserError(
                    about(self._name, f"is paused ({state.reason}), so it cannot shut down"),
                    self._advise_resume(state),
                    self._power_cut,
                )

    @contextlib.contextmanager
    def shut_down(self, say: Say, *, cuts_power: bool = False) -> Iterator[None]:
        """Have the guest shut down, or with ``cuts_power`` only halt it; the body has the cluster stop it.

        If the cluster does not, the guest runs again. This needs a command's frame. Raises NotShutDownError.
        """
        try:
            with self._giving_up():
                own_stop = self._describe_own_stop()
                if cuts_power and (not own_stop or self._is_being_stopped):
                    say(f"{self._name}: cutting its power on {self._node}")
                    self._halt()
                elif own_stop:
                    say(f"{self._name}: {own_stop}")
                else:
                    self._request_shutdown(say)
            yield
        finally:
            # Where that fails, kvmha cluster watch does it.
            with Undisturbed(), contextlib.suppress(CommandError, UserError):
                if self._is_same_run() and LiveCluster(self._host).is_at_rest():
                    self._libvirt.call_off_shutdown(self._identity)

    @contextlib.contextmanager
    def _giving_up(self) -> Iterator[None]:
        """Take the mark back after an error, and tell the command's frame what is left then."""
        operation: Operation = running_command.operation.get()
        had_changed = operation.has_changed
        remedy = operation.remedy
        operation.remedy = NOT_STOPPED
        try:
            yield
        except BaseException as error:
            with Undisturbed(), contextlib.suppress(LibvirtError):
                if self._is_same_run():
                    self._libvirt.call_off_shutdown(self._identity)
            self._number = None
            if not isinstance(error, (LibvirtError, NotShutDownError)):
                raise
            operation.remedy = remedy
            if not had_changed:
                operation.note_reverted()
            if isinstance(error, NotShutDownError):
                raise
            problem = about(self._name, f"cannot be shut down on {self._node}: {error}")
            raise NotShutDownError(with_remedy(problem, self._power_cut)) from None
        operation.remedy = remedy

    def _describe_own_stop(self) -> str:
        """Return what the cluster's stop does to a guest that is not asked before it; nothing for any other."""
        params = self._resource.params
        if cib.is_true(params.get("force_stop", "")):
            return f"cutting its power on {self._node} (force_stop is set)"
        if params.get("snapshot"):
            return f"saving its memory on {self._node}"
        is_own = self._resource.agent == GUEST_AGENT
        if is_own and not self._is_being_stopped and not self._has_to_stop_last():
            return ""
        reserve_s = min(STOP_RESERVE_S, self._stop_s * 0.4) if is_own else SHELL_AGENT_RESERVE_S
        return f"the cluster shuts it down on {self._node}, and cuts its power after {self._stop_s - reserve_s:.0f} s"

    def _has_to_stop_last(self) -> bool:
        """Tell whether resources run in it or need it for their own stop, whose failure would fence a node."""
        live = self._live.records
        orders = (order for order in live.orders if order.kind != "Optional" and order.score != "0")
        own = (order for order in orders if order.first == self._name and order.first_action in ("", "start"))
        later = filter(None, (live.resource(order.then) for order in own))
        has_users = any(resource.agent not in (*ADDRESS_AGENTS, *GUEST_AGENTS) for resource in later)
        return has_users or "remote-node" in self._resource.meta

    def _query_state(self) -> GuestState | None:
        domain = self._libvirt.domain(self._identity)
        if domain is None or not domain.is_active:
            return None
        self._identity = domain.identity
        return domain.seen

    def _query_definition(self) -> str:
        return self._libvirt.live_definition(self._identity) or ""

    def _is_held_up(self, state: GuestState) -> bool:
        """Tell whether the guest is paused with a system that has something to lose."""
        if state.state != "paused" or state.reason not in RESUMABLE:
            return False
        if state.reason == "ioerror":
            return True
        # After a failed migration its memory may be older than its disks.
        failures = move_constraint.failed_operations(self._live.root, self._name)
        if any(failure.operation.startswith("migrate") for failure in failures):
            return False
        return not self._is_paused_for_stop(state) and self._libvirt.has_run(self._identity)

    def _is_paused_for_stop(self, state: GuestState) -> bool:
        is_paused = (state.state, state.reason) == ("paused", "user")
        return is_paused and kept_shutdown.is_shutdown_pause(self._query_definition())

    def _advise_resume(self, state: GuestState) -> str:
        if state.reason == "ioerror" or qemu_process.parse_no_room_mark(self._query_definition()):
            return "it goes on when its storage takes writes again; see " + advise("kvmha status")
        return advise(f"kvmha guest resume {self._name}", "resumes it")

    def _is_same_run(self) -> bool:
        return self._number is not None and self._libvirt.number(self._identity) == self._number

    def _mark(self, step: str) -> None:
        running_command.note_change()
        # libvirt cannot store it in a full /run, which must not keep a guest from its shutdown.
        with contextlib.suppress(LibvirtError):
            self._libvirt.mark_shutdown(self._identity, step=step)

    def _halt(self) -> None:
        """Pause the guest, which its agent then ends at once. If that fails, the agent waits for its usual time."""
        with contextlib.suppress(LibvirtError):
            state = self._query_state()
            if state is not None and state.state in guest_state.AWAKE:
                self._number = self._libvirt.number(self._identity)
                self._mark(kept_shutdown.ASKED)
                self._libvirt.suspend(self._identity)

    def _request_shutdown(self, say: Say) -> None:
        self.refuse_paused()
        libvirt = self._libvirt
        state = self._query_state()
        if state is None:
            return
        is_left_paused = self._is_paused_for_stop(state)
        if not is_left_paused and state.state not in (*guest_state.AWAKE, "pmsuspended"):
            say(f"{self._name}: is {state.state} ({state.reason}) on {self._node}, and has no system to shut down")
            return
        self._number = libvirt.number(self._identity)
        if is_left_paused and qemu_process.parse_shutdown_mark(self._query_definition()) == kept_shutdown.DOWN:
            self.is_down = True
            return
        wait_s = max(LEAST_WAIT_S, self._stop_s)
        say(f"{self._name}: shutting down on {self._node} (waiting for {wait_s:.0f} s at most)")
        self._mark(kept_shutdown.ASKED)
        if state.state not in guest_state.AWAKE:
            (libvirt.resume if is_left_paused else libvirt.wake)(self._identity)
        modes = self._resource.params.get("shutdown_mode") or "agent"
        asks_agent = "agent" in modes and has_agent(libvirt, self._identity)
        outcome = libvirt.shut_down_and_pause(self._identity, wait_s, asks_agent=asks_agent)
        if outcome == kept_shutdown.DOWN:
            self._mark(kept_shutdown.DOWN)
            self._require_majority()
            self.is_down = True
        elif outcome == kept_shutdown.LATE:
            problem = about(self._name, f"has not shut down within {wait_s:.0f} s, and runs on")
            raise NotShutDownError(with_remedy(problem, "if it shuts down later, it boots again", self._power_cut))
        elif not self._is_stop_ordered():
            raise NotShutDownError(about(self._name, "has ended or moved during its shutdown (run the command again)"))

    def _require_majority(self) -> None:
        """Raise NotShutDownError if the cluster has split or lost a node during the wait."""
        try:
            safety.refuse_without_majority(LiveCluster(self._host))
        except UserError as error:
            raise NotShutDownError(about(self._name, "has shut down, and boots again: " + error.statement)) from None

    def _is_stop_ordered(self) -> bool:
        """Tell whether somebody else has had the cluster stop the guest meanwhile."""
        live = LiveCluster(self._host).records
        resource = live.resource(self._name)
        return resource is not None and target_role.is_stopped(live, resource)
