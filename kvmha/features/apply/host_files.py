"""Compare the hosts' files with those that kvmha cluster apply would install. Nothing is written on any host."""

from __future__ import annotations

import functools
import hashlib
import shlex
from collections.abc import Iterator, Mapping

from kvmha.cluster.description import node_files, render
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.nodes.access import LOGIN_TIMEOUT_S, NodeAccess
from kvmha.policy.drbd.peer_data import is_same_node
from kvmha.record import Record
from kvmha.store.files import BEGUN_CHANGE, FIREWALL_RULES, OUTDATED_SBD
from kvmha.tools.drbd import shared_secret

HOSTS = "/etc/hosts"

MARK = "kvmha-host-files"
"""Begins each line of an answer, among whatever a login prints."""

ARGV = ("sh", "-c", 'exec sh -c "$(cat)"', MARK)
"""Runs the script on its standard input, which keeps it out of messages and the list of processes."""

# Which host gets a file is decided from the answer, so is_here always agrees.
SCRIPT = f"""\
exec 2>/dev/null
is_here() {{ :; }}
tell() {{
    if [ -e "$1" ]; then echo "{MARK} $1 $(digest "$1" <"$1")"; else echo "{MARK} $1 missing"; fi
}}
digest() {{
    if [ "$1" = {shared_secret.PATH} ]; then sed '/{shared_secret.MARK}$/d' | sha256sum; else sha256sum; fi
}}
echo
echo "{MARK} name $(uname -n)"
sed 's/#.*//; s/^/{MARK} hosts /' {HOSTS}
echo
sed 's/^/{MARK} begun /' {BEGUN_CHANGE.path}
[ ! -e {OUTDATED_SBD.path} ] || echo "{MARK} outdated-sbd"
[ ! -e {FIREWALL_RULES.path} ] || echo "{MARK} firewall"
"""


class HostFiles(Record):
    """How the hosts' files differ from a description."""

    here: str
    differing: Mapping[str, tuple[str, ...]]
    """By node that has any, the files that are missing or different."""
    unknown: Mapping[str, str]
    """By node, why some or all of its files were not compared."""
    begun: frozenset[str] = frozenset()
    """The lines of the hosts' marks of an unfinished change (``begun_change``)."""
    outdated_sbd: tuple[str, ...] = ()
    """The nodes whose sbd has not read its new settings yet."""

    @property
    def need_work(self) -> bool:
        """Whether applying the description would change a host."""
        return bool(self.differing or self.begun)


def compare_files(host: Host, description: ClusterDescription) -> HostFiles:
    """Ask all described hosts; a host that is not described asks only itself."""
    names = [node.name for node in description.nodes]
    access = NodeAccess(host, own_name(host, names))
    asked = names if access.here in names else [access.here]
    timeout_s = LOGIN_TIMEOUT_S * description.timing.patience
    script = make_script(description)
    calls = [functools.partial(access.run, node, *ARGV, given=script, timeout=timeout_s) for node in asked]
    answers = host.call_in_parallel(calls, what="the comparison of the hosts' files", timeout=2 * timeout_s)
    rendered = render.render(description)
    differing = {}
    unknown = {}
    begun = set[str]()
    outdated_sbd = []
    for node, answer in zip(asked, answers):
        if isinstance(answer, (CommandError, OSError)):
            unknown[node] = str(answer)
        elif isinstance(answer, BaseException):
            raise answer
        elif f"{MARK} name " not in answer.out:
            unknown[node] = "root's login runs no commands"
        else:
            verdicts = dict(judge_files(description, rendered, answer.out))
            if paths := tuple(path for path, is_same in verdicts.items() if is_same is False):
                differing[node] = paths
            if unread := [path for path, is_same in verdicts.items() if is_same is None]:
                unknown[node] = f"cannot read {', '.join(unread)}"
            rows = _list_rows(answer.out)
            begun |= {" ".join(words) for key, *words in rows if key == "begun"}
            if ["outdated-sbd"] in rows:
                outdated_sbd.append(node)
    return HostFiles(
        here=access.here, differing=differing, unknown=unknown, begun=frozenset(begun), outdated_sbd=tuple(outdated_sbd)
    )


def _list_rows(answer: str) -> list[list[str]]:
    return [line.split()[1:] for line in answer.splitlines() if line.startswith(f"{MARK} ")]


def make_script(description: ClusterDescription) -> str:
    """Return the script that prints a host's name, its /etc/hosts, and a digest of each file that it should have."""
    files = node_files.list_node_files(description)
    return SCRIPT + "".join(f"if {file.condition or ':'}; then tell {shlex.quote(file.path)}; fi\n" for file in files)


def judge_files(
    description: ClusterDescription, rendered: Mapping[str, str], answer: str
) -> Iterator[tuple[str, bool | None]]:
    """Yield each file of a host's answer, and whether node.sh would leave it as it is; None if it is unreadable."""
    rows = _list_rows(answer)
    values = {key: words[0] if words else "" for key, *words in rows}
    known_names = {name for key, *words in rows if key == "hosts" for name in words[1:]}
    yield HOSTS, all(line.split()[1] in known_names for line in rendered["hosts"].splitlines())
    if "firewall" in values and not description.hosts.firewall:
        yield FIREWALL_RULES.path, False
    host_name = values["name"]
    node = next((node.name for node in description.nodes if is_same_node(node.name, host_name)), host_name)
    for file in node_files.list_node_files(description):
        if file.path in values and file.node in (None, node):
            content = node_files.adapt_to_host(file, rendered[file.source], node, host_name)
            digest = values[file.path]
            yield file.path, (digest == hashlib.sha256(content.encode()).hexdigest()) if digest else None
