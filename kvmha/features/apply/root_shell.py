"""Shell scripts as root on the hosts of a description, which need not be a cluster yet."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable
from typing import TypeVar

from kvmha.cluster.description.fields import ClusterDescription
from kvmha.errors import UserError
from kvmha.features.apply.apply_steps import ApplyError
from kvmha.host import CommandError, CommandFailed, Host
from kvmha.nodes import own_name
from kvmha.nodes.access import UNREACHED, NodeAccess
from kvmha.remedy import about
from kvmha.tools import ssh

T = TypeVar("T")

CONNECT_TIMEOUT_S = 10

SCRIPT_TIMEOUT_S = 300.0

CHANGED_KEY = "REMOTE HOST IDENTIFICATION HAS CHANGED"
"""What ssh says of a host that was installed again."""


class RootShell:
    """Runs scripts on the described hosts. Methods raise ApplyError, with the name of the host."""

    def __init__(self, host: Host, description: ClusterDescription) -> None:
        self.host = host
        self.names = tuple(node.name for node in description.nodes)
        self.here = own_name(host, self.names)
        if self.here not in self.names:
            raise UserError(
                about(host.name(), f"not a node of the cluster (run this on one of {', '.join(self.names)})")
            )
        self.access = NodeAccess(host, self.here)
        self.timeout_s = SCRIPT_TIMEOUT_S * description.timing.patience

    def run(self, node: str, script: str, *arguments: str, given: str = "") -> str:
        """Return the output of a script. Keys go by ``given``: arguments show in the list of processes."""
        command = self.access.shared_argv(node, "sh", "-c", script, "sh", *arguments)
        argv = ssh.with_connect_timeout(command, CONNECT_TIMEOUT_S)
        try:
            return self.host.run(*argv, given=given, timeout=self.timeout_s, env={"HOME": "/root"}).out
        except CommandFailed as error:
            message = " ".join((error.done.err or error.done.out).split())
            if error.done.rc != UNREACHED or node == self.here:
                raise ApplyError(f"{node}: {message[-400:] or error}") from None
            if CHANGED_KEY in message:
                remedy = f"if it was installed again: ssh-keygen -R {node}, then ssh-copy-id {node}"
                raise ApplyError(f"{node}: its host key differs from the one that ssh knows ({remedy})") from None
            raise ApplyError(
                f"{node}: cannot be reached by ssh as root: {message[-200:]} (ssh-copy-id {node})"
            ) from None
        except CommandError as error:
            raise ApplyError(f"{node}: {error}") from None

    def succeeds(self, node: str, command: str, *arguments: str) -> bool:
        """Tell whether a command exits with 0; a host that cannot be asked is an error."""
        return self.run(node, f"if {command}; then echo yes; else echo no; fi", *arguments).endswith("yes\n")

    def on_each(self, nodes: Iterable[str], function: Callable[[str], T]) -> dict[str, T]:
        """Do the same for several hosts at one time, and return the answers by host once all have ended."""
        names = tuple(nodes)
        calls = [functools.partial(function, name) for name in names]
        results = self.host.call_in_parallel(calls, what=f"the work on {', '.join(names)}", timeout=4 * self.timeout_s)
        answers: dict[str, T] = {}
        for name, result in zip(names, results):
            if isinstance(result, BaseException):
                raise result
            answers[name] = result
        return answers
