"""crm_resource: what is remembered of a resource, and what an agent says of itself."""

from __future__ import annotations

from kvmha.host import CommandError, CommandFailed
from kvmha.policy.cluster.secret_names import hide_addresses

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

PROGRAM = "crm_resource"

TIMED_OUT = 124
"""Its exit code when it has waited in vain (CRM_EX_TIMEOUT in Pacemaker's crm/common/results.h)."""

WAIT_STEP_S = 10.0
"""Seconds after which a wait is looked into."""


def wait_idle(host: Host, *, timeout: float) -> None:
    """Wait until the cluster has nothing to do any more. Raises CommandError when that takes longer.

    Its exit code is then 124. It sleeps two seconds before each look, also before the first (wait_till_stable in
    crm_resource_runtime.c, 2.1 and 3.0). That covers a change which is still on its way; no other needs the sleep.

    Since version 2.1.7 crm_resource also waits for what has begun, and Pacemaker keeps the record of a begun monitor
    whose first result is not 0 (pull requests 3256 and 3041 of ClusterLabs/pacemaker). Beside a guest that runs with a
    reduced service (190) it would wait in vain, with no action in its list; earlier versions look at that list alone.

    If a guest goes into maintenance after such a result, every later plan cancels its monitor again (seen with 2.1.5).
    The list shows that like a monitor that is to begin, so the controller is asked.

    A probe that stays due while the controller is idle is ordered. An election drops a probe whose copy was cleared,
    a maintenance then drops the monitor, and the empty history causes no transition (seen with 3.0.0).
    """
    from kvmha.tools.pacemaker import crmadmin

    until = host.now() + timeout
    overdue: set[tuple[str, str]] = set()
    while True:
        step = max(min(until - host.now(), WAIT_STEP_S), 1.0)
        # On a busy node, a step may take all the time that is left.
        limit = max(until - host.now(), step) + 10.0
        done = host.run(PROGRAM, "--wait", f"--timeout={int(step)}s", timeout=limit, ok=(0, TIMED_OUT))
        if done.rc == 0 or "Action " not in done.out:
            return
        if lists_only_monitors(done.out) and crmadmin.wait_until_idle(host, timeout=1.0):
            return
        if host.now() >= until:
            raise CommandFailed(done)
        probes = _parse_probes(done.out)
        if probes and not crmadmin.wait_until_idle(host, timeout=1.0):
            probes = set()
        for resource, node in sorted(probes & overdue):
            refresh(host, resource, node=node, is_alone=True, timeout=6 * WAIT_STEP_S)
        overdue = probes - overdue


def _parse_probes(text: str) -> set[tuple[str, str]]:
    """Return resource and node of each probe that a wait lists."""
    import re

    return set(re.findall(r"Action \d+: ([^\s:]+)(?::\d+)?_monitor_0\s+on (\S+)", text))


def lists_only_monitors(text: str) -> bool:
    """Tell whether a wait that has timed out lists nothing but recurring monitors."""
    import re

    return all(re.search(r"_monitor_[1-9]\d*(\s|$)", line) for line in text.splitlines() if "Action " in line)


def refresh(host: Host, resource: str, *, timeout: float, node: str = "", is_alone: bool = False) -> None:
    """Have the cluster forget what it knows of a resource, and ask its agent on every node, or on one.

    That holds for its whole group, unless it ``is_alone``. Raises CommandError.
    """
    where = ("--node", node) if node else ()
    alone = ("--force",) if is_alone else ()
    host.run(PROGRAM, "--refresh", "--resource", resource, *where, *alone, timeout=timeout)


def force_argv(resource: str, action: str, node: str, timeout: float) -> tuple[str, ...]:
    """Return the command that calls an agent on this node past the cluster, which then looks at the resource again."""
    script = f'{PROGRAM} -r "$0" --force-"$1" --force --timeout "$3" && {PROGRAM} -r "$0" --refresh --node "$2"'
    return ("sh", "-c", script, resource, action, node, f"{timeout:.0f}s")


def refuse_leaving_node(host: Host, node: str) -> None:
    """Raise CommandError for a node that shuts down: it would not wait for a guest whose history it has forgotten."""
    from kvmha.tools.pacemaker import crm_mon

    state = crm_mon.query_again(host, timeout=3 * WAIT_STEP_S).node(node)
    if state is not None and state.is_shutting_down:
        raise CommandError((f"{PROGRAM}:",), f"cannot clear failures on {node}, which is shutting down")


def metadata_argv(agent: str) -> tuple[str, ...]:
    """Return the command that prints an agent's metadata, the agent written as ocf:heartbeat:IPaddr2."""
    return (PROGRAM, "--show-metadata", agent)


def parameters(host: Host, agent: str, *, timeout: float) -> frozenset[str] | None:
    """Return the names of an agent's parameters; None where it is not installed here, or says nothing readable."""
    from xml.etree import ElementTree

    done = host.run(*metadata_argv(agent), timeout=timeout, ok=None)
    if done.rc != 0:
        return None
    try:
        root = ElementTree.fromstring(done.out)
    except ElementTree.ParseError:
        return None
    return frozenset(parameter.get("name", "") for parameter in root.iterfind("parameters/parameter"))


def validation_error(host: Host, agent: str, params: dict[str, str], *, timeout: float) -> str | None:
    """Return what an agent says against parameters, or None; by its action validate-all, without a cluster."""
    kind, _, rest = agent.partition(":")
    provider, _, name = rest.partition(":")
    arguments = ["--validate", "--class", kind, "--provider", provider, "--agent", name]
    for key, value in sorted(params.items()):
        # Every user reads the arguments, and a probe's path does not make it valid or not.
        arguments += ["--option", f"{key}={hide_addresses(value) if key.endswith('_probe') else value}"]
    done = host.run(PROGRAM, *arguments, timeout=timeout, ok=None)
    if done.rc == 0:
        return None
    reasons = [
        line.partition(EXIT_REASON_PREFIX)[2].strip()
        for line in (done.out + done.err).splitlines()
        if EXIT_REASON_PREFIX in line
    ]
    return reasons[-1] if reasons else f"crm_resource --validate exited with {done.rc}"


EXIT_REASON_PREFIX = "ocf-exit-reason:"
