"""What a person at the terminal reads instead of a traceback: ``subject: problem (what would be right)``."""

from __future__ import annotations

from kvmha.remedy import with_remedy

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable


class UserError(Exception):
    """Bad input, or something that is not possible here: one line that says what is wrong and what would be right.

    The command line prints it and ends with exit code 2. It is raised before anything is changed.
    ``remedies_of(str(error))`` has the commands that it advises.
    """

    def __init__(self, problem: str, *remedies: str) -> None:
        super().__init__(with_remedy(problem, *remedies))


def no_such(kind: str, name: str, names: Iterable[str], *, option: str = "") -> UserError:
    """Return the error for a name that nothing has: ``no such node: n9 (nodes: n1, n2)``."""
    prefix = f"{option}: " if option else ""
    return UserError(f"{prefix}no such {kind}: {name} ({kind}s: {', '.join(names) or 'none'})")


def cannot_read(path: str, error: OSError, remedy: str = "") -> UserError:
    """Return the error for a file that cannot be read."""
    return UserError(f"{path}: cannot read: {error.strerror}", remedy)


def cannot_write(path: str, error: OSError) -> UserError:
    """Return the error for a file that cannot be written."""
    return UserError(f"{path}: cannot write: {error.strerror}")
