"""A row that is a file of a node, or a folder with such a file for each name."""

from __future__ import annotations

from kvmha.errors import cannot_read
from kvmha.store.row import REFUSE, Row

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import TypeVar

    from kvmha.host import Host

    T = TypeVar("T")


class File(Row):
    """A file. It is replaced as a whole; a secret one is for its owner alone. A missing one is never unreadable."""

    ends_line: bool = False
    """Whether a newline follows its JSON."""
    is_note: bool = False
    """Whether a write gives up on a slow disk, as no guest may wait for it."""
    most_bytes: int = 0
    """How much of it is read; 0 for as much as of any file."""
    suffix: str = ""
    """For a folder: what follows the name of each entry."""
    most_entries: int = 0
    """For a folder whose names sort by time: how many entries ``prune`` leaves."""

    @property
    def path(self) -> str:
        """Its place, without the slash that ends the place of a folder."""
        return self.place.rstrip("/")

    def read(self, host: Host, decode: Callable[..., T]) -> T | None:
        """Return its value, as ``load`` does; None if there is no such file. A row that refuses raises UserError."""
        text = self._fetch(host)
        return None if text is None else self.load(text, decode)

    def read_text(self, host: Host) -> str:
        """Return its text; empty where ``read`` returns None."""
        return self._fetch(host) or ""

    def _fetch(self, host: Host) -> str | None:
        try:
            if self.most_bytes:
                return host.read_bytes(self.path, self.most_bytes).decode(errors="replace")
            return host.read(self.path)
        except OSError as error:
            if self.unreadable == REFUSE and not isinstance(error, FileNotFoundError):
                raise cannot_read(self.path, error) from None
            return None

    def write(self, host: Host, value: object) -> None:
        """Store a value, as ``render`` gives it. Raises OSError."""
        self.write_text(host, self.render(value) + "\n" * self.ends_line)

    def write_text(self, host: Host, text: str = "") -> None:
        """Store a text. Raises OSError."""
        write = host.write_note if self.is_note else host.write
        write(self.path, text, mode=0o600 if self.is_secret else 0o644)

    def exists(self, host: Host) -> bool:
        """Tell whether it is there."""
        return host.exists(self.path)

    def remove(self, host: Host) -> None:
        """Remove it, if it is there. Raises OSError."""
        host.remove(self.path)

    def entry(self, name: str) -> File:
        """Return the file of that name in this folder."""
        return self.replace(place=f"{self.path}/{name.replace('/', '_')}{self.suffix}")

    def list_entries(self, host: Host) -> list[str]:
        """Return the sorted names of this folder's entries."""
        return [name.removesuffix(self.suffix) for name in host.list_names(self.path) if name.endswith(self.suffix)]

    def prune(self, host: Host, *other_suffixes: str) -> None:
        """Remove this folder's oldest entries, and the files of their names with other suffixes. Raises OSError."""
        for name in self.list_entries(host)[: -self.most_entries]:
            for suffix in (self.suffix, *other_suffixes):
                host.remove(f"{self.path}/{name}{suffix}")
