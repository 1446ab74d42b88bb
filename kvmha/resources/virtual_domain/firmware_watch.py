"""The monitor's part in copying a guest's UEFI variables and TPM: see that they have changed, and start the copy.

The look and the copy are processes of their own, so that neither a disk nor another node can hold up a monitor. The
copy leaves its result in a state file.
"""

from __future__ import annotations

from kvmha.host import CommandError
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
that the cluster has started the guest here or migrated it here. ``silent`` says that the last look at them hung."""

LOOK_LOCK = "VirtualDomain-firmware-locks"

RETRY_S = 60.0


def start_due_copy(agent: VirtualDomain) -> str:
    """Start a copy if one is due; return why the last one failed on this node, or nothing."""
    host = agent.host
    instance = agent.env.instance
    state = state_file.read(host, STATE_FILE, instance)
    silence = f"{agent.env.resource}: its UEFI variables and TPM are not copied: their disk does not answer"
    lock = None
    try:
        # With the lock, a disk that hangs for hours collects no process from each monitor.
        if "silent" in state and (lock := host.lock(state_file.path(LOOK_LOCK, instance), timeout=0.0)) is None:
            return silence
        host.call_in_child(lambda: _start_copy_if_due(agent, state), what=instance, lock=lock)
    except TimeoutError:
        _note_silence(agent)
        return silence
    except OSError as error:
        _log_failure(agent, error)
    finally:
        host.unlock(lock)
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


def _start_copy_if_due(agent: VirtualDomain, state: dict[str, str]) -> None:
    """Start the copy with the agent's own parameters, if the files have changed or it is due. Raises OSError."""
    host = agent.host
    stamp = read_stamp(host, paths_of(state).values())
    if stamp == state.get("stamp", "") and host.now() < float(state.get("due", "0")) and "silent" not in state:
        return
    # A stop or a copy may have come while the disk was silent.
    if state != (now := state_file.read(host, STATE_FILE, agent.env.instance)):
        return
    now.pop("silent", "")
    state_file.write(
        host, STATE_FILE, agent.env.instance, {**now, "stamp": stamp, "due": f"{host.now() + RETRY_S:.0f}"}
    )
    try:
        host.start(PROGRAM, log="/dev/null", env=agent.env.replace(meta={}).to_environ())
    except CommandError as error:
        _log_failure(agent, error)


def _log_failure(agent: VirtualDomain, error: Exception) -> None:
    agent.report.log(f"cannot copy its UEFI variables and TPM to the other nodes: {error}", warning=True)


def _note_silence(agent: VirtualDomain) -> None:
    state = state_file.read(agent.host, STATE_FILE, agent.env.instance)
    try:
        state_file.write(agent.host, STATE_FILE, agent.env.instance, {**state, "silent": "1"})
    except OSError:
        pass
