"""Answer the other site. A standby tells what it has taken, and does nothing that it is asked."""

from __future__ import annotations

import functools
import os
import shlex
import sys
from collections.abc import Callable

from kvmha.cluster.state.site_state import read_watch
from kvmha.errors import UserError, describe_error
from kvmha.features.site import watch
from kvmha.features.site.home_cluster import HomeCluster
from kvmha.features.site.link import COMMAND, Link
from kvmha.host import CommandError, Host
from kvmha.policy.sites import sent_changes
from kvmha.policy.sites import site_messages as messages
from kvmha.policy.sites.site_messages import Reply, Request
from kvmha.remedy import about, printed_remedies
from kvmha.store.files import SITE_YAML

ON_DISKS = (messages.CHECK_RETURN, messages.WRITE)
"""What only a node can answer that can write the guest's disks."""

OF_ONE_GUEST = (messages.CHECK_LEAVE, messages.BACK_UP, messages.LEAVE, messages.RESUME, *ON_DISKS)


# A link that does not take so many bytes within so many seconds counts as broken.
STEP = 256 << 10
STEP_LIMIT_S = 30.0


class Output:
    """The lines of an answer, on standard output. A step goes on to its end when the link breaks, or stands still."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._is_broken = False

    def say(self, line: str) -> None:
        """Send a line of progress, or of changes."""
        self._write(line if line.startswith(sent_changes.PREFIX) else messages.format_message(Reply(line=line or " ")))

    def send(self, reply: Reply) -> None:
        """Send the last line."""
        self._write(messages.format_message(reply))

    def _write(self, line: str) -> None:
        data = f"{line}\n".encode()
        done = 0
        while done < len(data) and not self._is_broken:
            write = functools.partial(os.write, sys.stdout.fileno(), data[done : done + STEP])
            try:
                done += self._host.call_with_timeout(write, what="ssh", timeout=STEP_LIMIT_S)
            except (OSError, CommandError):
                self._is_broken = True


def parse_forced(command: str) -> str:
    """Return the request in the command that a login with a forced command has asked for. Raises UserError."""
    try:
        *words, request = shlex.split(command)
    except ValueError:
        words = []
    if tuple(words) != COMMAND:
        raise UserError(f"no request given (expected {' '.join(COMMAND)} REQUEST, as the other site calls it)")
    return request


def answer(host: Host, text: str, say: Callable[[str], None]) -> Reply:
    """Do what a request asks, and return the last line of the answer; an error is in it."""
    try:
        try:
            request = messages.parse_message(Request, text)
        except ValueError as error:
            raise UserError(f"not a request: {error}") from None
        reply = _answer(host, request, say).replace(site=request.receiver)
    except (UserError, CommandError, OSError) as error:
        message = describe_error(error)
        reply = Reply(error=message, is_refused=isinstance(error, UserError), remedies=printed_remedies(message))
    return reply.replace(now=host.wall_clock())


def _refuse_stranger(request: Request, own: str, other: str) -> None:
    if request.receiver != own:
        raise UserError(f"this host belongs to {own} (expected {request.receiver}: check site.hosts)")
    if request.sender != other:
        raise UserError(about(own, f"its other site is {other} (expected {request.sender})"))


def _answer(host: Host, request: Request, say: Callable[[str], None]) -> Reply:
    if request.question == messages.TAKEN_GUESTS:
        from kvmha.features.site.double_run import answer_watch
        from kvmha.features.site.this_site import find_standby

        standby = find_standby(host, say)
        if standby is None:
            raise UserError(
                about(host.name(), f"is not the standby site of any cluster (expected site: {{of: {request.sender}}})")
            )
        _refuse_stranger(request, standby.name, standby.settings.of or "")
        return answer_watch(standby, request)
    if SITE_YAML.exists(host):
        raise UserError(about(host.name(), "is a standby site, and only reports which guests it has taken"))
    # When a node passes on what it has heard, the cluster may not run yet.
    known = read_watch(host) if request.question == messages.TELL else None
    if known is not None:
        _refuse_stranger(request, known.home, known.standby)
        watch.add_taken(host, known, request.taken)
        return Reply()
    from kvmha.features.site.home_cluster import open_home

    cluster = open_home(host, say, standby=request.sender)
    _refuse_stranger(request, cluster.name, cluster.standby)
    return answer_at_home(cluster, request)


def answer_at_home(cluster: HomeCluster, request: Request) -> Reply:
    """Do what the standby asks. Raises UserError, CommandError."""
    from kvmha.features.site import home

    question = request.question
    if question == messages.CLOCK:
        return Reply()
    if question == messages.TELL:
        watch.add_taken(cluster.host, cluster.make_watch(), request.taken)
        return Reply()
    if question == messages.GUESTS:
        return Reply(guests=cluster.list_guests())
    if question not in OF_ONE_GUEST or len(request.taken) != 1:
        raise UserError(f"unknown request: {question} (install the same kvmha at both sites)")
    (taken,) = request.taken
    if request.with_changes and question == messages.WRITE:
        cluster.changes = sys.stdin.read(2 * sent_changes.MOST_BYTES).splitlines()
    cluster.sends_changes = request.with_changes and question == messages.LEAVE
    if question in ON_DISKS and not request.is_passed_on:
        node = cluster.choose_writer(home.find_guest(cluster, taken).guest)
        if node != cluster.here:
            link = Link(cluster.host, request.sender, request.receiver, [node], cluster.say)
            return link.request(
                question,
                taken=request.taken,
                at=request.at,
                sizes=request.sizes,
                is_next=request.is_next,
                is_passed_on=True,
                changes=cluster.changes,
            )
    if question == messages.CHECK_LEAVE:
        guest = home.find_guest(cluster, taken)
        cluster.choose_writer(guest.guest)
        return Reply(guests=(guest,))
    if question == messages.BACK_UP:
        return Reply(at=cluster.back_up(home.find_guest(cluster, taken).guest))
    if question == messages.LEAVE:
        return Reply(at=home.leave(cluster, taken))
    if question == messages.CHECK_RETURN:
        return Reply(guests=(home.check_return(cluster, taken, request.sizes),))
    if question == messages.WRITE:
        return Reply(at=home.write(cluster, taken, request.at, is_next=request.is_next))
    arrival = home.resume(cluster, taken, request.at, request.wait_s)
    return Reply(arrival=arrival, guests=tuple(filter(None, [cluster.find(taken)])))
