"""Copy the local disks of a guest to another node while the cluster keeps it stopped, and compare them there.

Invariant: the guest is started nowhere but on its source until every copy is whole and compared. Then the source's own
disks get other names, so that no node ever starts the guest from an old state of them. Whatever ends this earlier
leaves the disks of the source as they are, and the guest runs there again; after a SIGKILL that is done by the agent,
when the cluster starts it, or by the next command, from the state file that is written here (disk_copy_state).
"""

from __future__ import annotations

import os
from collections.abc import Callable

from kvmha.actions.command_frame import guest_watch
from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.migration.context import MigrationContext
from kvmha.features.migration.pacemaker_move import sum_timeouts_s
from kvmha.host import CommandError, dates
from kvmha.host.interruption import Interruptible
from kvmha.policy.migration.disk_copy_plan import DiskCopyPlan, DiskFile
from kvmha.policy.values.formats import format_bytes
from kvmha.remedy import about, advise
from kvmha.resources.virtual_domain.migration import disk_copy_state
from kvmha.resources.virtual_domain.migration.disk_copy_state import DiskCopyState
from kvmha.tools.libvirt import CopyCancelled, CopyResult, LibvirtError
from kvmha.tools.linux import stat
from kvmha.tools.pacemaker import cib, crm_resource, node_clocks
from kvmha.tools.pacemaker.cib import holds, move_constraint

HOLD_S = 300.0
"""Seconds after which the guest starts again on its source if the command has died."""

HOLD_INTERVAL_S = 60.0
"""Seconds between two extensions of HOLD_S."""

STALL_TIMEOUT_S = 120.0
"""Seconds without progress after which the copy fails."""

COPY_TIMEOUT_S = 7 * 24 * 3600.0
REFRESH_TIMEOUT_S = 60.0
POLL_INTERVAL_S = 1.0


class DiskCopyError(Exception):
    """The disks were not copied; the message says why, and what became of the guest."""


class DiskCopy:
    """A copy of a guest's disks to another node, which can be reverted."""

    def __init__(
        self,
        context: MigrationContext,
        guest: GuestResource,
        target: str,
        decision: DiskCopyPlan,
        *,
        report: Callable[[str], None],
        source: str = "",
    ) -> None:
        self.context = context
        self.host = context.host
        self.guest = guest
        self.source = source or guest.source
        self.target = target
        self.files = decision.files
        self.report = report
        self.copied: list[CopyResult] = []
        self.renamed: dict[str, str] = {}
        """The new names of the source's disks, by path."""
        self._created_paths: list[str] = []
        self._new_names: dict[str, str] = {}
        self._source_libvirt = guest.reusable_libvirt(self.source)
        self._target_libvirt = guest.reusable_libvirt(target, COPY_TIMEOUT_S)
        self._started_at = self.host.now()
        self._held_until = 0.0
        self._extended_at = self._progress_at = self._reported_at = 0.0
        self._copied_bytes = 0
        self._is_stopped = False
        self._is_recovery = False

    @classmethod
    def for_recovery(
        cls, context: MigrationContext, guest: GuestResource, state: DiskCopyState, *, report: Callable[[str], None]
    ) -> DiskCopy:
        """Return a copy that was cut short, to revert it."""
        disk_copy = cls(
            context, guest, state.target, DiskCopyPlan(files=(), reasons=()), report=report, source=state.source
        )
        disk_copy._created_paths = list(state.copies)
        disk_copy._new_names = dict(state.names)
        disk_copy._is_recovery = True
        return disk_copy

    @property
    def elapsed(self) -> float:
        """Seconds since the guest was told to stop."""
        return self.host.now() - self._started_at

    def copied_files(self) -> tuple[tuple[DiskFile, CopyResult], ...]:
        """Return the copied files, each with the result of its copy."""
        return tuple(zip(self.files, self.copied))

    def run(self) -> None:
        """Stop the guest, copy its disks, compare them, and rename those of the source; the guest stays stopped.

        Raises DiskCopyError or KeyboardInterrupt after all has been reverted.
        """
        try:
            with Interruptible():
                self._write_state()
                self._keep_stopped()
                self._wait_for_stop()
                watch = guest_watch.RunWatch(LiveCluster(self.host).root, self.guest.name)
                for file in self.files:
                    self._copy_file(file)
                self._check_still_stopped(watch)
                self._rename_source_disks()
        except (CommandError, DiskCopyError, OSError) as error:
            raise DiskCopyError(f"{error}{self.revert()}") from None
        except BaseException:
            self._is_stopped = True
            message = self.revert()
            if message:
                self.report(message.lstrip("; "))
            raise

    def hand_over(self, request_move: Callable[[], None]) -> None:
        """Request the move that replaces the hold, and starts the guest on the target.

        Raises DiskCopyError after all has been reverted; CommandError if the cluster may have taken the request.
        """
        try:
            request_move()
        except CommandError as error:
            self._confirm_hold(error)
            raise DiskCopyError(f"{error}{self.revert()}") from None

    def _confirm_hold(self, error: CommandError) -> None:
        """Raise the error unless the guest is still held. After this change, a late request no longer fits."""

        def extend(root: cib.Element) -> None:
            if holds.find_copy_source(root, self.guest.name) != self.source:
                raise error
            move_constraint.tie_to_disks(
                root, self.guest.name, self.source, until=int(self._held_until + HOLD_INTERVAL_S)
            )

        self.context.edit(extend)

    # -------------------------------------------------------------------- steps

    def _keep_stopped(self) -> None:
        expires_at = node_clocks.read_latest(self.host) + HOLD_S
        self.context.edit(
            lambda root: move_constraint.tie_to_disks(root, self.guest.name, self.source, until=int(expires_at))
        )
        self._held_until = expires_at
        self._extended_at = self.host.now()

    def _wait_for_stop(self) -> None:
        name = self.guest.name
        timeout = sum_timeouts_s(self.context, self.guest, "stop")
        guest_watch.wait_until_stopped(self.host, name, timeout=timeout, on_poll=lambda _seen: self._extend_hold())
        if not self._is_guest_stopped():
            raise DiskCopyError(about(name, "the cluster has not stopped it, so its disks are not copied"))

    def _is_guest_stopped(self) -> bool:
        status = self.context.refresh_status().resource(self.guest.name)
        if status is not None and (status.nodes or status.pending):
            return False
        domain = self._source_libvirt.domain(self.guest.identity)
        return domain is None or not domain.is_active

    def _check_still_stopped(self, watch: guest_watch.RunWatch) -> None:
        if not self._is_guest_stopped() or watch.has_run(LiveCluster(self.host).root):
            raise DiskCopyError(about(self.guest.name, "was started while its disks were copied"))

    def _copy_file(self, file: DiskFile) -> None:
        # It was looked at while the guest ran, and may have grown since.
        file = file.replace(size=stat.query(self.host, file.path).size)
        self._copied_bytes = 0
        self._progress_at = self.host.now()
        self.report(f"{file.path}: copying, {format_bytes(file.allocated)} of {format_bytes(file.size)} in use")
        fd = self.host.open_to_read(file.path)
        try:
            sent = self._target_libvirt.send_file(
                fd,
                file.path,
                owner=file.owner,
                on_created=lambda: self._note_created(file.path),
                on_progress=self._note_progress,
                watch=lambda: self._check_progress(file, "sent"),
            )
        finally:
            self.host.close(fd)
        self._copied_bytes = 0
        self._progress_at = self.host.now()
        digest = self._target_libvirt.digest_file(
            file.path, on_progress=self._note_progress, watch=lambda: self._check_progress(file, "compared")
        )
        if (sent.size, sent.digest) != (file.size, digest):
            raise DiskCopyError(
                about(
                    file.path,
                    f"the copy on {self.target} differs from the original (SHA-256 {digest[:12]}, sent "
                    f"{sent.digest[:12]}, {sent.size} of {file.size} bytes)",
                )
            )
        self.copied.append(sent)
        self.report(f"{file.path}: the same on both nodes (SHA-256 {digest})")

    def _note_progress(self, copied_bytes: int) -> None:
        """Note how much of a file is copied; called from the thread that sends."""
        if self._is_stopped:
            raise CopyCancelled
        self._copied_bytes = copied_bytes
        self._progress_at = self.host.now()

    def _check_progress(self, file: DiskFile, step: str) -> None:
        now = self.host.now()
        if now - self._progress_at > STALL_TIMEOUT_S:
            self._is_stopped = True
            raise DiskCopyError(about(file.path, f"nothing {step} for {STALL_TIMEOUT_S:.0f} s"))
        self._extend_hold()
        if now - self._reported_at >= 5.0 and self._copied_bytes:
            self._reported_at = now
            self.report(f"{file.path}: {format_bytes(self._copied_bytes)} of {format_bytes(file.size)} {step}")

    def _extend_hold(self) -> None:
        if self.host.now() - self._extended_at < HOLD_INTERVAL_S:
            return
        try:
            self._keep_stopped()
        except CommandError as error:
            if node_clocks.read_latest(self.host) > self._held_until - HOLD_INTERVAL_S:
                self._is_stopped = True
                raise DiskCopyError(about(self.guest.name, f"cannot be kept stopped any longer: {error}")) from None

    def _rename_source_disks(self) -> None:
        """Rename the source's disks; read-only ones, which others may use too, keep their names."""
        timestamp = dates.format_utc(self.host.wall_clock(), "%Y%m%dT%H%M%SZ")
        paths = [file.path for file in self.files if not file.is_read_only]
        self._new_names = {path: f"{path}.moved-to-{self.target}-{timestamp}" for path in paths}
        self._write_state()
        for path, new_name in self._new_names.items():
            self.host.rename(path, new_name)
            self.renamed[path] = new_name

    def _note_created(self, path: str) -> None:
        self._created_paths.append(path)
        self._write_state()

    def _write_state(self) -> None:
        disk_copy_state.write(self.host, self.guest.name, self._state())

    def _state(self) -> DiskCopyState:
        return DiskCopyState(
            source=self.source,
            target=self.target,
            pid=os.getpid(),
            names=self._new_names,
            copies=tuple(self._created_paths),
        )

    def remove_state(self) -> None:
        """Remove the state file: the guest has arrived or is back, and nothing is left to revert."""
        disk_copy_state.forget(self.host, self.guest.name)

    # --------------------------------------------------------------------- undo

    def revert(self) -> str:
        """Restore the disks, remove the copies, and wait for the guest; return the messages about that."""
        messages = []
        disk_copy_state.restore_disk_names(self.host, self._state())
        self.renamed = {}
        for path in self._created_paths:
            try:
                self._remove_copy(path)
            except CommandError as error:
                messages.append(f"{path}: not removed on {self.target}, remove it there ({error})")
        try:
            if self._is_recovery:
                # The cluster may have tried to start it meanwhile, and failed.
                crm_resource.refresh(self.host, self.guest.name, node=self.source, timeout=REFRESH_TIMEOUT_S)
            self.context.edit(lambda root: move_constraint.remove(root, self.guest.name))
            self.remove_state()
            messages.append(self._wait_for_start())
        except CommandError as error:
            messages.append(f"{self.guest.name}: starts on {self.source} again within {HOLD_S:.0f} s ({error})")
        return "".join(f"; {message}" for message in messages)

    def _remove_copy(self, path: str) -> None:
        """Remove a copy from the target; the thread that sends may be doing the same."""
        for _ in range(3):
            try:
                self.guest.libvirt(self.target).remove_file(path)
                return
            except LibvirtError as error:
                last_error = error
                self.host.sleep(POLL_INTERVAL_S)
        raise last_error

    def _wait_for_start(self) -> str:
        timeout = sum_timeouts_s(self.context, self.guest, "start")
        start = guest_watch.wait_until_running(self.host, self.guest.name, timeout=timeout)
        if start.node:
            return f"{self.guest.name}: started on {start.node} again"
        return f"{self.guest.name}: not running on {self.source} yet"


def recover_disk_copy(context: MigrationContext, name: str, *, may_change: bool, report: Callable[[str], None]) -> bool:
    """Revert an earlier disk copy of a guest that was cut short; return whether there was one.

    Raises UserError if that is not possible from this node, or ``may_change`` is not set.
    """
    state = disk_copy_state.read(context.host, name)
    root = LiveCluster(context.host).root
    holding_node = holds.find_copy_source(root, name)
    nodes = GuestResource(context, name).nodes
    if holding_node and not nodes and holding_node != context.here:
        # What is written down here is of an earlier move, after which the guest has run elsewhere.
        raise UserError(
            about(
                name,
                f"kept stopped for a migration with its disks from {holding_node}, which is under way or "
                "was interrupted",
            ),
            advise(
                f"kvmha migrate {name}",
                "reverts it",
                node=holding_node,
                place=f"on {holding_node}",
                condition="if it was interrupted,",
            ),
        )
    if state is None:
        return False
    if _is_command_running(context, state):
        raise UserError(about(name, f"a migration with its disks is under way here (process {state.pid})"))
    if nodes and (not holding_node or nodes == (state.target,)):
        # It was cut short after all that matters, or before; what may have run on the target is not removed there.
        if may_change:
            disk_copy_state.forget(context.host, name)
        return False
    if not nodes and not holding_node:
        raise UserError(
            about(name, f"not running, and {state.target} has its disks since a migration that was interrupted"),
            "check on that node why it does not start",
            "see also " + advise(f"kvmha decisions --guest {name}"),
        )
    if not may_change:
        message = f"{name}: an earlier migration with its disks was interrupted"
        raise UserError(f"{message} (a run without --dry-run reverts that first)")
    report(f"{name}: an earlier migration with its disks was interrupted, reverting it")
    message = DiskCopy.for_recovery(context, GuestResource(context, name), state, report=report).revert()
    report(message.lstrip("; "))
    context.refresh_status()
    return True


def _is_command_running(context: MigrationContext, state: DiskCopyState) -> bool:
    """Tell whether the command that copied is still running; its process number may be another program's by now."""
    return any("kvmha" in argument for argument in context.host.cmdline(state.pid)[:3])
