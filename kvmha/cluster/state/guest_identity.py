"""By which name and UUID libvirt knows a guest of the cluster."""

from __future__ import annotations

from kvmha.cluster.state import node_facts
from kvmha.host import Host
from kvmha.tools.pacemaker.cib import Cib


def effective_params(cib: Cib, name: str) -> dict[str, str]:
    """Return the parameters of a resource; none for one that the cluster does not have."""
    definition = cib.resource(name)
    return dict(cib.effective(definition).params) if definition is not None else {}


def read_guest_identity(host: Host, cib: Cib, name: str) -> tuple[str, str]:
    """Return a guest's UUID and its name for libvirt, each empty if this node cannot read it."""
    params = effective_params(cib, name)
    if not params.get("config"):
        return "", params.get("domain", "")
    definition = node_facts.read_definition(host, params["config"])
    return (definition.uuid or "").lower(), definition.name or ""
