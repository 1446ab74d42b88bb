"""A repository and a disk for a test or a bench, with real restic, FUSE and NBD."""

from __future__ import annotations

import hashlib
import os
import shutil

from kvmha.actions.backup_store.catalog import find_backups
from kvmha.actions.backup_store.store import store_view
from kvmha.actions.guest_data.guest_view import DiskView, GuestView
from kvmha.host import Host
from kvmha.tools.restic import Restic

MIB = 1 << 20
PIECE = 4 * MIB

# An empty repository that restic 0.14 made while the machine was busy, and so with a key that is quick to open.
PASSWORD = "x"
CONFIG = (
    "f08c18b086c8f6b0b53cdc4bd884d7cfad38a8691e276d02a373e0d8db3c5a0f642eaedd285fecf6f59d564bbc5c1162a529"
    "8aa4e8eea03ad20fe6aaca05f708b2c5b60e9b38056574002b6550888613bb211577d9142522acd36767678ba74e8783b182"
    "cbad8b94bef8fb58b1c37ccba5a200ce83b83078408b6d5e62f86f9a689858c8b2c093d984dc5eee79f5fcf51c647f280615"
    "e9f1991a07"
)
KEY = (
    '{"created":"2026-12-21T14:52:56.958960694Z","username":"root","hostname":"vm","kdf":"scrypt","N":204'
    '8,"r":8,"p":1,"salt":"JQC2YjRpDG1ek6WOCqPJsRbvOojMzspeSPw9WcJuJg/EbOSb1XCus0b7N+apneea316kznbT3gvIGP'
    'kwEOtnTw==","data":"8TsVEi3Oue55FDY2vyXfNBBVvj8zZmW/vQwwCBZ193Jou5hpQYUV+Hor8syPdYv0efdEqu+vL+3oDs00'
    "aCVY29Y0ujxVFJS7R3eiiGbWx1eP2RuUKnT8OQqNDcAJkvPpyEVe61wkYQePoIdWLjT5hKo9wb1K1kOiw52zkfed+u06OJzLaATx"
    'Rj4sBCcEFQIen6xKQBNLJHCVgzldOLu5pg=="}'
)


def missing_parts():
    """Yield what these tests need and the machine lacks."""
    if os.geteuid() != 0:
        yield "root"
    if not os.path.exists("/dev/fuse"):
        yield "/dev/fuse"
    for program, package in (("restic", "restic"), ("qemu-nbd", "qemu-utils")):
        if shutil.which(program) is None:
            yield package
    for module, package in (("pyfuse3", "python3-pyfuse3"), ("nbd", "python3-libnbd")):
        try:
            __import__(module)
        except ImportError:
            yield package


class Workplace:
    """A disk in a file, and a repository that it is backed up to."""

    def __init__(self, folder, size=16 * MIB):
        self.host = Host()
        self.folder = folder
        self.size = size
        self.disk = folder / "disk"
        with self.disk.open("wb") as file:
            file.truncate(size)
        (folder / "password").write_text(f"{PASSWORD}\n")
        self.restic = self.make_repository("repository")

    def repository(self, name, password="password"):
        return Restic(self.host, str(self.folder / name), str(self.folder / password), cache=str(self.folder / "cache"))

    def make_repository(self, name):
        """Make an empty repository that restic opens at once: its own take half a second of processor time for each."""
        for kind in ("data", "index", "keys", "locks", "snapshots"):
            (self.folder / name / kind).mkdir(parents=True)
        (self.folder / name / "config").write_bytes(bytes.fromhex(CONFIG))
        (self.folder / name / "keys" / hashlib.sha256(KEY.encode()).hexdigest()).write_text(KEY)
        return self.repository(name)

    def write(self, offset, data):
        """Write to the disk as a guest does, and return the part that was written."""
        with self.disk.open("r+b") as file:
            file.seek(offset)
            file.write(data)
        return (offset, len(data))

    def view(self, base=None, changed=None, **fields):
        disk = DiskView(target="vda", size=self.size, source=str(self.disk), changed=changed)
        values = {"guest": "web1", "uuid": "5a1c", "disks": (disk,), "files": {"domain.xml": b"<domain/>"}}
        return GuestView(**{**values, "base": base and base.id, **fields})

    def back_up(self, base=None, changed=None, **how):
        return store_view(self.host, self.restic, self.view(base, changed), **how)

    def backups(self):
        return [backup.id for backup in find_backups(self.restic, "web1")]

    def digest(self, path=None):
        return hashlib.sha256((path or self.disk).read_bytes()).hexdigest()


def leftovers(folder):
    """Return the processes that belong to a test's folder, and mounts of ours."""
    found = []
    for pid in filter(str.isdigit, os.listdir("/proc")):
        try:
            with open(f"/proc/{pid}/environ", "rb") as file:
                environment = file.read()
            with open(f"/proc/{pid}/cmdline", "rb") as file:
                command = file.read()
        except OSError:
            continue
        if int(pid) != os.getpid() and os.fsencode(folder) in environment + command:
            found.append(command)
    with open("/proc/mounts") as mounts:
        return found + [line for line in mounts if "disk-pieces" in line]
