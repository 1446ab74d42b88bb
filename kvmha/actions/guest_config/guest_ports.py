"""Where a guest's network interface is plugged in: what kind of bridge that is, and whether all nodes carry a VLAN."""

from __future__ import annotations

import contextlib
import functools
import re
from collections.abc import Collection

from kvmha.actions.admission import libvirt_access
from kvmha.actions.guest_config.guest_store import GuestStore
from kvmha.cluster.description import parsers
from kvmha.cluster.facts.records import GUEST_AGENTS
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError, no_such
from kvmha.host import CommandError, Host
from kvmha.nodes.access import NodeAccess
from kvmha.policy.networks import vlan_bridges
from kvmha.policy.networks.vlan_bridges import LAST_VLAN, LONGEST_NAME
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.tools import libvirt
from kvmha.tools.domain.interfaces import Port
from kvmha.tools.libvirt import hook
from kvmha.tools.network import bridges

NO_VLAN = "none"


class Bridge(Record):
    """A bridge of this node."""

    name: str
    is_open_vswitch: bool
    missing_on: tuple[str, ...]
    """The nodes that answer, and lack it."""


def parse_vlan(name: str, text: str) -> int:
    """Return the number of a VLAN; 0 for none. Raises UserError."""
    if text != NO_VLAN and not (re.fullmatch(r"[0-9]{1,4}", text) and 0 < int(text) <= LAST_VLAN):
        raise UserError(
            about(name, f'vlan: not valid: "{text}" (expected a number from 1 to {LAST_VLAN}, or {NO_VLAN})')
        )
    return 0 if text == NO_VLAN else int(text)


def plan_port(
    store: GuestStore, name: str, bridge: str, vlan: int, *, nodes: Collection[str] = ()
) -> tuple[Port, list[str]]:
    """Return a guest's port on a bridge, and the objections to its VLAN. Raises UserError.

    ``nodes`` are those that may run the guest, by default all. The check of its definition names those without the
    bridge.
    """
    try:
        parsers.interface(bridge)
    except ValueError:
        raise UserError(about(name, f'not a bridge\'s name: "{bridge}" (expected one such as br0)')) from None
    access = store.live.access
    online = store.live.list_online(nodes)
    kind = _query_kind(access, bridge, online)
    port = Port(bridge=bridge, vlan=vlan, is_open_vswitch=kind == bridges.OPEN_VSWITCH)
    if not kind:
        raise no_such("bridge", bridge, list(bridges.list_own(store.host)), option=name)
    if port.is_open_vswitch or not vlan:
        return port, []
    if len(own := vlan_bridges.name_bridge(bridge, vlan)) > LONGEST_NAME:
        remedy = f"give {bridge} a shorter name, or make a bridge for the VLAN"
        raise UserError(about(name, f"the VLAN's bridge {own} has more than {LONGEST_NAME} characters ({remedy})"))
    calls = [functools.partial(_find_vlan_error, access.host_of(node), port) for node in online]
    answers = store.host.call_in_parallel(calls, what="ssh", timeout=4 * bridges.TIMEOUT_S) if calls else []
    return port, [
        f"{name}: VLAN {vlan} on {node}: {'not checked: ' if isinstance(answer, BaseException) else ''}{answer}"
        for node, answer in zip(online, answers)
        if answer
    ]


def _query_kind(access: NodeAccess, bridge: str, nodes: Collection[str]) -> str:
    """Return the kind of a bridge here; where this node does not run the guest, on a node that does."""
    kind = bridges.query_kind(access.host, bridge)
    if access.here not in nodes:
        for node in nodes:
            with contextlib.suppress(CommandError):
                kind = kind or bridges.query_kind(access.host_of(node), bridge)
    return kind


def _find_vlan_error(node: Host, port: Port) -> str:
    if not hook.makes_vlans(node):
        return f"its kvmha does not make the bridges of VLANs ({hook.REMEDY})"
    return bridges.find_vlan_error(node, port.bridge, port.vlan)


def list_bridges(live: LiveCluster) -> tuple[list[Bridge], dict[str, str]]:
    """Return this node's bridges, and by node why it is not known which of them that has."""
    host = live.host
    params = next((each.params for each in live.records.primitives() if each.agent in GUEST_AGENTS), {})
    others = [node for node in live.status.nodes if not node.is_guest and node.name != live.here]
    online = [node.name for node in others if node.is_online]
    silent = {node.name: "it is offline" for node in others if not node.is_online}
    libvirt.import_binding()
    calls = [libvirt_access.connect(host, libvirt_access.node_uri(host, params, node)).links for node in online]
    timeout = libvirt_access.LIBVIRT_TIMEOUT_S + 1.0
    links = {}
    for node, answer in zip(online, host.call_in_parallel(calls, what="libvirt", timeout=timeout) if calls else ()):
        if isinstance(answer, tuple):
            links[node] = answer
        else:
            silent[node] = str(answer or "its libvirt does not list its links")
    return [
        Bridge(
            name=name,
            is_open_vswitch=kind == bridges.OPEN_VSWITCH,
            missing_on=tuple(node for node in links if name not in links[node]),
        )
        for name, kind in bridges.list_own(host).items()
    ], silent
