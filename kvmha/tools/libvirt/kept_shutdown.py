"""Shut a guest down, and keep its QEMU: libvirt is asked for a reboot by ACPI, and the domain is paused at the reset.

The guest sees only its power button. If nobody pauses it, it boots again.
"""

from __future__ import annotations

import contextlib
import os
import select
import sys
from collections.abc import Callable, Iterator
from typing import Any, Final, Literal

from kvmha.host import ending_with_us
from kvmha.policy.guests.guest import NO_ROOM_MARK, SHUTDOWN_MARK, GuestIdentity
from kvmha.tools.libvirt import CALL_LIMIT, LibvirtError
from kvmha.tools.libvirt.backup import GuestBackup
from kvmha.tools.libvirt.connection import binding, with_detour
from kvmha.tools.libvirt.traced_binding import qemu_binding

PROGRAM = os.path.join(os.path.dirname(os.path.abspath(__file__)), "shutdown_watch.py")

READY_LIMIT = 60.0

POWER_DOWN = '{"execute":"guest-shutdown","arguments":{"mode":"powerdown"}}'

AGENT_TIMEOUT = 1
"""Seconds for which an answer is awaited, which the agent gives only if it refuses."""

BUTTON_INTERVAL = 5.0
"""Seconds between two presses of the power button: a guest in its early boot misses the first."""

# A shutdown ends with the guest down and paused, still running, or no longer here. The mark has ASKED, then DOWN.
Outcome = Literal["down", "late", "gone"]
DOWN: Final = "down"
LATE: Final = "late"
GONE: Final = "gone"
ASKED: Final = "asked"


def is_shutdown_pause(xml: str) -> bool:
    """Tell by its running definition whether a guest that was paused on request is so for its shutdown."""
    return f"<{SHUTDOWN_MARK} " in xml and f"<{NO_ROOM_MARK} " not in xml


class KeptShutdown(GuestBackup):
    """Methods raise LibvirtError."""

    def shut_down_and_pause(self, guest: GuestIdentity, timeout_s: float, *, asks_agent: bool) -> Outcome:
        """Ask a guest that runs to shut down, and wait for so long at most. Its power is never cut."""
        number = self.number(guest)
        deadline = self._host.now() + timeout_s
        with self.pausing_after_shutdown(guest) as is_paused_within:
            self.press_button_to_reboot(guest)
            if asks_agent:
                self.request_power_down(guest)
            while not is_paused_within(min(BUTTON_INTERVAL, max(deadline - self._host.now(), 0.0))):
                if self.number(guest) != number:
                    return GONE
                if self._host.now() >= deadline:
                    return LATE
                # libvirt refuses that for a guest which has just gone down.
                with contextlib.suppress(LibvirtError):
                    self.press_button_to_reboot(guest)
        return DOWN

    def call_off_shutdown(self, guest: GuestIdentity) -> None:
        """Remove a guest's SHUTDOWN_MARK; one that was paused for that shutdown runs, or boots, again."""
        domain = self.domain(guest)
        is_paused = domain is not None and (domain.seen.state, domain.seen.reason) == ("paused", "user")
        if is_paused and is_shutdown_pause(self.live_definition(guest) or ""):
            self.resume(guest)
        self.mark_shutdown(guest)

    @contextlib.contextmanager
    def pausing_after_shutdown(self, guest: GuestIdentity) -> Iterator[Callable[[float], bool]]:
        """Give a function that waits for so many seconds at most, and tells whether the guest is down and paused."""
        folder = os.path.dirname(binding().__file__)
        uri = with_detour(self._host, self._uri)
        argv = (*ending_with_us(), sys.executable, "-I", PROGRAM, folder, uri, guest.uuid)
        pid, fd = self._host.start_streaming(*argv)
        try:
            if not _has_line(fd, "ready", READY_LIMIT):
                raise LibvirtError(f"reports no events of {guest.label} within {READY_LIMIT:.0f} s")
            with self._restarting_on_reboot(guest):
                yield lambda seconds: _has_line(fd, "paused", seconds)
        finally:
            self._host.end(pid)
            os.close(fd)

    @contextlib.contextmanager
    def _restarting_on_reboot(self, guest: GuestIdentity) -> Iterator[None]:
        """With ``on_reboot`` set to destroy, libvirt would end QEMU."""

        def set_action(action: str) -> None:
            def change(libvirt: Any, domain: Any) -> None:
                number = getattr(libvirt, f"VIR_DOMAIN_LIFECYCLE_ACTION_{action}")
                domain.setLifecycleAction(libvirt.VIR_DOMAIN_LIFECYCLE_REBOOT, number, libvirt.VIR_DOMAIN_AFFECT_LIVE)

            self._on_domain(guest, change)

        if "<on_reboot>destroy<" not in (self.live_definition(guest) or ""):
            yield
            return
        set_action("RESTART")
        try:
            yield
        finally:
            set_action("DESTROY")

    def press_button_to_reboot(self, guest: GuestIdentity) -> None:
        """Press the power button; until a reset, or a request to shut down, libvirt keeps QEMU at the guest's end."""
        self._on_domain(guest, lambda libvirt, domain: domain.reboot(libvirt.VIR_DOMAIN_REBOOT_ACPI_POWER_BTN))

    def request_power_down(self, guest: GuestIdentity) -> None:
        """Ask the guest agent for a shutdown, past libvirt, which would then end QEMU. Nobody tells if it comes."""

        def act(libvirt: Any, domain: Any) -> None:
            with contextlib.suppress(libvirt.libvirtError):
                qemu_binding(domain).qemuAgentCommand(domain, POWER_DOWN, AGENT_TIMEOUT, 0)

        self._on_domain(guest, act, limit=CALL_LIMIT)


def _has_line(fd: int, wanted: str, seconds: float) -> bool:
    """Wait for the program's next line, which it writes at once; tell whether it has come. Raises LibvirtError."""
    poll = select.poll()
    poll.register(fd, select.POLLIN)
    if not poll.poll(seconds * 1000):
        return False
    lines = os.read(fd, 1 << 16).decode(errors="replace").splitlines()
    if wanted not in lines:
        reason = lines[-1].removeprefix("error ") if lines else "the program has ended"
        raise LibvirtError(f"cannot be watched for the guest's shutdown: {reason}")
    return True
