"""Rules about the place of fence devices: that they survive what they fence, and fence the right node."""

from __future__ import annotations

import ipaddress

from kvmha.check.rule import CIB, ERROR, NOTE, RING, WARNING, Problem, Rule
from kvmha.policy.network_links import normalize_address
from kvmha.policy.power_agents import BMC_AGENTS, needs_mains
from kvmha.remedy import advise, advise_step
from kvmha.tools.fencing import fence_agent

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from kvmha.check.rule import RuleResult
    from kvmha.facts import Facts
    from kvmha.facts.records import FenceDevice

AREA = "fencing"

ADDRESS_OPTIONS = ("ip", "ipaddr")


def _device_address(device: FenceDevice) -> str:
    return next((device.params[name] for name in ADDRESS_OPTIONS if device.params.get(name)), "")


def _device_plug(device: FenceDevice, target: str) -> str:
    """Return the plug that the device switches: from its options, its map, or the node's name if it knows names."""
    configured = next((device.params[name] for name in fence_agent.PLUG_OPTIONS if device.params.get(name)), "")
    mapped = fence_agent.parse_host_map(device.params).get(target, "")
    return configured or mapped or ("" if device.agent in BMC_AGENTS else target)


def _check_fencing_same_device(facts: Facts) -> Iterator[RuleResult]:
    by_outlet: dict[tuple[str, ...], tuple[str, str]] = {}
    for device in facts.fence_devices:
        if len(device.targets or ()) != 1 or not _device_address(device):
            continue
        plug = _device_plug(device, (device.targets or ("",))[0])
        key = (_device_address(device), device.params.get("ipport", ""), plug, device.params.get("systems_uri", ""))
        target = (device.targets or ("",))[0]
        owner, other = by_outlet.setdefault(key, (target, device.id))
        if owner != target:
            place = f"{_device_address(device)} {plug}".strip()
            yield Problem(
                subject=device.id,
                message=f"switches the same outlet or controller as {other}: fencing {target} powers off {owner}",
                chain=f"{place} for {owner} and for {target}",
                yaml=f"nodes: {target}: fencing: options: a separate ip or plug",
                by_hand=(advise(f"pcs stonith update {device.id} ip=ADDRESS", blanks=["ip=ADDRESS"]),),
            )


def _check_fencing_on_node(facts: Facts) -> Iterator[RuleResult]:
    if facts.ring is None:
        return
    addresses = {address: node.name for node in facts.ring.nodes for _, address in node.addresses}
    for device in facts.fence_devices:
        owner = addresses.get(normalize_address(_device_address(device)))
        if owner:
            yield Problem(
                subject=device.id,
                message=f"has an address of node {owner}: the device fails together with {owner}",
                chain=f"ip {_device_address(device)} is an address of {owner}",
                yaml="nodes: fencing: options: ip of the management controller",
                by_hand=(advise(f"pcs stonith update {device.id} ip=ADDRESS", blanks=["ip=ADDRESS"]),),
            )


def _check_fencing_network(facts: Facts) -> Iterator[RuleResult]:
    ring = facts.ring
    if ring is None:
        return
    networks = set()
    for number in ring.links:
        addresses = (_parse_address(address) for _, address in ring.addresses(number))
        networks |= {
            ipaddress.ip_network(f"{ip}/{24 if ip.version == 4 else 64}", strict=False) for ip in addresses if ip
        }
    for device in facts.fence_devices:
        ip = _parse_address(_device_address(device))
        if ip and len(networks) == 1 and ip in next(iter(networks)):
            yield Problem(
                subject=device.id,
                message="on the same network as corosync's only link: if that network fails, no node can be fenced",
                chain=f"ip {ip} is in {next(iter(networks))}",
                yaml="nodes: management controllers on a network of their own, or a second link",
            )


def _parse_address(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(text)
    except ValueError:
        return None


def _check_fencing_power(facts: Facts) -> Iterator[RuleResult]:
    for node in facts.node_names:
        levels = facts.fencing_of(node)
        needing = [{device.agent for device in level if needs_mains(device.agent)} for level in levels]
        if not levels or not all(needing) or facts.has_watchdog_fencing(node):
            continue
        effect = "its guests stay down"
        if _has_drbd(facts):
            effect += ", and the guests on DRBD of the other nodes stand still,"
        way = "a quorum device and sbd" if facts.is_pair else "sbd"
        yield Problem(
            subject=node,
            message=f"cannot be fenced without mains, as its management controller is off then too: {effect} until "
            "somebody runs " + advise(f"kvmha cluster start --without {node}"),
            chain=f"each fencing level needs {' or '.join(sorted(set[str]().union(*needing)))}",
            yaml=f"{way}, or nodes: fencing: a power strip with level: 2 (docs/fencing.md)",
            by_hand=(
                advise_step(
                    f"pcs stonith level add 2 {node} DEVICE", "a device with a separate power supply", blanks=["DEVICE"]
                ),
            ),
        )


def _has_drbd(facts: Facts) -> bool:
    resources = facts.cib.primitives() if facts.cib is not None else ()
    return bool(facts.pool_ports) or any(resource.agent.lower().endswith(":drbd") for resource in resources)


RULES = (
    Rule(id="fencing-same-device", severity=ERROR, area=AREA, needs=(CIB,), find=_check_fencing_same_device,
         looks_at="The addresses and plugs of the fence devices.",
         why="Fencing that hits another node reports success, and the failed node goes on running."),
    Rule(id="fencing-on-node", severity=ERROR, area=AREA, needs=(RING, CIB), find=_check_fencing_on_node,
         looks_at="That no fence device has the address of a node.",
         why="A fence device must survive the node that it fences."),
    Rule(id="fencing-network", severity=WARNING, area=AREA, needs=(RING, CIB), find=_check_fencing_network,
         looks_at="The network of the fence devices against that of corosync's only link.",
         why="A split must not disable fencing as well."),
    Rule(id="fencing-power", severity=NOTE, area=AREA, needs=(CIB,), find=_check_fencing_power,
         looks_at="That each node has a fencing level without its own management controller.",
         why="The controller has no power supply of its own."),
)  # fmt: skip
