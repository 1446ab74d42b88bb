"""The wait of a guest for those in its field ``after``: it is started paused, and resumed when they answer.

The start returns at once. A watcher (handlers/wait-for-guests) asks them, and the monitor does if that has died.

Invariant: only the process that was started paused is resumed, and only while QEMU says that it has never run. To
libvirt this pause is an administrator's.
"""

from __future__ import annotations

import contextlib
import os
import posix

from kvmha.errors import UserError
from kvmha.host import CommandError, CommandTimeout, Host
from kvmha.ocf import codes, state_file
from kvmha.ocf.env import OcfEnv
from kvmha.policy.guests.guest_state import WAIT_FILE, WAIT_LIMIT_S
from kvmha.store.attributes import START_WAIT
from kvmha.tools.libvirt import import_binding
from kvmha.tools.pacemaker import attrd_updater
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import NoReturn

    from kvmha.policy.guests.guest import GuestIdentity, GuestState
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.resources.virtual_domain.starting.awaited_guests import AwaitedGuests

PROGRAM = "/usr/lib/kvmha/wait-for-guests"
ACTION = "wait"

WATCHER_LOCK = f"{WAIT_FILE}-watcher"
RESUME_LOCK = f"{WAIT_FILE}-resume"

# Seconds for a guest's answer: in the start, which holds up a transition, and afterwards.
FIRST_ANSWER_S = 2.0
ANSWER_S = 5.0

# Seconds between two questions to the guests, and to the cluster.
INTERVAL_S = 0.5
FRESH_S = 3.0

STEP_LIMIT_S = 3.0
"""Seconds for a lock, and for an answer of QEMU or of Pacemaker's attribute manager."""


class StartWait:
    """The wait of one guest. Its state file has ``pid``, ``is_over``, and as ``until`` the moment of the resume."""

    def __init__(self, agent: VirtualDomain, guest: GuestIdentity) -> None:
        self._agent = agent
        self._host = agent.host
        self._guest = guest
        self._name = agent.env.instance
        self._awaited: AwaitedGuests | None = None
        self._silent: tuple[str, ...] = ()

    def is_needed(self) -> bool:
        """Tell whether a guest that is about to start has to wait; not if the cluster cannot be asked."""
        try:
            silent = self._find_silent(FIRST_ANSWER_S)
        except (CommandError, UserError) as error:
            self._agent.report.log(f"starting without a wait for other guests: {error}", warning=True)
            return False
        if silent:
            self._agent.report.log(f"starting {self._guest.label} paused: it waits for {', '.join(silent)}")
        return bool(silent)

    def record(self) -> None:
        """Record the wait of a guest that has been started paused. Raises LibvirtError."""
        status = qemu_process.read_status(self._host, self._guest)
        libvirt = self._agent.libvirt()
        if status is None or libvirt.has_run(self._guest):
            # It continues from libvirt's managed save, or no monitor would find it: nothing would end its pause.
            libvirt.resume(self._guest)
            return
        values = {"pid": str(status.pid), "until": f"{self._host.now() + WAIT_LIMIT_S:.1f}"}
        try:
            state_file.write(self._host, WAIT_FILE, self._name, values)
        except OSError as error:
            libvirt.resume(self._guest)
            self._agent.report.log(f"starting without a wait for other guests: {error}", warning=True)

    def monitor(self, status: GuestState) -> int | None:
        """Return the exit code for a guest that was seen paused; None if the pause is somebody else's."""
        if self._read() and not self._agent.env.is_probe:
            try:
                is_new = self._start_watcher()
                if self._agent.env.action == "monitor" and (is_new or self._is_overdue()):
                    self.check()
            except (CommandError, UserError, OSError) as error:
                return self._agent.degraded(f"{self._guest.label} still waits for other guests: {error}")
        if self._read().get("pid") == str(status.pid):
            return codes.SUCCESS
        # It may have been resumed since it was seen.
        return None if qemu_process.read_status(self._host, self._guest) == status else self._agent.monitor()

    def check(self) -> bool:
        """Resume the guest if all answer or time is up; tell whether it waits on. Raises CommandError, UserError."""
        if self._is_overdue():
            return self.advance(f"it has waited for {WAIT_LIMIT_S:.0f} s", is_early=True)
        if not self.advance():
            return False
        silent = self._find_silent(ANSWER_S)
        if not silent:
            return self.advance("the guests that it waited for answer")
        if silent != self._silent and (values := self._read()):
            began_at = self._host.wall_clock() - self._host.now() + float(values["until"]) - WAIT_LIMIT_S
            self._silent = silent if self._publish(f"{began_at:.0f} {','.join(silent)}") else ()
        return True

    def advance(self, reason: str = "", *, is_early: bool = False) -> bool:
        """Resume a guest that waits, if there is a reason; tell whether it waits on. Raises CommandError."""
        if not self._read():
            return False
        # With the lock no watcher is about to resume a guest that a migration has paused since.
        lock = self._host.lock(state_file.path(RESUME_LOCK, self._name), timeout=self._step_s())
        if lock is None:
            raise CommandTimeout((PROGRAM,), "is resuming the guest, and has not finished")
        try:
            values = self._read()
            libvirt = self._agent.libvirt()
            if not values:
                return False
            status = qemu_process.read_status(self._host, self._guest)
            is_same = status is not None and str(status.pid) == values["pid"]
            if is_same and not libvirt.has_run(self._guest, limit=self._step_s()):
                if not reason:
                    return True
                libvirt.resume(self._guest)
                self._agent.report.log(f"resumed {self._guest.label}, as {reason}", warning=is_early)
            until = min(self._host.now(), float(values["until"]))
            state_file.write(self._host, WAIT_FILE, self._name, {**values, "until": f"{until:.1f}", "is_over": "1"})
        finally:
            self._host.unlock(lock)
        self._publish("")
        return False

    def cancel(self) -> bool:
        """Forget the wait before a stop; tell whether the guest has certainly never run. Never raises."""
        is_waiting = False
        with contextlib.suppress(CommandError, OSError):
            is_waiting = self.advance()
        with contextlib.suppress(OSError):
            state_file.remove(self._host, WAIT_FILE, self._name)
        if is_waiting:
            self._publish("")
        return is_waiting

    def watch(self) -> None:
        """Check the wait until it is over, unless another process does."""
        if self._host.lock(state_file.path(WATCHER_LOCK, self._name), timeout=STEP_LIMIT_S) is None:
            return
        for _ in self._host.poll(self._agent.time_left(), INTERVAL_S):
            # libvirt or Pacemaker may be restarting. An error that lasts is reported by the monitor.
            with contextlib.suppress(CommandError, UserError):
                if not self.check():
                    return

    def _read(self) -> dict[str, str]:
        values = state_file.read(self._host, WAIT_FILE, self._name)
        return {} if "is_over" in values else values

    def _step_s(self) -> float:
        return min(STEP_LIMIT_S, self._agent.time_left() / 8)

    def _is_overdue(self) -> bool:
        return self._host.now() >= float(self._read().get("until", "inf"))

    def _find_silent(self, seconds: float) -> tuple[str, ...]:
        import_binding()
        # Only now, as libvirt's binding has made the libraries of this node known.
        from kvmha.resources.virtual_domain.starting.awaited_guests import AwaitedGuests

        if self._awaited is None or self._host.now() - self._awaited.at > FRESH_S:
            self._awaited = AwaitedGuests(self._agent)
        return self._awaited.find_silent(min(seconds, self._agent.time_left() / 4))

    def _publish(self, value: str) -> bool:
        """Tell kvmha status of the wait, and return whether that has worked; nothing else depends on it."""
        with contextlib.suppress(CommandError):
            attrd_updater.write(self._host, START_WAIT.of(self._name).place, value, timeout=self._step_s())
            return True
        return False

    def _start_watcher(self) -> bool:
        """Start a watcher unless one lives; tell whether there was none."""
        lock = self._host.lock(state_file.path(WATCHER_LOCK, self._name), timeout=0.0)
        self._host.unlock(lock)
        if lock is not None:
            try:
                self._host.start(PROGRAM, log="/dev/null", env=self._agent.env.replace(meta={}).to_environ())
            except (CommandError, OSError) as error:
                self._agent.report.log(f"only its monitor will end its wait: {error}", warning=True)
        return lock is not None


def main(agent_class: type[VirtualDomain]) -> NoReturn:
    """Run the watcher, and exit."""
    agent = agent_class(OcfEnv.from_environ([ACTION], os.environ).replace(timeout=2 * WAIT_LIMIT_S), Host())
    guest = agent.find_guest()
    if guest is not None:
        StartWait(agent, guest).watch()
    posix._exit(0)
