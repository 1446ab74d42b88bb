"""Whether the cluster has lost a node: a question that is cheap enough for each second, as no scheduler runs for it."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

XPATH = "/cib/status/node_state[@expected='member'][@crmd='offline' or @crmd='0']"
"""A node is expected until it leaves in order or is fenced. From Pacemaker 2.1.7 on, crmd is a time."""

ARGV = ("cibadmin", "--query", "--no-children", "--xpath", XPATH)

LONGEST_PAUSE_S = 5.0


def compute_pause(interval_s: float, answer_s: float) -> float:
    """Return the seconds until the next question of one who waits for a fencing: more on a node that answers slowly."""
    return max(interval_s, min(4 * answer_s, LONGEST_PAUSE_S))


def has_any(host: Host, *, timeout: float) -> bool:
    """Tell whether a node is lost and not fenced yet; not where no cluster answers. Raises CommandError."""
    return host.run(*ARGV, timeout=timeout, ok=None).rc == 0
