"""What a person at the terminal reads instead of a traceback: ``subject: problem (what would be right)``."""

from __future__ import annotations

from kvmha import running_command
from kvmha.remedy import Advice, Remedy, about, join, parse_subject, problem_of, remedies_of, subject_of, with_remedy

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

PREFIX = "kvmha: "
"""What the command line prints before an error."""

UNCHANGED = "nothing was changed"


class UserError(Exception):
    """Bad input, or something that is not possible here: one line that says what is wrong and what would be right.

    The command line prints it and ends with exit code 2. It is raised before anything is changed.
    ``remedies_of(str(error))`` has the commands that it advises.

    ``is_unchanged`` says that nothing was changed; within a frame, the frame has the last word on that. It is printed
    at the end, unless UNCHANGED is one of the remedies, or the problem ``says_unchanged`` in words of its own.
    """

    def __init__(self, problem: str, *remedies: str, is_unchanged: bool = False, says_unchanged: bool = False) -> None:
        super().__init__(with_remedy(problem, *remedies))
        self.subject = subject_of(problem)
        self.problem = problem_of(problem)
        self.remedies = remedies
        self.says_unchanged = says_unchanged or UNCHANGED in remedies
        self.is_unchanged = is_unchanged or self.says_unchanged

    @property
    def statement(self) -> str:
        """The subject and the problem."""
        return about(self.subject, self.problem) if self.subject else self.problem

    def __str__(self) -> str:
        remedies = (remedy for remedy in self.remedies if self.is_unchanged or remedy != UNCHANGED)
        text = with_remedy(self.statement, *remedies)
        if self.is_unchanged and not self.says_unchanged:
            return text + ("\n" if "\n" in text else "; ") + UNCHANGED
        return text


class ObjectionsError(UserError):
    """All that is against a command, a line for each. The last line says that nothing was changed, and the remedy."""

    def __init__(self, objections: Iterable[str], *remedies: str) -> None:
        super().__init__(join("\n", objections), *remedies, says_unchanged=True)

    def __str__(self) -> str:
        return with_remedy(self.statement + (f"\n{UNCHANGED}" if self.is_unchanged else ""), *self.remedies)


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


def says_unchanged(text: str) -> bool:
    """Tell whether a text quotes another command's word that nothing was changed."""
    return UNCHANGED in text


def without_unchanged(text: str) -> str:
    """Return a text without that word, which is not true of a command that has changed something before."""
    import re

    pattern = rf"[;\n] ?{UNCHANGED}| \({UNCHANGED}\)|{UNCHANGED}; "
    return parse_subject(re.sub(pattern, "", text)) if says_unchanged(text) else text


def no_such(kind: str, name: str, names: Iterable[str], *, option: str = "") -> UserError:
    """Return the error for a name that nothing has: ``no such node: n9 (nodes: n1, n2)``."""
    problem = f"no such {kind}: {name}"
    return UserError(about(option, problem) if option else problem, f"{kind}s: {', '.join(names) or 'none'}")


def cannot_read(path: str, error: OSError, remedy: str = "") -> UserError:
    """Return the error for a file that cannot be read."""
    return UserError(about(path, f"cannot read: {error.strerror}"), remedy)


def cannot_write(path: str, error: OSError) -> UserError:
    """Return the error for a file that cannot be written."""
    return UserError(about(path, f"cannot write: {error.strerror}"))
