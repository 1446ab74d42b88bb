"""Ask the other site, by ssh to any of its hosts."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Final, Literal

from kvmha.cluster.description import parsers
from kvmha.errors import UserError
from kvmha.features.site.standby import Standby
from kvmha.host import CommandError, CommandMissing, Host
from kvmha.nodes.access import UNREACHED, NodeAccess
from kvmha.policy.sites import sent_changes
from kvmha.policy.sites.site_messages import CLOCK, Reply, Request, clean_text, format_message, parse_message
from kvmha.record import Record
from kvmha.remedy import about, join, parse_subject, with_remedy
from kvmha.tools import ssh

if TYPE_CHECKING:
    from kvmha.tools.ssh import Unreached

COMMAND = ("kvmha", "site", "answer")

QUESTION_TIMEOUT_S = 60.0

NOWHERE = "-"
"""The name of no host: the other site's may have the names of this one's."""

MOST_HOSTS = 32

JITTER_S = 2.0
"""Is added to a measured clock, so that not each measurement changes the record."""

ANSWERS: Final = "answers"


class SiteError(CommandError):
    """A step of a switch has failed; the same command continues."""

    def __init__(self, message: str) -> None:
        Exception.__init__(self, message)
        self.argv = COMMAND


class Contact(Record):
    """What came of asking one host."""

    host: str
    state: Unreached | Literal["answers"]
    """ANSWERS, also with an error, or what ``ssh.judge_unreached`` says."""
    problem: str = ""
    reply: Reply | None = None
    ahead_s: tuple[float, float] = (0.0, 0.0)
    """By how much its clock is ahead, at least and at most."""


class Link:
    """The line to the other site. Methods raise UserError for what that site refuses, and SiteError."""

    def __init__(self, host: Host, own: str, other: str, hosts: Sequence[str], say: Callable[[str], None]) -> None:
        self.other = other
        self.hosts = tuple(hosts)
        self._host = host
        self._own = own
        self._say = say
        self._access = NodeAccess(host, NOWHERE)
        self._chosen = self.hosts[0] if self.hosts else ""

    def contact_all(self, question: str, *, timeout: float = QUESTION_TIMEOUT_S, **fields: Any) -> list[Contact]:
        """Put a short question to all hosts at once. Raises only CommandMissing."""
        text = self._format(question, fields)
        calls = [functools.partial(self._contact, name, text, timeout) for name in self.hosts]
        contacts = []
        for name, result in zip(self.hosts, self._host.call_in_parallel(calls, what="ssh", timeout=timeout + 2.0)):
            if isinstance(result, CommandError) and not isinstance(result, CommandMissing):
                result = Contact(host=name, state=ANSWERS, problem=str(result))
            if isinstance(result, BaseException):
                raise result
            contacts.append(result)
        return contacts

    def open(self, question: str, **fields: Any) -> tuple[Reply, tuple[float, float]]:
        """Choose the first host that answers a short question; return its answer, and how far its clock is ahead."""
        contacts = self.contact_all(question, **fields)
        for contact in contacts:
            if contact.reply is not None:
                self._chosen = contact.host
                return contact.reply, contact.ahead_s
        if not contacts:
            raise UserError(about(self.other, "none of its hosts is known (name them in site.hosts)"))
        raise UserError(join("\n", (f"{self.other}: no host answers", *format_contacts(contacts))))

    def request(
        self, question: str, *, hear: Callable[[str], None] | None = None, changes: Sequence[str] = (), **fields: Any
    ) -> Reply:
        """Have the chosen host do something, for as long as that takes, and pass on its progress.

        ``hear`` gets that instead, and the lines of ``sent_changes`` in the answer; ``changes`` are sent along.
        """
        last: dict[str, Any] = {"reply": None, "words": ""}

        def take_line(line: str) -> None:
            if hear is not None and line.startswith(sent_changes.PREFIX):
                hear(line)
                return
            try:
                reply = parse_message(Reply, line)
            except ValueError as error:
                last["words"] = str(error) if line.startswith("{") else clean_text(line).strip() or last["words"]
                return
            if reply.line:
                (hear or self._say)(reply.line)
            else:
                last["reply"] = reply

        text = self._format(question, {**fields, "with_changes": True} if changes else fields)
        code = self._access.follow(
            self._chosen, *COMMAND, text, on_line=take_line, given="\n".join(changes), is_awaited=True
        )
        if last["reply"] is None:
            reason = last["words"] or ("connection lost" if code == UNREACHED else f"exit code {code}")
            raise SiteError(about(self.other, f"no answer from {self._chosen}: {reason}"))
        return self._accept(last["reply"], self._chosen)

    def _format(self, question: str, fields: dict[str, Any]) -> str:
        return format_message(Request(question=question, sender=self._own, receiver=self.other, **fields))

    def _accept(self, reply: Reply, sender: str) -> Reply:
        if reply.error:
            # A remedy without a place is for the host that has given it.
            remedies = (each if each.node or each.place else each.replace(node=sender) for each in reply.remedies)
            message = parse_subject(reply.error, remedies)
            raise UserError(message) if reply.is_refused else SiteError(message)
        if reply.site != self.other:
            raise UserError(f"this host belongs to {reply.site or 'no site'} (expected {self.other}: check site.hosts)")
        return reply

    def _contact(self, name: str, text: str, timeout: float) -> Contact:
        asked_at = self._host.wall_clock()
        done = self._access.run(name, *COMMAND, text, timeout=timeout, ok=None)
        words = clean_text((done.err.strip().splitlines() or [f"exit code {done.rc}"])[-1])
        if done.rc == UNREACHED:
            return Contact(host=name, state=ssh.judge_unreached(done.err), problem=words)
        try:
            reply = self._accept(parse_message(Reply, done.out.strip().rpartition("\n")[2]), name)
        except (ValueError, UserError, SiteError) as error:
            return Contact(host=name, state=ANSWERS, problem=str(error) if done.out.strip() else words)
        ahead_s = (reply.now - self._host.wall_clock(), reply.now - asked_at)
        return Contact(host=name, state=ANSWERS, reply=reply, ahead_s=ahead_s)


def format_contacts(contacts: Sequence[Contact]) -> list[str]:
    """Return a line on each host that was tried."""
    return [f"  {contact.host}: {contact.problem or ANSWERS}" for contact in contacts]


def link_to_home(standby: Standby) -> Link:
    """Return the line from a standby. Names of nodes come from the home's backups, so one may be no name at all."""
    hosts = list(standby.settings.hosts)
    if not hosts:
        for name in standby.read_state().pull.nodes[:MOST_HOSTS]:
            with contextlib.suppress(ValueError):
                hosts.append(parsers.host(name))
    return Link(standby.host, standby.name, standby.settings.of or "", hosts, standby.report)


def measure_clock(standby: Standby, *, timeout: float = 20.0) -> float | None:
    """Return by how much the clocks of the home are ahead at most; None if none of its hosts answers."""
    try:
        contacts = link_to_home(standby).contact_all(CLOCK, timeout=timeout)
    except CommandMissing:
        return None
    return max((round(contact.ahead_s[1], 1) for contact in contacts if contact.reply is not None), default=None)


def record_clock(standby: Standby) -> None:
    """Keep that for the estimates of loss, until a pull has replaced the latest replica. Silence is no failure."""
    ahead_s = measure_clock(standby)
    state = standby.read_state()
    if ahead_s is not None and ahead_s > state.pull.clock_ahead_s:
        latest = max((replica.at for replica in state.replicas.values()), default=0.0)
        margin_s = ahead_s + JITTER_S
        at = max(latest, state.pull.ahead_at)
        standby.change_state(lambda each: each.replace(pull=each.pull.replace(clock_ahead_s=margin_s, ahead_at=at)))


def refuse_alive(link: Link, say: Callable[[str], None], remedy: str) -> None:
    """Raise UserError unless all hosts of the other site are silent; say which were tried."""
    contacts = link.contact_all(CLOCK)
    if any(contact.state in (ANSWERS, ssh.REFUSES) for contact in contacts):
        problem = with_remedy(
            "not lost: a host answers", remedy, "if the site must count as lost, switch that host off"
        )
    elif not contacts:
        problem = "none of its hosts is known, so nothing shows that it is lost (name them in site.hosts)"
    elif any(contact.state == ssh.UNKNOWN_NAME for contact in contacts):
        problem = (
            "a host name cannot be resolved, so nothing shows that the site is lost (put the address into /etc/hosts "
            "or site.hosts)"
        )
    else:
        for line in (f"{link.other}: no host answers", *format_contacts(contacts)):
            say(line)
        return
    raise UserError(join("\n", (f"{link.other}: " + problem, *format_contacts(contacts))))
