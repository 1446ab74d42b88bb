"""The guest of which a clone is made: its disks and its UEFI variables, and moments in which it writes nothing."""

from __future__ import annotations

import contextlib
import functools
import secrets
from collections.abc import Callable, Iterator

from kvmha.actions.admission import libvirt_access, limits
from kvmha.actions.command_frame.guest_watch import RunWatch
from kvmha.actions.guest_config import change
from kvmha.actions.guest_config.guest_store import GuestStore
from kvmha.actions.guest_data import freeze
from kvmha.cluster.state.guest_processes import libvirt_uri
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.firmware import copies, paths
from kvmha.firmware.state import GuestFirmware
from kvmha.host import CommandError
from kvmha.host.interruption import Undisturbed
from kvmha.remedy import about, advise
from kvmha.storage.disks import find_disks
from kvmha.storage.image_files import read_named_files
from kvmha.tools.domain import parse_identity
from kvmha.tools.domain.disks import Disk, parse_hard_disks
from kvmha.tools.libvirt import Libvirt, LibvirtError, safeguards
from kvmha.tools.libvirt.backup import GuestBackup
from kvmha.tools.pacemaker.cib import node_status

PAUSE_LIMITS_S = (15, 45, 120)
"""For each attempt, the seconds after which a paused guest goes on whatever happens."""

TIMEOUT_S = 60.0

PAUSED = ("paused", "user")


class Origin:
    """A guest that can be cloned. Raises UserError for any other."""

    was_frozen = False
    """Whether its file systems were frozen at the moment of the clone's data."""

    def __init__(self, store: GuestStore, name: str) -> None:
        self.host = store.host
        self.name = name
        self.report = store.options.report
        self.xml = change.read_kept_text(store.live.document, name)
        self.identity = parse_identity(self.xml.encode())
        self.params = store.live.records.effective(change.find_guest(store.live.records, name)).params
        self.access = store.live.access
        self._may_freeze = freeze.may_freeze(store.described, name)
        self.disks = _list_written_disks(self.xml)
        if not self.disks:
            raise UserError(
                about(name, "has no disk to copy"),
                "to copy its definition, use "
                + advise(f"kvmha guest show {name} --xml")
                + " and "
                + advise("kvmha guest add FILE", blanks=["FILE"]),
            )
        for target, disk in self.disks.items():
            if obstacle := limits.find_clone_error(disk):
                raise UserError(about(name, f"{target}: cannot be cloned: {obstacle}"))
        try:
            self.node = self._query_node()
            self._check_running()
        except CommandError as error:
            raise UserError(str(error)) from None

    def error(self, problem: str) -> CommandError:
        """Return an error about this guest."""
        return CommandError((f"{self.name}:",), problem)

    def _query_node(self) -> str:
        """Return where it runs, or nothing. Raises CommandError while that changes."""
        seen = LiveCluster(self.host).status.resource(self.name)
        if seen is None or seen.pending not in ("", "Monitoring") or len(seen.nodes) > 1:
            raise self.error("is starting, stopping or migrating: wait for the end of that")
        return seen.nodes[0] if seen.nodes else ""

    def _connect(self, node: str) -> Libvirt:
        uri = libvirt_access.node_uri(self.host, self.params, node)
        return libvirt_access.connect(self.host, uri, timeout=TIMEOUT_S)

    def _connect_to_freeze(self) -> GuestBackup:
        deadline = self.host.now() + TIMEOUT_S
        uri = libvirt_access.node_uri(self.host, self.params, self.node)
        return GuestBackup(self.host, uri, lambda: max(deadline - self.host.now(), 0.0))

    def _check_running(self) -> None:
        """Raise CommandError if libvirt has the guest otherwise than the cluster says."""
        node = self.node or self.access.here
        domain = self._connect(node).domain(self.identity)
        if (domain is not None and domain.is_active) != bool(self.node):
            raise self.error(f"{'does not run' if self.node else 'runs'} on {node}, but the cluster says otherwise")
        running = self._connect(node).live_definition(self.identity) if self.node else None
        if running and _list_sources(running) != _list_sources(self.xml):
            raise self.error(
                "runs with other disks than its definition has: see " + advise(f"kvmha guest show {self.name}")
            )

    @property
    def can_pause(self) -> bool:
        """Whether the cluster leaves it alone while it is paused."""
        return self.params.get("on_paused") != "failed"

    def can_freeze(self) -> bool:
        """Tell whether the guest agent of the running guest may be asked to freeze its file systems, and can answer."""
        libvirt = self._connect_to_freeze()
        domain = libvirt.domain(self.identity) if self._may_freeze else None
        return domain is not None and domain.seen.state == "running" and freeze.has_agent(libvirt, self.identity)

    def read_variables(self) -> bytes:
        """Return its UEFI variables; nothing if it has none, or has never run. Raises UserError."""
        path = paths.parse_paths(self.xml).get(paths.NVRAM)
        try:
            if path and paths.NVRAM in paths.find_local_paths(self.host, self.xml):
                firmware = self.open_firmware(self.name, self.xml)
                return firmware.read_current()[0].get(paths.NVRAM, b"")
            return self.host.read_bytes(path, copies.MAX_BYTES) if path and self.host.exists(path) else b""
        except (CommandError, OSError) as error:
            raise UserError(about(self.name, f"its UEFI variables cannot be read: {error}")) from None

    def open_firmware(self, name: str, xml: str) -> GuestFirmware:
        """Return the firmware state of this guest or of its clone, whose nodes are reached in the same way."""
        return GuestFirmware(
            self.host,
            name,
            parse_identity(xml.encode()).uuid,
            paths.find_local_paths(self.host, xml),
            peer_uri=functools.partial(libvirt_uri, self.params),
        )

    def run_while_still(
        self, work: Callable[[], None], prepare: Callable[[], None], read: Callable[[], object]
    ) -> None:
        """Do some short work while the guest writes nothing, again if it may have. Raises CommandError.

        Only ``work`` keeps the guest waiting. It counts if ``read`` returns the same before and after it.
        """
        for limit_s in PAUSE_LIMITS_S:
            prepare()
            before = read()
            self.node = self._query_node()
            self.was_frozen = False
            with self._paused(limit_s) if self.node else self.stopped() as has_stayed:
                work()
                was_still = has_stayed()
            if was_still and read() == before:
                return
            self.report(f"{self.name}: may have written to its disks during this attempt to clone them")
        raise self.error(f"could not be paused in {len(PAUSE_LIMITS_S)} attempts")

    @contextlib.contextmanager
    def stopped(self) -> Iterator[Callable[[], bool]]:
        """Give a function that tells whether the guest has been stopped ever since. Nothing keeps it from starting."""
        watch = RunWatch(LiveCluster(self.host).root, self.name)
        was_stopped = not self._query_node()
        yield lambda: was_stopped and not watch.has_run(LiveCluster(self.host).root) and not self._query_node()

    @contextlib.contextmanager
    def _paused(self, limit_s: int) -> Iterator[Callable[[], bool]]:
        """Freeze and pause the guest, and give a function that tells whether it has been paused ever since."""
        node = self.node
        guest = self.identity
        unit = safeguards.resume_unit(self.identity.uuid)
        number = self._connect(node).number(guest)

        def has_stayed() -> bool:
            return self._is_paused(node) and self._connect(node).number(guest) == number

        is_due = not self.access.run(node, "systemctl", "is-active", "--quiet", unit, timeout=TIMEOUT_S, ok=None).rc
        if not is_due and self._is_paused(node):
            # Somebody else has paused it, and it stays so.
            yield has_stayed
            return
        self.access.run(node, *safeguards.resume_later_argv(guest.uuid, limit_s), timeout=TIMEOUT_S)
        thaw_unit = self._thaw_later(limit_s) if self.can_freeze() else ""
        began = self.host.now()
        try:
            if thaw_unit:
                with contextlib.suppress(LibvirtError):
                    self.was_frozen = self._connect_to_freeze().freeze(guest) > 0
            # QEMU answers once all that the guest has written is on its disks.
            self._connect(node).suspend(guest)
            yield has_stayed
        finally:
            with Undisturbed():
                self._resume()
                if thaw_unit:
                    self._thaw()
                self.report(f"{self.name}: was paused for {min(self.host.now() - began, limit_s):.1f} s")
                self.access.run(node, "systemctl", "stop", *filter(None, (unit, thaw_unit)), timeout=TIMEOUT_S, ok=None)

    def _thaw_later(self, seconds: int) -> str:
        """Have the guest's own node thaw it, as this node may die meanwhile; return the unit that does so."""
        unit = f"kvmha-thaw-{self.identity.uuid}-{secrets.token_hex(4)}.service"
        argv = freeze.thaw_unit_argv(unit, libvirt_access.LIBVIRT_URI, self.identity, seconds)
        self.access.run(self.node, *argv, timeout=TIMEOUT_S)
        return unit

    def _thaw(self) -> None:
        """Thaw the guest, or leave that to its node. The freeze counts only if it has lasted until now."""
        try:
            thawed = self._connect_to_freeze().thaw(self.identity) if self.node else 0
        except LibvirtError:
            thawed = 0
            self._thaw_later(0)
        self.was_frozen = self.was_frozen and thawed > 0

    def _is_paused(self, node: str) -> bool:
        domain = self._connect(node).domain(self.identity)
        return domain is not None and (domain.seen.state, domain.seen.reason) == PAUSED

    def _resume(self) -> None:
        """Resume the guest, also if it has migrated meanwhile, which leaves it paused."""
        libvirt = self._connect(self.node)
        if libvirt.number(self.identity) is None or libvirt.progress(self.identity) is not None:
            LiveCluster(self.host).wait_until_idle(timeout=10 * TIMEOUT_S)
            self.node = self._query_node()
        if self.node and self._is_paused(self.node):
            self._connect(self.node).resume(self.identity)


def query_stamp(store: GuestStore, name: str) -> str:
    """Return a word that is another one once a guest has changed, or may have run; nothing while it runs."""
    host = store.host
    seen = store.live.status.resource(name)
    xml = change.read_kept_text(store.live.document, name)
    if seen is None or seen.nodes or seen.pending:
        return ""
    disks = [disk for disk in find_disks(host, xml) if disk.is_written and not disk.is_drive]
    with contextlib.suppress(OSError):
        if all(host.kind(disk.path) == "file" for disk in disks):
            files = [path for disk in disks for path in (disk.path, *read_named_files(host, disk).paths)]
            return repr((xml, [host.changed_at(path) for path in files]))
    # A device has no time of its last write. With the probes, a node that has forgotten a run counts as a run.
    results = (each for each in node_status.operation_results(store.live.root) if each.resource == name)
    return repr((xml, sorted((each.node, each.operation, each.call, each.at) for each in results)))


def _list_written_disks(xml: str) -> dict[str, Disk]:
    return {target: disk for target, disk in parse_hard_disks(xml).items() if disk.is_written}


def _list_sources(xml: str) -> dict[str, str]:
    return {target: disk.image.label for target, disk in _list_written_disks(xml).items()}
