"""One guest's firmware state: put in place for a start, read into a copy, and exchanged with the other nodes."""

from __future__ import annotations

import contextlib
import functools

from kvmha.firmware import copies, paths
from kvmha.firmware.copies import LocalCopies
from kvmha.host import CommandError
from kvmha.nodes import own_name
from kvmha.policy.guests import firmware_copies
from kvmha.policy.guests.firmware_copies import FirmwareRecord
from kvmha.remedy import advise, with_remedy
from kvmha.storage.guest_user import find_guest_user
from kvmha.store.blocks import FIRMWARE
from kvmha.store.files import FIRMWARE_LOCKS
from kvmha.tools import libvirt
from kvmha.tools.pacemaker import crm_attribute, crm_mon

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping
    from typing import TypeVar

    from kvmha.host import Host
    from kvmha.tools.libvirt import Libvirt

    T = TypeVar("T")

CALL_LIMIT = 20.0
"""Seconds for one answer of the cluster, and for all that is asked of one other node."""


class FirmwareError(CommandError):
    """The state is not there, or is not known to be the guest's own."""

    def __init__(self, resource: str, message: str) -> None:
        super().__init__((f"{resource}:",), message)


class GuestFirmware:
    """The state of one guest, seen from this node. Methods raise CommandError and OSError."""

    def __init__(
        self,
        host: Host,
        resource: str,
        uuid: str,
        files: Mapping[str, str],
        *,
        peer_uri: Callable[[str], str],
        time_left: Callable[[], float] = lambda: 3 * CALL_LIMIT,
    ) -> None:
        """``files`` are libvirt's own on this node, as ``paths.find_local_paths`` returns them."""
        self._host = host
        self._resource = resource
        self._uuid = uuid
        self._peer_uri = peer_uri
        self._left = time_left
        self._paths = dict(files)
        self._copies = LocalCopies(host, uuid)
        self.what = paths.describe(files)

    def read_current(self) -> tuple[dict[str, bytes], bool]:
        """Return the newest state that can be had, and whether the guest has had a newer one.

        It is empty for a guest that has never run. Raises FirmwareError if the guest has one that cannot be had.
        """
        record = self._query_record()
        own, base, (generation, files) = self._read_local()
        if (record is None and own.keys() != self._paths.keys()) or (record and record.generation > generation):
            generation, files = self._fetch(generation, files)
        is_whole_here = own.keys() == self._paths.keys() and base > 0
        if not files and record is not None and not is_whole_here:
            holders = ", ".join(sorted(node for node in record.copies if node != own_name(self._host)))
            remedy = f"start {holders}" if holders else "restore a backup"
            raise FirmwareError(self._resource, f"no copy of its {self.what} on this node ({remedy})")
        if not files and record is None and own.keys() != self._paths.keys():
            fetched = self._fetch_uncopied()
            return fetched if len(fetched) > len(own) else own, False
        # What libvirt has here may have changed once more since the last copy.
        is_own_newer = base >= generation
        state = {**files, **own} if is_own_newer else {**own, **files}
        is_old = record is not None and record.generation > max(generation, base)
        return {name: content for name, content in state.items() if name in self._paths}, is_old

    def put_in_place(self) -> int:
        """Give libvirt the newest state for a start; return its generation if the guest had a newer one, else 0."""
        with self._locked() as lock:
            state, is_old = self.read_current()
            own, base, (generation, _files) = self._read_local()
            if state != own:
                self._change_local(lambda: self._replace_own(own, state), lock)
            if generation > base:
                # The first copy of the running guest writes it too.
                with contextlib.suppress(OSError):
                    self._host.call_in_child(
                        lambda: self._copies.write_base(generation), what=self._copies.folder, lock=lock
                    )
        return max(generation, base) if is_old else 0

    def _replace_own(self, own: Mapping[str, bytes], state: Mapping[str, bytes]) -> None:
        if any(state[name] != content for name, content in own.items()):
            self._keep_replaced(own)
        user = find_guest_user(self._host)
        for name, content in state.items():
            if own.get(name) != content:
                self._host.write(self._paths[name], content, mode=0o600)
                if name == paths.NVRAM:
                    # libvirt gives swtpm its files in any case, and QEMU only with dynamic_ownership.
                    self._host.set_owner(self._paths[name], user.uid, user.gid)

    def _keep_replaced(self, own: Mapping[str, bytes]) -> None:
        """Keep libvirt's files. Only those that no copy is known to succeed are worth a start that fails."""
        try:
            self._copies.keep_replaced(own)
        except OSError:
            if not self._copies.read_base():
                raise

    def copy_own(self, *, is_trusted: bool) -> dict[str, str]:
        """Make a copy of libvirt's files if they have changed, and spread it; return why nodes lack it, by node.

        ``is_trusted`` says that the guest was started by the cluster or came by a live migration.
        """
        with self._locked() as lock:
            record = self._query_record()
            own, base, (generation, files) = self._read_local()
            last = record.generation if record is not None else 0
            if not is_trusted and base < last:
                problem = f"was not started by the cluster, so its {self.what} may be empty"
                raise FirmwareError(
                    self._resource, with_remedy(problem, "run " + advise("kvmha guest restart GUEST", blanks=["GUEST"]))
                )
            for name in self._paths.keys() - own.keys():
                raise FirmwareError(self._resource, f"no such file: {self._paths[name]}")
            is_new = files != own or generation < last
            if is_new:
                generation = firmware_copies.next_generation(self._host.wall_clock(), generation, last)

            def keep() -> None:
                if is_new:
                    self._copies.add(generation, own)
                self._copies.write_base(generation)

            self._change_local(keep, lock)
            return self._spread(generation, own, record)

    def replace(self, files: Mapping[str, bytes]) -> dict[str, str]:
        """Make these files the state of a guest that is stopped; return why nodes lack it, by node."""
        with self._locked():
            record = self._query_record()
            generation, _files = self._copies.newest()
            last = record.generation if record is not None else 0
            generation = firmware_copies.next_generation(self._host.wall_clock(), generation, last)
            self._copies.add(generation, files)
            return self._spread(generation, files, record)

    @contextlib.contextmanager
    def _locked(self) -> Iterator[int]:
        lock = self._host.lock(f"{FIRMWARE_LOCKS.path}/{self._uuid}.lock", timeout=self._left() / 2)
        if lock is None:
            raise FirmwareError(self._resource, f"another process is copying its {self.what}")
        try:
            yield lock
        finally:
            self._host.unlock(lock)

    def _read_local(self) -> tuple[dict[str, bytes], int, tuple[int, dict[str, bytes]]]:
        """Return libvirt's files, the generation that they descend from, and this node's newest copy."""
        return self._host.call_with_timeout(
            lambda: (self._read_own(), self._copies.read_base(), self._copies.newest()),
            what="its disk",
            timeout=self._left() / 2,
        )

    def _change_local(self, change: Callable[[], None], lock: int | None = None) -> None:
        """Change this node's files. A change that is late keeps the lock until it ends."""
        self._host.call_in_child(change, what=f"{self._resource}'s {self.what}", timeout=self._left() / 2, lock=lock)

    def _read_own(self) -> dict[str, bytes]:
        present = {name: path for name, path in self._paths.items() if self._host.exists(path)}
        return {name: self._host.read_bytes(path, copies.MAX_BYTES) for name, path in present.items()}

    # --------------------------------------------------------------- the cluster

    def _limit(self) -> float:
        return min(CALL_LIMIT, self._left() / 3)

    def _query_record(self) -> FirmwareRecord | None:
        """Return the guest's record; None if it has none, or no cluster runs here."""
        name = FIRMWARE.name_of(self._resource)
        record = FIRMWARE.load(crm_attribute.read_property(self._host, name, timeout=self._limit()), FirmwareRecord)
        return record if record is not None and record.uuid == self._uuid else None

    def _spread(self, generation: int, files: Mapping[str, bytes], before: FirmwareRecord | None) -> dict[str, str]:
        answers = self._query_peers(functools.partial(self._send, generation, copies.pack(files)))
        held = {**(before.copies if before is not None else {}), own_name(self._host, answers): generation}
        held.update({node: generation for node, answer in answers.items() if answer is None})
        record = FirmwareRecord(uuid=self._uuid, generation=generation, copies=held)
        if record != before:
            name = FIRMWARE.name_of(self._resource)
            text = FIRMWARE.render(record)
            crm_attribute.write_property(self._host, FIRMWARE.place, name, text, timeout=self._limit())
        return {node: str(answer) for node, answer in answers.items() if answer is not None}

    # ----------------------------------------------------------- the other nodes

    def _query_peers(self, query: Callable[[Libvirt], T]) -> dict[str, T | BaseException]:
        """Return the answer or the error of each other node."""
        status = crm_mon.query(self._host, timeout=self._limit())
        members = [node for node in status.nodes if not node.is_guest] if status is not None else []
        here = own_name(self._host, (node.name for node in members))
        answers: dict[str, T | BaseException] = {
            node.name: CommandError((node.name,), "is offline") for node in members if node.name != here
        }
        online = [node.name for node in members if node.is_online and node.name != here]
        if online:
            libvirt.import_binding()
            deadline = self._host.now() + self._limit()
            peers = [
                libvirt.Libvirt(self._host, self._peer_uri(node), lambda: max(deadline - self._host.now(), 0.0))
                for node in online
            ]
            calls = [functools.partial(query, peer) for peer in peers]
            answers.update(zip(online, self._host.call_in_parallel(calls, what="libvirt", timeout=self._limit() + 1)))
        return answers

    def _send(self, generation: int, packed: bytes, peer: Libvirt) -> None:
        path = self._copies.path(generation)
        if copies.unpack(peer.read_file(path, limit=CALL_LIMIT) or b""):
            return
        peer.write_secret_file(path, packed, limit=CALL_LIMIT)
        if peer.read_file(path, limit=CALL_LIMIT) != packed:
            raise CommandError((path,), "has arrived incomplete")
        for old in self._list_generations(peer)[copies.KEPT :]:
            peer.remove_file(self._copies.path(old))

    def _list_generations(self, peer: Libvirt) -> list[int]:
        folder = peer.read_folder(self._copies.folder)
        return copies.parse_generations(folder.names if folder is not None else ())

    def _fetch(self, generation: int, files: dict[str, bytes]) -> tuple[int, dict[str, bytes]]:
        """Return the newest generation of this and the other nodes, and keep it here."""

        def fetch_newer(peer: Libvirt) -> tuple[int, dict[str, bytes]]:
            for newer in (other for other in self._list_generations(peer) if other > generation):
                fetched = copies.unpack(peer.read_file(self._copies.path(newer), limit=CALL_LIMIT) or b"")
                if fetched:
                    return newer, fetched
            return generation, files

        answers = [answer for answer in self._query_peers(fetch_newer).values() if isinstance(answer, tuple)]
        newest = max([(generation, files), *answers], key=lambda answer: answer[0])
        if newest[0] > generation:
            self._change_local(lambda: self._copies.add(*newest))
        return newest

    def _fetch_uncopied(self) -> dict[str, bytes]:
        """Return libvirt's own files of another node, on which the guest ran before any copy was made."""

        def fetch(peer: Libvirt) -> dict[str, bytes]:
            contents = {name: peer.read_file(path, limit=CALL_LIMIT) for name, path in self._paths.items()}
            return {name: content for name, content in contents.items() if content}

        # A live migration leaves the variables behind, and takes the TPM along.
        return max(
            (answer for answer in self._query_peers(fetch).values() if isinstance(answer, dict)), key=len, default={}
        )
