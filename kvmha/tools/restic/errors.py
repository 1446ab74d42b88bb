"""Why restic has failed, from its exit code and its messages."""

from __future__ import annotations

from kvmha.host import CommandError
from kvmha.policy.values.formats import format_first
from kvmha.tools.restic.answers import parse_message

PROGRAM = "restic"

# Exit codes, as restic's page on scripting has them: 10 to 12 are given by 0.17 and later.
SOURCE_UNREADABLE = 3
REPOSITORY_MISSING = 10
LOCKED = 11


NOT_RESTORED = "ignoring error for "
"""What ``restore`` prints before a file that it could not write whole."""


class ResticError(CommandError):
    """restic could not do it; the message has its reason."""

    def __init__(self, message: str) -> None:
        super().__init__((f"{PROGRAM}:",), message)


class RepositoryMissingError(ResticError):
    """The address has no repository."""


class RepositoryLockedError(ResticError):
    """Another run of restic works on the repository, and lives."""


class RepositoryDamagedError(ResticError):
    """Data in the repository are lost, or are not what was stored."""


class NotRemovedError(ResticError):
    """Snapshots are still there after their removal."""

    def __init__(self, left: tuple[str, ...], reason: str) -> None:
        snapshots = format_first(left, 1)
        super().__init__(f"snapshot {snapshots}: not removed ({reason or 'the server may be append-only'})")
        self.left = left


class IncompleteBackupError(ResticError):
    """A file was not read, or one that was taken for unchanged lacks its data in the repository."""


def parse_refused_removal(warnings: str) -> str:
    """Return why a run that ended with 0 has left a file that it should remove, or nothing."""
    lines = [line.strip() for line in warnings.splitlines()]
    left = [line for line in lines if line.startswith("unable to remove ")]
    reasons = [line for line in lines if line.startswith("Remove(<")]
    return [*left, *reasons][-1] if left else ""


def parse_error(code: int, errors: str) -> ResticError:
    """Return the error for a run that failed, from its exit code and its standard error."""
    lines = [line.strip() for line in errors.splitlines() if line.strip()]
    messages = [parse_message(line) for line in lines]
    unwritten = [line.partition(NOT_RESTORED)[2] for line in lines if line.startswith(NOT_RESTORED)]
    unwritten += [each["error"].get("message", "") for each in messages if each.get("during") == "restore"]
    # 0.17 and later say why they end in JSON, the older ones in a line that begins with Fatal.
    reasons = unwritten[:1] + [
        message["message"] for message in messages if message.get("message_type") == "exit_error"
    ]
    reasons += [line for line in lines if line.startswith("Fatal: ")]
    # What could not be read, or stored, comes before.
    reasons += [message["error"].get("message", "") for message in messages if isinstance(message.get("error"), dict)]
    reasons += [line for line, message in zip(lines, messages) if not message]
    text = next((reason for reason in reasons if reason), f"ended with {code}").splitlines()[0]
    text = text.replace("Fatal: ", "")
    if code == LOCKED or "already locked" in errors:
        reason = next((line for line in (text, *lines) if "already locked" in line), text)
        return RepositoryLockedError(reason.partition("unable to create lock in backend: ")[2] or reason)
    if code == REPOSITORY_MISSING or "Is there a repository at the following location?" in errors:
        return RepositoryMissingError(f"no repository in this place ({text})")
    if "<index/" in text and "invalid data" in text:
        return ResticError(f"the repository's index is damaged (run restic rebuild-index): {text}")
    return IncompleteBackupError(text) if code == SOURCE_UNREADABLE else ResticError(text)
