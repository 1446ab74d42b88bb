"""Cheap looks at this node for ``has_work``. What is missing, fails or takes too long counts as empty."""

from __future__ import annotations

from kvmha.host import CommandError, Completed, Host
from kvmha.tools.pacemaker import CIB_FILE

STATUS_FILES = "/run/libvirt/qemu/*.xml"
POOL_SAMPLES = "/var/lib/kvmha/pools/latest.json"

TIMEOUT_S = 5.0


class Observer:
    """This node at one turn of a timer. Each command is run once."""

    def __init__(self, host: Host) -> None:
        self.host = host
        self.now = int(host.wall_clock())
        self.cib = self.read(CIB_FILE)
        self.cib_version = self.cib.partition("\n")[0]
        self._answers: dict[tuple[str, ...], Completed] = {}

    def has_in_cib(self, *texts: str) -> bool:
        """Tell whether Pacemaker's saved configuration has one of these texts."""
        return any(text in self.cib for text in texts)

    def read(self, path: str) -> str:
        """Return the text of a file."""
        try:
            return self.host.read_bytes(path, 1 << 30).decode(errors="replace")
        except OSError:
            return ""

    def read_settings(self, path: str) -> list[str]:
        """Return the lines of a file without their comments."""
        return [line.partition("#")[0] for line in self.read(path).splitlines()]

    def checksum(self, path: str) -> int:
        """Return what stands for a file that may have secrets."""
        import zlib

        return zlib.crc32(self.read(path).encode())

    def find(self, *patterns: str) -> list[str]:
        """Return the paths that exist. Each part of a pattern may have one star, as in a shell."""
        found = []
        for pattern in patterns:
            paths = [""]
            for part in pattern.split("/")[1:]:
                paths = [f"{folder}/{name}" for folder in paths for name in self._match(folder, part)]
            found += paths if "*" in part else list(filter(self.host.exists, paths))
        return found

    def _match(self, folder: str, part: str) -> list[str]:
        start, star, end = part.partition("*")
        try:
            names = self.host.list_names(folder) if star else [part]
        except OSError:
            return []
        return [name for name in names if name.startswith(start) and name.endswith(end) and (start or name[0] != ".")]

    def list_texts(self, *patterns: str) -> list[tuple[str, str]]:
        """Return those files with their texts."""
        return [(path, self.read(path)) for path in self.find(*patterns)]

    def list_changes(self, *patterns: str) -> list[tuple[str, float]]:
        """Return those files with the time of their last change."""
        changes = []
        for path in self.find(*patterns):
            try:
                changes.append((path, self.host.changed_at(path)))
            except OSError:
                continue
        return changes

    def query(self, *argv: str, timeout: float = TIMEOUT_S) -> str:
        """Return what a command prints."""
        return self._run(argv, timeout).out

    def succeeds(self, *argv: str, timeout: float = TIMEOUT_S) -> bool:
        """Tell whether a command ends with 0."""
        return not self._run(argv, timeout).rc

    def _run(self, argv: tuple[str, ...], timeout: float) -> Completed:
        if argv not in self._answers:
            try:
                self._answers[argv] = self.host.run(*argv, timeout=timeout, ok=None)
            except (CommandError, OSError):
                self._answers[argv] = Completed(argv=argv, rc=1, out="", err="")
        return self._answers[argv]
