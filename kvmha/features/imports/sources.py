"""Open what ``kvmha guest import`` is given: read its machine, and check that its disks can be copied."""

from __future__ import annotations

import contextlib
import hashlib
import os
import posixpath
import re
from collections.abc import Callable
from urllib.parse import unquote

from kvmha.actions.command_frame.progress import Progress
from kvmha.actions.images.examination import HEAD, about
from kvmha.features.imports import source_disks, source_files
from kvmha.features.imports.source_disks import SourceDisk
from kvmha.features.imports.source_files import Archive, Folder, LocalFolder, OtherHost, RemoteFolder, SourceFile
from kvmha.host import Host
from kvmha.policy.imports.foreign_machine import Drive, Machine, SourceError, parse_boolean, with_targets
from kvmha.policy.values.formats import format_bytes, format_list
from kvmha.tools.proxmox import commands, conf_file, guest_conf
from kvmha.tools.vmware import ovf, vmx

PROXMOX = "Proxmox"
VMWARE = "VMware"

URL = r"ssh://(?:([^@/]*)@)?(\w[\w.-]*|\[[0-9a-fA-F:.]+\])(?::([0-9]{1,5}))?(/.+)"

SUFFIXES = (".ovf", ".vmx", ".conf", ".ova")

EXPECTED = "expected ssh://root@HOST/101, ssh://root@HOST/PATH.vmx, an OVA, OVF or VMX file, or a folder"


class Source:
    """A guest that is off. Methods raise SourceError, OSError and CommandError."""

    kind = VMWARE

    objections: tuple[str, ...] = ()
    """What speaks against its import, and can be overridden."""

    def __init__(self, host: Host, content: bytes, machine: Machine) -> None:
        self.host = host
        self.machine = machine
        self.digest = hashlib.sha256(content).hexdigest()
        self.disks: dict[str, SourceDisk] = {}
        """By the keys of the machine's drives, once they are opened."""

    def open_disks(self) -> None:
        """Check all disks, and make them ready to be read."""
        machine = self.machine
        for drive in (*machine.disks, *filter(None, (machine.variables, machine.tpm_state))):
            with about(drive.key):
                self.disks[drive.key] = self._open_disk(drive) if drive.volume else SourceDisk(size=drive.size)

    def _open_disk(self, drive: Drive) -> SourceDisk:
        raise NotImplementedError

    def query_stamp(self) -> str:
        """Return a word that is another one once a disk has changed; nothing if that cannot be told.

        Raises SourceError if the guest is not off.
        """
        raise NotImplementedError


def open_source(host: Host, text: str, stack: contextlib.ExitStack, say: Callable[[str], None]) -> Source:
    """Return the source that an argument names; it can be read until the stack ends. Raises what its methods do."""
    if "://" in text:
        return _open_remote(host, text, stack)
    if os.path.isdir(text):
        text = os.path.join(text, _choose_file(os.listdir(text), SUFFIXES))
    path = os.path.realpath(text)
    os.stat(path)
    folder: Folder = LocalFolder(os.path.dirname(path), stack)
    name = os.path.basename(path)
    if text.lower().endswith(".ova"):
        folder = Archive(path)
        text = name = _choose_file(folder.list_names(), (".ovf",))
    if text.lower().endswith(".ovf"):
        return _OvfSource(host, folder, name, stack, say)
    if text.lower().endswith(".vmx"):
        return _VmxSource(host, folder, name)
    if text.lower().endswith(".conf"):
        return _BackupSource(host, folder, name)
    if re.search(r"\.vma(\.\w+)?$", text):
        raise SourceError("is an archive of vzdump (unpack it on Proxmox with vma extract, then import the folder)")
    if name.startswith("vzdump-lxc-"):
        raise SourceError(conf_file.CONTAINER)
    raise SourceError(f"unknown kind of file ({EXPECTED})")


def _choose_file(names: list[str], suffixes: tuple[str, ...]) -> str:
    # macOS puts ._NAME beside each file.
    found = sorted(name for name in names if name.lower().endswith(suffixes) and "/._" not in f"/{name}")
    if len(found) != 1:
        raise SourceError(
            f"has {', '.join(found) or 'no guest'} (expected one file that ends with {', '.join(suffixes)})"
        )
    return found[0]


def _open_remote(host: Host, url: str, stack: contextlib.ExitStack) -> Source:
    match = re.fullmatch(URL, url, re.ASCII)
    if match is None or match[1] not in (None, "root"):
        raise SourceError(f"not a source ({EXPECTED})")
    other = OtherHost(host, match[2].strip("[]"), match[3] or "", stack)
    path = unquote(match[4])
    if re.fullmatch("/[0-9]+/?", path):
        return _ProxmoxSource(host, other, path.strip("/"))
    if not path.lower().endswith(".vmx"):
        raise SourceError(f"neither the number of a guest of Proxmox nor a VMX file ({EXPECTED})")
    return _VmxSource(host, RemoteFolder(other, posixpath.dirname(path)), posixpath.basename(path))


def _stem(name: str) -> str:
    return posixpath.splitext(posixpath.basename(name))[0]


class _ProxmoxSource(Source):
    """A guest on its host."""

    kind = PROXMOX

    def __init__(self, host: Host, other: OtherHost, number: str) -> None:
        self._other = other
        self._number = number
        self._volumes = list[str]()
        try:
            self._refuse_running()
        except SourceError as error:
            if "does not exist" in str(error) and self._is_container():
                raise SourceError(conf_file.CONTAINER) from None
            raise
        content = other.read_head(commands.conf_path(number), source_files.MOST_TEXT)
        super().__init__(host, content, guest_conf.parse(content, f"vm{number}"))
        if parse_boolean("onboot", conf_file.ConfFile(content).take("onboot", "0")):
            problem = f"starts at the next boot of {other.name}, and would run beside its copy"
            self.objections = (f"guest {number}: {problem} (run qm set {number} --onboot 0 there)",)

    def _is_container(self) -> bool:
        with contextlib.suppress(SourceError):
            self._other.run(*commands.find_container_argv(self._number))
            return True
        return False

    def _refuse_running(self) -> None:
        status = commands.parse_status(self._other.run(*commands.status_argv(self._number)))
        if status != "stopped":
            raise SourceError(f"it is {status}, and must be off (run qm shutdown {self._number} on {self._other.name})")

    def _find_volume(self, name: str) -> commands.Volume:
        return commands.parse_volume(self._other.run(*commands.volume_argv(name)))

    def _open_disk(self, drive: Drive) -> SourceDisk:
        volume = self._find_volume(drive.volume)
        self._volumes.append(drive.volume)
        with about(drive.volume):
            head = b"" if drive.image_format == "raw" else self._other.read_head(volume.path, HEAD)
            disk = source_disks.open_image(self.host, self._other.serve_by_qemu(volume.path), drive.image_format, head)
        return disk.replace(knows_holes=volume.is_file)

    def query_stamp(self) -> str:
        self._refuse_running()
        stamps = [self._find_volume(name).stamp for name in self._volumes]
        # A rollback to a snapshot writes no sector, but the configuration.
        written_at = self._other.run("stat", "-L", "-c", "%Y", commands.conf_path(self._number))
        return "\n".join((self.digest, written_at, *stamps)) if all(stamps) else ""


class _FolderSource(Source):
    """A guest whose disks are files beside its configuration."""

    _folder: Folder

    def query_stamp(self) -> str:
        files = (file.name for disk in self.disks.values() for file in disk.files)
        return "\n".join((self.digest, *(self._folder.find(name).stamp for name in files)))


class _BackupSource(_FolderSource):
    """What ``vma extract`` or proxmox-backup-client has written: the configuration, and a raw image of each drive."""

    kind = PROXMOX

    def __init__(self, host: Host, folder: Folder, name: str) -> None:
        self._folder = folder
        self._names = folder.list_names()
        content = folder.read_text(folder.find(name))
        machine = guest_conf.parse(content, f"vm{_stem(name)}" if _stem(name).isdecimal() else "imported")
        absent = [drive for drive in machine.disks if not drive.is_backed_up and not self._list_images(drive)]
        machine = machine.replace(drives=with_targets([drive for drive in machine.drives if drive not in absent]))
        machine = machine.with_notes(left_out=[f"{drive.key} (not in the backup: backup=0)" for drive in absent])
        super().__init__(host, content, machine)

    def _list_images(self, drive: Drive) -> list[str]:
        return [name for name in self._names if commands.is_file_of_drive(name, drive.key)]

    def _open_disk(self, drive: Drive) -> SourceDisk:
        names = self._list_images(drive)
        if len(names) != 1:
            expected = f"disk-drive-{drive.key}.raw or drive-{drive.key}.img"
            raise SourceError(f"the folder has {format_list(names) or 'no image of it'} (expected {expected})")
        disk = source_disks.open_file(self.host, self._folder, self._folder.find(names[0]), "raw")
        if drive.bus and disk.size < drive.size:
            raise SourceError(f"{names[0]}: has {disk.size} of {drive.size} bytes (extract the backup again)")
        return disk


class _VmxSource(_FolderSource):
    """The folder of a guest of ESXi, Workstation or Fusion."""

    def __init__(self, host: Host, folder: Folder, name: str) -> None:
        self._folder = folder
        self._refuse_running()
        content = folder.read_text(folder.find(name))
        super().__init__(host, content, vmx.parse(content, _stem(name)))

    def _refuse_running(self) -> None:
        for name in self._folder.list_names():
            if name.lower().endswith((".lck", ".vswp")):
                remedy = "shut the guest down and close it; if it is off already, remove that file"
                raise SourceError(f"{name}: this file shows that the guest runs, and it must be off ({remedy})")

    def _open_disk(self, drive: Drive) -> SourceDisk:
        file = self._folder.find(drive.volume)
        # On another datastore, a guest's folder and its first disk have the same names again.
        for key, other in self.disks.items():
            if key != drive.key and other.files[0].path == file.path:
                remedy = "move each disk into the guest's folder under a name of its own, and correct its fileName"
                raise SourceError(f"{drive.volume}: {key} has a file of the same name ({remedy})")
        return source_disks.open_file(self.host, self._folder, file, "vmdk")

    def query_stamp(self) -> str:
        self._refuse_running()
        return super().query_stamp()


class _OvfSource(_FolderSource):
    """An export, as an archive or a folder."""

    def __init__(self, host: Host, folder: Folder, name: str, stack: contextlib.ExitStack, say: Callable[[str], None]):
        self._folder = folder
        self._name = name
        self._stack = stack
        self._say = say
        content = folder.read_text(folder.find(name))
        self._package = ovf.parse(content, _stem(name))
        super().__init__(host, content, self._package.machine)

    def _find(self, name: str) -> SourceFile:
        return self._folder.find(posixpath.join(posixpath.dirname(self._name), name))

    def open_disks(self) -> None:
        names = self._folder.list_names()
        own = (name for name in names if isinstance(self._folder, Archive) or _stem(name) == _stem(self._name))
        beside = [name for name in own if not posixpath.basename(name).startswith("._")]
        listed = [self._check_manifest(name) for name in beside if name.lower().endswith(".mf")]
        unchecked = [
            drive.volume
            for drive in self.machine.disks
            if drive.volume and not any(self._find(drive.volume).name in each for each in listed)
        ]
        if unchecked:
            self._say(f"disks not checked, as no manifest (.mf) has their checksums: {', '.join(unchecked)}")
        signatures = [f"{name} (the signature is not checked)" for name in beside if name.lower().endswith(".cert")]
        self.machine = self.machine.with_notes(left_out=signatures)
        super().open_disks()

    def _check_manifest(self, manifest: str) -> set[str]:
        """Return the files whose checksums fit: the descriptor and the disks, as far as the manifest has them."""
        with about(manifest):
            checksums = ovf.parse_manifest(self._folder.read_text(self._folder.find(manifest)))
        needed = {posixpath.basename(self._name), *(drive.volume for drive in self.machine.disks)}
        by_name = {posixpath.normpath(unquote(name)): checksum for name, checksum in checksums.items()}
        files = [
            (self._find(name), by_name[posixpath.normpath(name)])
            for name in sorted(needed)
            if posixpath.normpath(name) in by_name
        ]
        progress = Progress(self.host, self._say, "checksums", sum(file.size for file, _ in files))
        for file, (algorithm, checksum) in files:
            if source_files.compute_checksum(file, algorithm, progress.add) != checksum:
                remedy = f"copy it again; if you have edited it, remove its line from {manifest}"
                raise SourceError(f"{file.name}: its checksum does not match the one in {manifest} ({remedy})")
        return {file.name for file, _ in files}

    def _open_disk(self, drive: Drive) -> SourceDisk:
        file = self._find(drive.volume)
        named = self._package.files[drive.volume]
        if named.size not in (0, file.size):
            raise SourceError(
                f"{file.name}: has {file.size} bytes, and the descriptor says {named.size} (copy it again)"
            )
        if named.is_compressed:
            self._say(f"unpacking {file.name}")
            # A sparse image that is full is larger than its disk, by its tables.
            file = source_files.unpack(file, drive.size + drive.size // 64 + (4 << 20), self._stack)
        disk = source_disks.open_file(self.host, self._folder, file, drive.image_format)
        if disk.size > drive.size:
            sizes = f"{format_bytes(disk.size)}, more than the {format_bytes(drive.size)} that the descriptor says"
            raise SourceError(f"{file.name}: unpacks to {sizes} (export it again)")
        return disk.replace(size=drive.size)
