"""The monitor's part in copying a guest's UEFI variables and TPM: see that they have changed, and start the copy.

The copy is a process of its own, so that no other node can hold up a monitor. It leaves its result in a state file.
"""

from __future__ import annotations

from kvmha.ocf import state_file

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

    from kvmha.host import Host
    from kvmha.resources.virtual_domain import VirtualDomain

PROGRAM = "/usr/lib/kvmha/copy-firmware"

STATE_FILE = "VirtualDomain-firmware"
FILE = "file:"
"""The state file has the path of each of libvirt's files under this prefix. ``stamp`` tells how they were when they
were last copied, ``due`` when the next copy is made in any case, ``error`` why the last one failed, and ``trusted``
that the cluster has started the guest here or migrated it here."""

RETRY_S = 60.0


def start_due_copy(agent: VirtualDomain) -> str:
    """Start a copy if one is due; return why the last one failed on this node, or nothing."""
    instance = agent.env.instance
    state = state_file.read(agent.host, STATE_FILE, instance)
    stamp = read_stamp(agent.host, paths_of(state).values())
    if stamp != state.get("stamp", "") or agent.host.now() >= float(state.get("due", "0")):
        _start_copy(agent, {**state, "stamp": stamp, "due": f"{agent.host.now() + RETRY_S:.0f}"})
    return state.get("error", "")


def paths_of(state: dict[str, str]) -> dict[str, str]:
    """Return libvirt's files by their names in a copy."""
    return {name[len(FILE) :]: path for name, path in state.items() if name.startswith(FILE)}


def read_stamp(host: Host, paths: Iterable[str]) -> str:
    """Return a text that differs after each change of these files."""
    times = []
    for path in sorted(paths):
        try:
            times.append(repr(host.changed_at(path)))
        except OSError:
            times.append("none")
    return " ".join(times)


def _start_copy(agent: VirtualDomain, state: dict[str, str]) -> None:
    """Start the copy with the agent's own parameters; no error of that fails the monitor."""
    from kvmha.host import CommandError

    try:
        state_file.write(agent.host, STATE_FILE, agent.env.instance, state)
        agent.host.start(PROGRAM, log="/dev/null", env=agent.env.replace(meta={}).to_environ())
    except (CommandError, OSError) as error:
        agent.report.log(f"cannot copy its UEFI variables and TPM to the other nodes: {error}", warning=True)
