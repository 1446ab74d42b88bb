"""The names of all nodes, also while the cluster does not run."""

from __future__ import annotations

from collections.abc import Sequence

from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.remedy import about
from kvmha.tools.corosync import corosync_conf, corosync_quorumtool


def read_node_names(host: Host) -> tuple[str, ...]:
    """Return the nodes by corosync.conf, which is there while nothing runs. Raises UserError."""
    return tuple(map(_name, _read_nodes(host)))


def _read_nodes(host: Host) -> Sequence[corosync_conf.Section]:
    try:
        return corosync_conf.read(host).section("nodelist").all("node")
    except (OSError, corosync_conf.CorosyncConfError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise UserError(about(corosync_conf.PATH, f"cannot read: {reason} (run it on a node of the cluster)")) from None


def _name(node: corosync_conf.Section) -> str:
    return node.value("name") or node.value("ring0_addr")


def query_members(host: Host, *, timeout: float) -> tuple[str, ...]:
    """Return the members of corosync, whether they run Pacemaker or not. Raises UserError, CommandError."""
    members = corosync_quorumtool.query(host, timeout=timeout).members
    known = {word for member in members for word in (member.id, member.name)}
    return tuple(_name(node) for node in _read_nodes(host) if {node.value("nodeid"), _name(node)} & known)
