"""attrd_updater: private attributes of nodes. They are not in the CIB, so a change aborts no transition."""

from __future__ import annotations

import re

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

PROGRAM = "attrd_updater"

# Exit codes. For an attribute that no node has had, 2.1.5 and 3.0.0 answer 78; 105 is that of the other programs.
NO_CLUSTER = 102
NO_SUCH = (78, 105)


def write(host: Host, name: str, value: str, *, timeout: float, ok: tuple[int, ...] = (0,), node: str = "") -> None:
    """Set a private attribute of a member, by default this node; an empty value removes it. Raises CommandError."""
    change = ("--update", value) if value else ("--delete",)
    host.run(PROGRAM, "--private", "--name", name, *change, *(("--node", node) if node else ()), timeout=timeout, ok=ok)


def query(host: Host, name: str, node: str, *, timeout: float) -> str:
    """Return the value of a node's attribute; empty if it has none. Raises CommandError."""
    done = host.run(PROGRAM, "--query", "--node", node, "--name", name, timeout=timeout, ok=None)
    return "".join(re.findall(r'value="([^"]*)"', done.out)[:1])


def query_all(host: Host, name: str, *, timeout: float) -> dict[str, str] | None:
    """Return an attribute's values by node, without empty ones; None if no cluster runs here. Raises CommandError."""
    if host.which(PROGRAM) is None:
        return None
    done = host.run(PROGRAM, "--query", "--all", "--name", name, timeout=timeout, ok=(0, NO_CLUSTER, *NO_SUCH))
    values = re.findall(r'host="([^"]*)" value="([^"]+)"', done.out)
    return None if done.rc == NO_CLUSTER else {node: value for node, value in values if value != "(null)"}
