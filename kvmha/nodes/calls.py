"""The one way in which kvmha calls kvmha on another node: ``kvmha at-node NAME``, with records as JSON both ways.

    USED_PARTS = Call("pool-used-parts", DeviceSize, UsedParts)

    @USED_PARTS.answered_by
    def _answer(host: Host, request: DeviceSize) -> UsedParts: ...

    parts = USED_PARTS.call(access, node, DeviceSize(path=path, size=size), timeout=60.0)

The request is the standard input. The reply is one line of the output; all other lines are progress. The table in
``cli/at_node.py`` names each call. A name begins with the verb that the call works for.
"""

from __future__ import annotations

import contextlib
import functools
import json
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Generic, TypeVar

import kvmha
from kvmha.errors import UserError, describe_error
from kvmha.host import CommandError, CommandFailed, Completed, Host
from kvmha.nodes import previous_release
from kvmha.nodes.access import LOGIN_TIMEOUT_S, UNREACHED, NodeAccess
from kvmha.nodes.parallel import run_parallel
from kvmha.record import Record, plain
from kvmha.remedy import Advice, Remedy, about, printed_remedies, subject_of
from kvmha.store.decoding import from_plain

PROTOCOL = 1
"""Rises when a call changes its meaning. Releases without these calls count as 0."""

AT_NODE = ("kvmha", "at-node")

REPLY_START = '{"protocol": '

FAILED = 1
REFUSED = 2

Request = TypeVar("Request", bound=Record)
Answer = TypeVar("Answer", bound=Record)


class Nothing(Record):
    """A request or an answer without fields."""


class Named(Record):
    """A request about one guest, resource or image."""

    name: str


class Failure(Record):
    """The error that has ended a call."""

    kind: str
    """Its class."""
    exit_code: int
    message: str
    subject: str = ""
    remedies: tuple[Remedy, ...] = ()


class Reply(Record):
    """What a node prints at the end of a call."""

    protocol: int
    version: str = ""
    answer: object = None
    error: Failure | None = None


class CallError(CommandError):
    """A node has refused a call, or has failed in it. The message is that node's."""

    def __init__(self, message: str, *, is_refusal: bool = False) -> None:
        Exception.__init__(self, message)
        self.argv = AT_NODE
        self.problem = message
        self.is_refusal = is_refusal


class OldNodeError(CallError):
    """The kvmha of a node lacks a call. Who goes on without a node that is away may treat it alike."""

    def __init__(self, node: str) -> None:
        super().__init__(about(node, f"has an older kvmha (upgrade {node} first)"), is_refusal=True)


class Call(Generic[Request, Answer]):
    """A function that runs on another node. Methods raise CommandError; CallError if that node has replied."""

    def __init__(self, name: str, request: type[Request], answer: type[Answer]) -> None:
        self.name = name
        self.request = request
        self.answer = answer

    def answered_by(self, function: Callable[[Host, Request], Answer]) -> Callable[[Host, Request], Answer]:
        """Mark the function that does the work."""
        ANSWERS[self.name] = (self.request, function)
        return function

    def call(
        self, access: NodeAccess, node: str, request: Request, *, timeout: float, launcher: Sequence[str] = ()
    ) -> Answer:
        """Return the answer of a node. A ``launcher`` such as env or nice stands before the command."""
        run = functools.partial(access.run, node, *launcher, timeout=timeout, ok=None)
        done = run(*AT_NODE, self.name, given=format_request(request))
        if parse_reply(done.out) is None and done.rc != UNREACHED and previous_release.runs_on(access, node):
            return self._read_old(run(*self._format_old(node, request)))
        return self._read(node, done)

    def follow(
        self,
        access: NodeAccess,
        node: str,
        request: Request,
        say: Callable[[str], object],
        launcher: Sequence[str] = (),
    ) -> Answer:
        """Do the same without a timeout, and pass on the progress."""
        words = self.choose_command(access, node, request)
        is_old = words[:2] != AT_NODE
        kept = []
        last = ""

        def take_line(line: str) -> None:
            nonlocal last
            if previous_release.is_answer(line) if is_old else line.startswith(REPLY_START):
                kept.append(line)
            elif line.strip():
                last = line
                say(line)

        code = access.follow(node, *launcher, *words, on_line=take_line, given=format_request(request))
        done = Completed(argv=words, rc=code, out="\n".join(kept), err=last)
        return self._read_old(done) if is_old else self._read(node, done)

    def choose_command(self, access: NodeAccess, node: str, request: Request) -> tuple[str, ...]:
        """Return the command for a caller that reads the output as it comes, and gives it ``format_request``."""
        return (*AT_NODE, self.name) if query_protocol(access, node) else self._format_old(node, request)

    def format_command(self, request: Request, program: str = "kvmha") -> tuple[str, ...]:
        """Return the command for a service, a terminal or a stream: it prints no reply, and errors as a verb does."""
        return (program, *AT_NODE[1:], self.name, format_request(request))

    def _read(self, node: str, done: Completed) -> Answer:
        reply = parse_reply(done.out)
        if reply is None:
            raise CommandFailed(done) if done.rc else CommandError(AT_NODE, f"printed no reply on {node}")
        if reply.error is None:
            return self._decode(reply.answer)
        error = reply.error
        if error.kind == OldNodeError.__name__:
            raise OldNodeError(node)
        # A remedy without a place is for the node that has given it.
        remedies = (each if each.node or each.place else each.replace(node=node) for each in error.remedies)
        raise CallError(Advice(error.message, remedies, error.subject), is_refusal=error.exit_code == REFUSED)

    def _format_old(self, node: str, request: Request) -> tuple[str, ...]:
        if self.name not in previous_release.SENT:
            raise OldNodeError(node)
        return previous_release.format_command(self.name, plain(request))

    def _read_old(self, done: Completed) -> Answer:
        return self._decode(previous_release.parse_answer(self.name, done))

    def _decode(self, values: object) -> Answer:
        try:
            return from_plain(self.answer, values)
        except ValueError as error:
            raise CommandError(AT_NODE, f"gave an unusable answer to {self.name}: {error}") from None


ANSWERS: dict[str, tuple[type[Record], Callable[[Host, Any], Record]]] = {}
"""By the name of a call, its request and its function, as far as their modules are loaded."""


def format_request(request: Record) -> str:
    """Return a request as JSON."""
    return json.dumps(plain(request))


def format_reply(result: Record | Exception) -> str:
    """Return the line that ends a call with an answer or an error."""
    reply = Reply(protocol=PROTOCOL, version=kvmha.__version__)
    if isinstance(result, Record):
        return json.dumps(plain(reply.replace(answer=result)))
    if isinstance(result, UserError):
        # Only the caller knows what the whole command has changed.
        result.is_unchanged = False
    message = describe_error(result)
    failure = Failure(
        kind=type(result).__name__,
        exit_code=find_exit_code(result),
        message=message,
        subject=subject_of(message),
        remedies=printed_remedies(message),
    )
    return json.dumps(plain(reply.replace(error=failure)))


def find_exit_code(error: Exception) -> int:
    """Return the exit code of a call that has ended with an error."""
    return REFUSED if isinstance(error, (UserError, OldNodeError)) else FAILED


def parse_reply(output: str) -> Reply | None:
    """Return the reply among what a login and a call have printed; None if there is no whole one."""
    for line in reversed(output.split("\n")):
        if line.startswith(REPLY_START):
            with contextlib.suppress(ValueError):
                return from_plain(Reply, json.loads(line))
    return None


def say(line: str) -> None:
    """Print progress for the caller. Raises OSError once that is gone."""
    print(line, flush=True)


class Protocol(Record):
    """Which calls a node has."""

    protocol: int = 0


PING = Call("ping", Nothing, Protocol)


@PING.answered_by
def _answer_ping(_host: Host, _request: Nothing) -> Protocol:
    return Protocol(protocol=PROTOCOL)


def query_protocol(access: NodeAccess, node: str) -> int:
    """Return the protocol of a node's kvmha. Raises CommandError."""
    return PING.call(access, node, Nothing(), timeout=LOGIN_TIMEOUT_S).protocol


def refuse_old_nodes(access: NodeAccess, nodes: Iterable[str]) -> None:
    """Raise UserError if a node that answers has an older kvmha: for a command that would find that out too late."""

    def check(node: str) -> None:
        with contextlib.suppress(CommandError):
            if query_protocol(access, node) < PROTOCOL:
                raise UserError(str(OldNodeError(node)))

    run_parallel(*(functools.partial(check, node) for node in nodes if node != access.here))


def hand_over(access: NodeAccess, node: str, words: Sequence[str], launcher: Sequence[str] = ()) -> int:
    """Have another node run the user's command with the user's input and output, and return its exit code.

    That is no call: kvmha reads nothing of it. Raises UserError if that node has an older kvmha.
    """
    refuse_old_nodes(access, [node])
    return access.run_interactive(node, *launcher, "kvmha", *words)
