"""DRBD's configuration as drbd.conf(5) defines it, and as `drbdadm dump` prints it: words, braces and semicolons."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.host import CommandError, CommandFailed, CommandMissing, Host
from kvmha.policy.networks.network_links import normalize_address
from kvmha.record import Record

SECRET = "shared-secret"
"""The option that nobody else may read (drbd.conf(5)); drbdadm prints it like any other, on a line of its own."""

ALGORITHM = "cram-hmac-alg"
"""The option with which DRBD asks a peer for that secret."""


class DrbdConfError(ValueError):
    """The text is not a configuration of DRBD; the message names the line."""


class Statement(Record):
    """A keyword with its words, ended by a semicolon, or by statements in braces."""

    words: tuple[str, ...]
    inside: tuple[Statement, ...] = ()

    def find(self, *words: str) -> Statement | None:
        """Return the last statement inside that begins with these words, for that one holds."""
        matches = [statement for statement in self.inside if statement.words[: len(words)] == words]
        return matches[-1] if matches else None


class DrbdConnection(Record):
    """What connects some of a resource's hosts, each with each."""

    hosts: tuple[str, ...]
    fencing: str | None
    """Its own policy; None where that of the resource holds."""


class DrbdResource(Record):
    """One resource: its hosts, and its options by section, those of ``common`` filled in."""

    name: str
    hosts: tuple[str, ...]
    sections: tuple[tuple[str, tuple[tuple[str, str], ...]], ...]
    links: tuple[str, ...] = ()
    """The addresses that carry it."""
    clients: tuple[str, ...] = ()
    """The hosts that have no disk by intention (DRBD 9)."""
    connections: tuple[DrbdConnection, ...] = ()
    is_version_9: bool = False
    """Its nodes have numbers, which drbdadm prints with DRBD 9 also where nobody wrote them, and refuses with 8.4."""
    devices: tuple[str, ...] = ()
    """The kernel's names of its devices, such as drbd1."""
    disks: tuple[str, ...] = ()
    metadata: tuple[str, ...] = ()
    ports: tuple[str, ...] = ()
    """The values of disk and meta-disk, and the ports of the addresses, each once."""

    def option(self, section: str, name: str) -> str | None:
        """Return an option as it is written, ``yes`` for one without a value, None where DRBD's default holds."""
        return dict(dict(self.sections).get(section, ())).get(name)


def dump_argv() -> tuple[str, ...]:
    """Return the command that prints the whole configuration of this node (drbdadm(8))."""
    return ("drbdadm", "dump", "all")


def dump(host: Host, *, timeout: float) -> str:
    """Return this node's configuration as text, without what authenticates the peers. Raises CommandError."""
    lines = host.run(*dump_argv(), timeout=timeout).out.splitlines(keepends=True)
    return "".join(line for line in lines if not line.strip().startswith(SECRET))


def query_with_secrets(host: Host, *, timeout: float) -> tuple[DrbdResource, ...]:
    """Return a node's resources with all of their options, which are not for printing. Raises CommandError."""
    try:
        return parse(host.run(*dump_argv(), timeout=timeout).out)
    except CommandMissing:
        return ()
    except CommandFailed as error:
        if "no resources defined" in error.done.err:
            return ()
        raise
    except DrbdConfError as error:
        raise CommandError(dump_argv(), f"printed no configuration: {error}") from None


def parse(text: str) -> tuple[DrbdResource, ...]:
    """Return the resources of a configuration. Raises DrbdConfError."""
    tokens = list(_tokens(text))
    statements, end = _parse_statements(tokens, 0)
    if end < len(tokens):
        raise DrbdConfError(f"line {tokens[end][1]}: closing brace without a section")
    common = Statement(
        words=("common",),
        inside=tuple(inner for statement in statements if statement.words[0] == "common" for inner in statement.inside),
    )
    return tuple(_resource(part, common) for part in statements if part.words[0] == "resource" and len(part.words) > 1)


SECTIONS = ("net", "disk", "options", "handlers", "startup")


def _resource(statement: Statement, common: Statement) -> DrbdResource:
    hosts = [child.words[1] for child in statement.inside if child.words[0] == "on"]
    addresses = [
        address for child in _walk(statement) if child.words[0] in ("address", "host") for address in child.words[1:]
    ]
    sections = []
    for name in SECTIONS:
        options: dict[str, str] = {}
        for source in (common, statement):
            for section in source.inside:
                if section.words[0] == name:
                    options.update((child.words[0], " ".join(child.words[1:]) or "yes") for child in section.inside)
        if "protocol" not in options and name == "net":
            # DRBD 8.3's place for it, which 8.4 still takes: beside the sections.
            old = statement.find("protocol") or common.find("protocol")
            options.update({"protocol": old.words[1]} if old and len(old.words) > 1 else {})
        sections.append((name, tuple(options.items())))
    return DrbdResource(
        name=statement.words[1],
        hosts=tuple(dict.fromkeys(hosts)),
        sections=tuple(sections),
        links=tuple(
            dict.fromkeys(
                normalize_address(_address_without_port(text)) for text in addresses if "." in text or ":" in text
            )
        ),
        clients=tuple(child.words[1] for child in statement.inside if child.words[0] == "on" and _has_no_disk(child)),
        connections=tuple(_connection(child) for child in statement.inside if child.words[0] in CONNECTIONS),
        is_version_9=any(child.words[0] == "node-id" for child in _walk(statement)),
        devices=tuple(dict.fromkeys(_device(child.words) for child in _walk(statement) if child.words[0] == "device")),
        disks=_list_values(statement, "disk"),
        metadata=_list_values(statement, "meta-disk"),
        ports=tuple(dict.fromkeys(text.rpartition(":")[2] for text in addresses if ":" in text)),
    )


def _list_values(statement: Statement, keyword: str) -> tuple[str, ...]:
    found = (child.words for child in _walk(statement))
    return tuple(dict.fromkeys(words[1].strip('"') for words in found if words[0] == keyword and len(words) > 1))


CONNECTIONS = ("connection", "connection-mesh")


def _device(words: tuple[str, ...]) -> str:
    """Return the kernel's name for ``device /dev/drbd1 minor 1`` and its short forms."""
    return f"drbd{words[-1]}" if "minor" in words else words[-1].rpartition("/")[2]


def _has_no_disk(host: Statement) -> bool:
    return _list_values(host, "disk") == ("none",)


def _connection(statement: Statement) -> DrbdConnection:
    named = [child.words for child in statement.inside if child.words[0] in ("host", "hosts")]
    # Behind the name of a single host its address may follow.
    host_lists = (words[1:] if words[0] == "hosts" else words[1:2] for words in named)
    hosts = tuple(name for names in host_lists for name in names)
    fencing = [child.words[1] for child in _walk(statement) if child.words[0] == "fencing" and len(child.words) > 1]
    return DrbdConnection(hosts=hosts, fencing=fencing[-1] if fencing else None)


def _address_without_port(address: str) -> str:
    """Return an address without its port and brackets."""
    if address.startswith("["):
        return address[1:].partition("]")[0]
    return address.rpartition(":")[0] if address.count(":") == 1 else address


def _walk(statement: Statement) -> Iterator[Statement]:
    for child in statement.inside:
        yield child
        yield from _walk(child)


def _parse_statements(words: list[tuple[str, int]], begin: int) -> tuple[list[Statement], int]:
    """Read statements up to a closing brace or the end; return them, and the place of what ended them."""
    statements: list[Statement] = []
    line: list[str] = []
    at = begin
    while at < len(words) and words[at][0] != "}":
        word, number = words[at]
        if word == "{":
            if not line:
                raise DrbdConfError(f"line {number}: section without a name")
            inside, at = _parse_statements(words, at + 1)
            if at >= len(words):
                raise DrbdConfError(f"line {number}: section {' '.join(line)} is not closed")
            statements.append(Statement(words=tuple(line), inside=tuple(inside)))
            line = []
        elif word == ";":
            if line:
                statements.append(Statement(words=tuple(line)))
            line = []
        else:
            line.append(word)
        at += 1
    if line:
        raise DrbdConfError(f"line {words[min(at, len(words) - 1)][1]}: no semicolon after {' '.join(line)}")
    return statements, at


def _tokens(text: str) -> Iterator[tuple[str, int]]:
    """Yield words, quoted ones without their quotes, and signs, each with its line."""
    for number, line in enumerate(text.splitlines(), 1):
        word = ""
        quoted = False
        for at, sign in enumerate(line):
            if quoted:
                if sign == '"' and (at == 0 or line[at - 1] != "\\"):
                    quoted = False
                    yield word or '""', number
                    word = ""
                else:
                    word += sign
            elif sign == '"':
                quoted = True
            elif sign == "#":
                break
            elif sign in "{};" or sign.isspace():
                if word:
                    yield word, number
                word = ""
                if not sign.isspace():
                    yield sign, number
            else:
                word += sign
        if quoted:
            raise DrbdConfError(f"line {number}: quote is not closed")
        if word:
            yield word, number
