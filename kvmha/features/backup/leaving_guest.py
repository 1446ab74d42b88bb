"""A guest that leaves its site is shut down for its last backup, and its QEMU stays, paused, with all its bitmaps.

So the last backup reads only what has changed, whatever the disks are. A file notes the process and how many requests
its disks have had: a machine that was reset cannot write before it has read, so the same number proves the same disks.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from kvmha.actions.command_frame.progress import Say
from kvmha.actions.guest_data.freeze import has_agent
from kvmha.actions.guest_data.guest_view import ViewError
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.host.interruption import Undisturbed
from kvmha.ocf import state_file
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.policy.guests.guest_state import AWAKE, SHUT_DOWN_FILE
from kvmha.remedy import about, advise
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.libvirt.kept_shutdown import GONE, LATE, KeptShutdown
from kvmha.tools.qemu import qemu_process

CALL_LIMIT = 120.0

SHUTTING_DOWN = "shutting down (for"
"""With this line the outage of a switch begins, as the standby tells it."""


class LeavingGuest:
    """A guest that runs on this machine. Methods raise LibvirtError."""

    def __init__(self, host: Host, name: str, identity: GuestIdentity, uri: str) -> None:
        self._host = host
        self._name = name
        self._identity = identity
        self._libvirt = KeptShutdown(host, uri, lambda: CALL_LIMIT)

    def refuse_asleep(self) -> None:
        """Raise UserError if the guest cannot react to its power button, unless it was paused here."""
        state = qemu_process.read_status(self._host, self._identity)
        if state is not None and state.state not in AWAKE and not self._read_note():
            remedy = advise(("virsh", "dompmwakeup" if state.state == "pmsuspended" else "resume", self._identity.name))
            raise UserError(
                about(self._name, f"is {state.state} ({state.reason}), so it cannot shut down"), "first run " + remedy
            )

    @contextlib.contextmanager
    def shut_down(self, timeout_s: float, say: Say, *, asks_agent: bool = True) -> Iterator[None]:
        """Shut the guest down, unless a killed command has; it boots again if the body fails. Raises ViewError."""
        try:
            if not self.is_shut_down():
                say(f"{self._name}: {SHUTTING_DOWN} {timeout_s:.0f} s at most)")
                self._shut_down(timeout_s, asks_agent)
            yield
        except BaseException:
            with Undisturbed(), contextlib.suppress(LibvirtError):
                self.resume()
            raise

    def _shut_down(self, timeout_s: float, asks_agent: bool) -> None:
        self.refuse_asleep()
        # A killed command may have left it paused, without proof that it was shut down.
        self.resume()
        # From here on a pause is ours.
        self._note(requests="")
        asks_agent = asks_agent and has_agent(self._libvirt, self._identity)
        outcome = self._libvirt.shut_down_and_pause(self._identity, timeout_s, asks_agent=asks_agent)
        if outcome == GONE:
            raise ViewError(self._name, "was stopped or moved during its shutdown (run the command again)")
        if outcome == LATE:
            remedy = "it runs on, and boots again if it shuts down later; stop it, and run the command again"
            raise ViewError(self._name, f"has not shut down within {timeout_s:.0f} s ({remedy})")
        self._note(requests=self._count_requests())

    def _note(self, *, requests: str) -> None:
        state = qemu_process.read_status(self._host, self._identity)
        values = {"pid": str(state.pid if state is not None else 0), "requests": requests}
        state_file.write(self._host, SHUT_DOWN_FILE, self._name, values)

    def _count_requests(self) -> str:
        counters = self._libvirt.counters(self._identity)
        if counters is None:
            raise LibvirtError(f"reports no I/O counters for {self._identity.label}")
        return str(counters.requests)

    def _read_note(self) -> dict[str, str]:
        """Return the file's values if the process that it names is paused; else nothing."""
        state = qemu_process.read_status(self._host, self._identity)
        noted = state_file.read(self._host, SHUT_DOWN_FILE, self._name)
        is_paused = state is not None and (state.state, state.reason) == ("paused", "user")
        return noted if state is not None and is_paused and noted.get("pid") == str(state.pid) else {}

    def is_shut_down(self) -> bool:
        """Tell whether the guest is paused after its shutdown, and has not touched its disks since."""
        requests = self._read_note().get("requests")
        return requests is not None and requests == self._count_requests()

    def require_shut_down(self) -> None:
        """Raise ViewError unless ``is_shut_down``."""
        if not self.is_shut_down():
            raise ViewError(self._name, "was resumed, moved or stopped during its final backup (run the command again)")

    def is_awake(self) -> bool:
        """Tell whether the guest's processors run on this machine, without asking libvirt."""
        state = qemu_process.read_status(self._host, self._identity)
        return state is not None and state.state in AWAKE

    def resume(self) -> None:
        """Have the guest boot, if it is paused after its shutdown."""
        if self._read_note():
            self._libvirt.resume(self._identity)
        self.forget()

    def forget(self) -> None:
        """Remove the file."""
        state_file.remove(self._host, SHUT_DOWN_FILE, self._name)
