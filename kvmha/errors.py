"""What a person at the terminal reads instead of a traceback: ``subject: problem (what would be right)``."""

from __future__ import annotations

from kvmha import running_command
from kvmha.remedy import Advice, Remedy, about, remedies_of, subject_of, with_remedy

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
        self.problem = problem


def advise_again(text: str, *, node: str = "") -> str:
    """Return a text such as ``run the command on n2``, with the command that runs as its remedy."""
    words = running_command.words.get()
    return Advice(text, [Remedy(words=words, node=node, reason=text)]) if words else text


def describe_error(error: BaseException) -> str:
    """Return the message of an error, with its remedies and those of the earlier errors that it quotes."""
    message = str(error)
    earlier = describe_error(error.__context__) if error.__context__ else ""
    quoted = Advice("", (remedy for remedy in remedies_of(earlier) if str(remedy) in message))
    return Advice(message, remedies_of(quoted, message), subject_of(message))


def no_such(kind: str, name: str, names: Iterable[str], *, option: str = "") -> UserError:
    """Return the error for a name that nothing has: ``no such node: n9 (nodes: n1, n2)``."""
    prefix = f"{option}: " if option else ""
    return UserError(f"{prefix}no such {kind}: {name} ({kind}s: {', '.join(names) or 'none'})")


def cannot_read(path: str, error: OSError, remedy: str = "") -> UserError:
    """Return the error for a file that cannot be read."""
    return UserError(about(path, f"cannot read: {error.strerror}"), remedy)


def cannot_write(path: str, error: OSError) -> UserError:
    """Return the error for a file that cannot be written."""
    return UserError(about(path, f"cannot write: {error.strerror}"))
