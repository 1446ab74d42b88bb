"""The files of one backup for a program that asks again and again, such as the page in Cockpit: one appliance for all.

Requests and answers are JSON objects, one to a line. The first answer comes unasked, and is that of ``mount``.

    {"do": "mount", "device": D}             system, device, file_systems, locked; no device: as the guest mounts them
    {"do": "unlock", "device": D, "key": K}  the same
    {"do": "list", "path": P}                path, folder, entries, count; of a file, that file
    {"do": "read", "path": P, "offset": N}   data, in base64

The answer to a request that fails has ``error``. Invariant: no file of the guest is written on this node, and the
appliance ends as soon as the requests do, also while it boots.
"""

from __future__ import annotations

import base64
import json
import math
import os
import queue
import threading
from collections.abc import Callable, Iterable
from typing import Any

from kvmha.errors import UserError, no_such
from kvmha.features.restore import single_files
from kvmha.host import SIGKILL, CommandError, Host
from kvmha.host.interruption import InterruptHandler
from kvmha.policy.backups.stored_backups import Backup
from kvmha.record import plain
from kvmha.remedy import about
from kvmha.tools.guest_images import guestfs
from kvmha.tools.guest_images.guestfs import GuestFiles
from kvmha.tools.linux import processes
from kvmha.tools.restic import Restic

IDLE_S = 600.0
"""After so long without a request it ends: a browser may have vanished, and the repository is locked against prune."""

MOST_ENTRIES = 1000


def serve(
    host: Host,
    restic: Restic,
    backup: Backup,
    device: str,
    lines: Iterable[bytes],
    send: Callable[[dict[str, Any]], None],
) -> None:
    """Answer requests until their lines end. Raises UserError, CommandError."""
    requests: queue.SimpleQueue[bytes] = queue.SimpleQueue()
    is_left = threading.Event()
    is_over = threading.Event()

    def read_requests() -> None:
        for line in lines:
            requests.put(line)
        # Cockpit also sends SIGTERM, which must not interrupt the removal of the repository's lock.
        signals.defer()
        is_left.set()
        requests.put(b"")
        # libguestfs hears no signal while its appliance boots or reads.
        for _ in host.poll(math.inf, 0.2):
            if is_over.is_set():
                return
            _kill_appliance(host)

    with InterruptHandler() as signals:
        threading.Thread(target=read_requests, daemon=True).start()
        try:
            with single_files.launched_backup(host, restic, backup) as files:
                session = Session(files)
                send(session.mount(device))
                while line := requests.get(timeout=IDLE_S):
                    send(session.answer(line))
        except queue.Empty:
            raise UserError(
                about(backup.guest, f"the backup was closed after {IDLE_S / 60:.0f} idle minutes")
            ) from None
        except CommandError:
            if not is_left.is_set():
                raise
        finally:
            is_over.set()


def _kill_appliance(host: Host) -> None:
    for pid in processes.list_children():

        def is_qemu(pid: int = pid) -> bool:
            return os.path.basename("".join(host.cmdline(pid)[:1])).startswith(guestfs.APPLIANCES)

        host.kill(pid, SIGKILL, still=is_qemu, wait=0.0)


class Session:
    """The answers of one appliance."""

    def __init__(self, files: GuestFiles) -> None:
        self._files = files

    def answer(self, line: bytes) -> dict[str, Any]:
        """Return the answer to a request. No error repeats the request, which may have a key."""
        calls: dict[str, Callable[..., dict[str, Any]]] = {
            "mount": self.mount,
            "unlock": self.unlock,
            "list": self.list_path,
            "read": self.read,
        }
        try:
            request = json.loads(line)
            with guestfs.own_errors():
                return calls[request.pop("do")](**request)
        except (UserError, CommandError) as error:
            return {"error": str(error)}
        except (AttributeError, KeyError, OverflowError, TypeError, ValueError):
            return {"error": f"request: not valid (expected a JSON object for one of {', '.join(calls)})"}

    def mount(self, device: str) -> dict[str, Any]:
        """Mount a file system, or else the guest's system, or else the only one; return what there is to choose."""
        kinds = self._files.list_file_systems()
        if device and device not in kinds:
            raise no_such("file system", device, sorted(kinds))
        choices = {"file_systems": kinds, "locked": self._files.list_locked()}
        try:
            with guestfs.own_errors():
                self._files.unmount()
                system = "" if device else self._files.mount_system()
                if not system and not device and len(kinds) == 1:
                    (device,) = kinds
                if device:
                    self._files.mount(device)
        except guestfs.GuestFilesError as error:
            # The others may be whole.
            return {"system": "", "device": "", **choices, "error": str(error)}
        return {"system": system, "device": device, **choices}

    def unlock(self, device: str, key: str) -> dict[str, Any]:
        """Open an encrypted device, and look for the guest's system again."""
        if device not in (locked := self._files.list_locked()):
            raise no_such("encrypted device", device, locked)
        self._files.unlock_device(device, key)
        return self.mount("")

    def list_path(self, path: str) -> dict[str, Any]:
        """Return what is in a folder, or one file; ``folder`` is where the entries are."""
        found = self._files.find(single_files.parse_path(path))
        if not found:
            raise UserError(f"no such file or folder in this backup: {path}")
        is_folder = self._files.is_folder(found)
        entries = self._files.list_folder(found) if is_folder else [self._files.describe(found)]
        folder = found if is_folder else os.path.dirname(found)
        return {"path": found, "folder": folder, "entries": plain(entries[:MOST_ENTRIES]), "count": len(entries)}

    def read(self, path: str, offset: int) -> dict[str, Any]:
        """Return the next piece of a file."""
        single_files.describe_file(self._files, path)
        return {"data": base64.b64encode(self._files.read_piece(path, offset)).decode()}
