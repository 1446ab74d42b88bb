"""Who has a guest's serial console on this node. libvirt gives it to one at a time, and does not say to whom."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator

from kvmha.actions.admission.author import find_author
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.policy.values.formats import format_duration
from kvmha.record import Record
from kvmha.remedy import about, advise
from kvmha.store.file_row import File
from kvmha.store.files import CONSOLES

REPORT_TAKEN = "KVMHA_REPORT_TAKEN"
"""With this variable set, a TakenError has an exit code of its own: in a terminal, that is all a program can read."""

TAKEN_CODE = 3


class TakenError(UserError):
    """Somebody else has the console."""


class Holder(Record):
    """The command that has a console."""

    user: str
    pid: int
    since: float
    argv: tuple[str, ...]
    """Tells it from a later process with its number."""


def _read_holder(host: Host, file: File) -> Holder | None:
    holder = file.read(host, Holder)
    return holder if holder is not None and host.cmdline(holder.pid) == holder.argv else None


@contextlib.contextmanager
def holding(host: Host, name: str, uuid: str, *, takes_over: bool) -> Iterator[None]:
    """Be named as the holder. Raises TakenError if somebody else is, or has become it meanwhile."""
    file = CONSOLES.entry(uuid)
    remedy = advise(f"kvmha guest console {name} --take-over")
    if not takes_over and (other := _read_holder(host, file)) is not None:
        age = format_duration(host.wall_clock() - other.since)
        raise TakenError(about(name, f"{other.user} has had its serial console for {age}"), "take it with " + remedy)
    own = Holder(user=find_author(host).name, pid=os.getpid(), since=host.wall_clock(), argv=host.cmdline(os.getpid()))
    # Neither a full /run nor a user who is not root loses a console for the sake of a name.
    with contextlib.suppress(OSError):
        file.write(host, own)
    try:
        yield
    finally:
        if (other := _read_holder(host, file)) == own:
            file.remove(host)
    if other is not None and other.since > own.since:
        raise TakenError(about(name, f"{other.user} has taken its serial console"), "take it back with " + remedy)
