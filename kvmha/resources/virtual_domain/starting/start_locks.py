"""A start's wait for the locks that a file server keeps for a lost node. No lock is ever broken."""

from __future__ import annotations

from kvmha.host import NOTE_LIMIT_S, CommandError
from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import TypeVar

    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.resources.virtual_domain.definition import Definition
    from kvmha.tools.libvirt import LibvirtError

    T = TypeVar("T")

LOCKED = ('" lock', "Failed to lock byte", "resource busy: Lockspace resource")
"""How QEMU, in two ways, and virtlockd say that another process has an image."""

TPM_LOCKED = "Could not lock access to lockfile"
"""What swtpm says, in its own log only."""

TPM_LOG = "/var/log/swtpm/libvirt/qemu/{}-swtpm.log"

PAUSE = 2.0
"""Seconds between two attempts; each starts a QEMU."""

RESERVE = 10.0
"""Seconds that the action must have left after one more attempt."""


class LockWait:
    """The attempts of one start."""

    def __init__(self, agent: VirtualDomain, definition: Definition) -> None:
        self._agent = agent
        self._definition = definition
        self._tpm_log = TPM_LOG.format(definition.guest.name)
        self._attempt_at = 0.0
        self._tpm_log_size = 0
        self._lock_s = 0
        self._is_endless = False

    def note_attempt(self) -> None:
        """Note that libvirt is asked now."""
        self._attempt_at = self._agent.host.now()
        self._tpm_log_size = self._use_tpm_log(self._agent.host.size) or 0

    def has_waited_after(self, error: LibvirtError) -> bool:
        """Wait a moment if a lock on a server has refused the start; tell whether it was that.

        Raises OcfError when the action's time is up.
        """
        agent = self._agent
        name = self._definition.guest.name
        if not any(sign in str(error) for sign in LOCKED) and not self._is_tpm_locked():
            return False
        if not self._lock_s:
            from kvmha.firmware.paths import parse_paths
            from kvmha.storage.locks import guest_lock_s, has_disk_with_endless_locks

            xml = self._definition.xml
            self._lock_s = agent.use_disk(
                "its storage", lambda: guest_lock_s(agent.host, xml, parse_paths(xml).values())
            )
            if not self._lock_s:
                return False
            self._is_endless = agent.use_disk("its storage", lambda: has_disk_with_endless_locks(agent.host, xml))
            text = (
                f"{name}: waiting for its server, which keeps the locks of a lost node {self._format_time()}: {error}"
            )
            agent.report.log(text, warning=True)
        if agent.time_left(RESERVE) < PAUSE + agent.host.now() - self._attempt_at:
            waited_s = agent.host.now() - agent.started_at
            raise OcfError(
                codes.ERR_GENERIC,
                f"{name}: disk still locked on its storage server after {waited_s:.0f} s "
                f"(a lost node's locks last {self._format_time()}): {error}",
            )
        agent.host.sleep(PAUSE)
        return True

    def _format_time(self) -> str:
        return "until it boots, on NFS 3" if self._is_endless else f"for {self._lock_s} s"

    def _is_tpm_locked(self) -> bool:
        return TPM_LOCKED.encode() in (self._use_tpm_log(self._agent.host.read_bytes) or b"")[self._tpm_log_size :]

    def _use_tpm_log(self, use: Callable[[str], T]) -> T | None:
        """Return an answer about swtpm's log; None if there is none, or its disk is slow."""
        path = self._tpm_log
        try:
            return self._agent.host.call_with_timeout(lambda: use(path), what=path, timeout=NOTE_LIMIT_S)
        except (CommandError, OSError):
            return None
