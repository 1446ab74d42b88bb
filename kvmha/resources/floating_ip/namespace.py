"""Find the network namespace of an address."""

from __future__ import annotations

from kvmha.tools.network import netns

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.resources.floating_ip import FloatingIP


def find_paths(agent: FloatingIP, name: str) -> list[str]:
    """Return every path to a namespace; none if it does not exist.

    A namespace whose name was deleted exists, with the address, as long as processes are in it; another one may have
    been made under the same name since.
    """
    named_path = netns.path_of(name)
    record = agent.read_record()
    recorded_identity = record.get("namespace_id", "") if record.get("namespace") == name else ""
    try:
        present_identity = netns.identity(named_path)
    except FileNotFoundError:
        present_identity = ""
    found_paths = [named_path] if present_identity else []
    if recorded_identity and recorded_identity != present_identity:
        holder = netns.find_by_process(agent.host, recorded_identity)
        found_paths = [holder, *found_paths] if holder else found_paths
    return found_paths
