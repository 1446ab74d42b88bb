"""The nodes of a running cluster as values of cluster.yaml: links, votes, times, fence devices and sbd."""

from __future__ import annotations

import ipaddress
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any

from kvmha.cluster.description.fields.nodes import AT_ONCE, DEVICE, FENCING_DELAY_S, HIGHEST_NODE_ID, NETWORK, SBD
from kvmha.cluster.description.node_offers import NO_OFFER
from kvmha.cluster.description.yaml_reader import Field, defaults
from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.records import FenceDevice
from kvmha.cluster.facts.ring import Ring, RingNode
from kvmha.host import CommandError, Host
from kvmha.policy.cluster.cluster_snapshot import UNCOUNTED
from kvmha.policy.fencing.power_agents import POWER_ON_ALERT, POWER_ON_NODES, SBD_AGENTS
from kvmha.tools.fencing import sbd
from kvmha.tools.fencing.fence_agent import parse_host_map
from kvmha.tools.pacemaker.cib import Cib, is_true, parse_interval_ms

Values = dict[str, Any]

TIMEOUT_S = 30.0

TARGET_OPTIONS = ("pcmk_host_list", "pcmk_host_map", "pcmk_host_check")

DELAY_OPTIONS = ("pcmk_delay_base", "pcmk_delay_max", "delay")


def as_number(text: str | None) -> int | str | None:
    """Return a number as one, so that it is written without quotes; other text as it is."""
    return int(text) if text and text.isascii() and text.isdecimal() and text == str(int(text)) else text


def as_options(params: Mapping[str, str]) -> Values:
    """Return parameters as the options of cluster.yaml."""
    return {name: as_number(value) for name, value in params.items() if value}


def without_defaults(values: Values, fields: tuple[Field, ...]) -> Values:
    """Return the fields that have a value, and another one than they have when they are left out."""
    usual = defaults(fields)
    return {name: value for name, value in values.items() if value not in (None, "", [], {}, usual[name])}


def describe_nodes(host: Host, facts: Facts, ring: Ring, live: Cib) -> Values:
    """Return the fields nodes, quorum, timing, network and sbd."""
    ordered = sorted(ring.nodes, key=lambda node: node.nodeid or 0)
    network = {"link_mode": ring.link_mode, "crypto_cipher": ring.cipher, "crypto_hash": ring.hash, "mtu": ring.mtu}
    nodes = [_describe_node(host, facts, live, node) for node in ordered]
    ids = [node.nodeid or 0 for node in ordered]
    for values, before, own in zip(nodes, (0, *ids), ids):
        if before + 1 < own <= HIGHEST_NODE_ID:
            values["id"] = own
    return {
        "nodes": nodes,
        "quorum": _describe_quorum(ring, facts.server_rooms.device),
        "timing": _describe_timing(facts, ring, live),
        "network": without_defaults(network, NETWORK),
        "sbd": _describe_sbd(host, facts, live),
    }


def _describe_node(host: Host, facts: Facts, live: Cib, node: RingNode) -> Values:
    values: Values = {"name": node.name, "addresses": [_resolve(host, each) for _link, each in sorted(node.addresses)]}
    own = next((each for each in live.nodes if each.name == node.name), None)
    for field, name in (("memory", "hv_memory"), ("vcpu", "cpu")):
        if own is not None and all(each.utilization.get(name, str(UNCOUNTED)) != str(UNCOUNTED) for each in live.nodes):
            values[field] = as_number(own.utilization[name])
    for field in ("networks", "devices", "storage", "cpu"):
        if own is not None and all(f"has-{field}" in each.attributes for each in live.nodes):
            values[field] = [name for name in own.attributes[f"has-{field}"].split(",") if name != NO_OFFER]
    if all(map(facts.server_rooms.of_node, facts.node_names)):
        values["room"] = facts.server_rooms.of_node(node.name)
    fencing = list(_describe_fencing(facts, live, node.name))
    return values | ({"fencing": fencing} if fencing else {})


def _resolve(host: Host, address: str) -> str:
    """Return the address of a link; pcs writes a node's name there unless it is given one."""
    try:
        ipaddress.ip_address(address)
    except ValueError:
        try:
            found = [
                line.split()[0] for line in host.run("getent", "ahosts", address, timeout=TIMEOUT_S).out.splitlines()
            ]
        except CommandError:
            return address
        return next((each for each in found if not ipaddress.ip_address(each.partition("%")[0]).is_loopback), address)
    return address


def _list_own_devices(facts: Facts, node: str) -> list[list[FenceDevice]]:
    levels = ([device for device in level if device.agent not in SBD_AGENTS] for level in facts.fencing_of(node))
    return [level for level in levels if level]


def _describe_fencing(facts: Facts, live: Cib, node: str) -> Iterator[Values]:
    """Yield a node's devices under their own names. One that serves several nodes becomes one for each."""
    uses = Counter(each.id for name in facts.node_names for level in _list_own_devices(facts, name) for each in level)
    alerts = (alert for alert in live.alerts if alert.path == POWER_ON_ALERT)
    switched_on = [name for alert in alerts for name in alert.params.get(POWER_ON_NODES, "").split()]
    for number, level in enumerate(_list_own_devices(facts, node), 1):
        for device in level:
            resource = live.resource(device.id)
            params = resource.params if resource is not None and not resource.template else device.params
            options = as_options({name: value for name, value in params.items() if name not in TARGET_OPTIONS})
            if node in switched_on and options.get("pcmk_reboot_action") == "off":
                # It follows from timing.power_on, together with the alert.
                del options["pcmk_reboot_action"]
            is_shared = uses[device.id] > 1
            plug = parse_host_map(params).get(node)
            if plug and not {"plug", "port"} & options.keys():
                options["plug"] = as_number(plug)
            name = f"{device.id}-{node}{f'-{number}' if number > 1 else ''}" if is_shared else device.id
            yield {"name": name, "agent": device.agent, **({"level": number} if number > 1 else {}), "options": options}


def _describe_quorum(ring: Ring, device_room: str) -> Values:
    quorum = ring.section.section("quorum")
    device = quorum.section("device")
    values = {}
    if ring.quorum.device is not None:
        net = {name: as_number(device.section("net").value(name)) for name in ("host", "port", "tls", "tie_breaker")}
        times = {"timeout": device.number("timeout") or 10_000, "sync_timeout": device.number("sync_timeout") or 30_000}
        net["room"] = device_room
        values["device"] = without_defaults({**net, "algorithm": ring.quorum.device.algorithm, **times}, DEVICE)
    is_implied = ring.quorum.two_node or ring.quorum.wait_for_all is None
    return values | ({} if is_implied else {"wait_for_all": ring.quorum.wait_for_all})


def _describe_timing(facts: Facts, ring: Ring, live: Cib) -> Values:
    totem = ring.section.section("totem")
    values: Values = {"token": totem.number("token") or ring.totem.token, "consensus": ring.totem.consensus}
    keys = ("knet_ping_interval", "knet_ping_timeout", "knet_pong_count")
    values |= {key: totem.section("interface").number(key) for key in keys} | {"join": totem.number("join")}
    if len(ring.nodes) == 2 and ring.quorum.device is None:
        by_priority = parse_interval_ms(live.properties.get("priority-fencing-delay", "")) or 0
        # A pair without any delay gets the usual one.
        if by_priority or any(name in device.params for device in facts.fence_devices for name in DELAY_OPTIONS):
            values["fencing_delay"] = None if by_priority // 2000 == FENCING_DELAY_S else by_priority // 2000
    if not any(alert.path == POWER_ON_ALERT for alert in live.alerts):
        values["power_on"] = AT_ONCE
    return {name: value for name, value in values.items() if value is not None}


def _describe_sbd(host: Host, facts: Facts, live: Cib) -> Values | None:
    if not is_true(live.properties.get("have-watchdog", "false")):
        return None
    settings = sbd.read_settings(host)
    devices = [path.strip() for path in settings.get("SBD_DEVICE", "").split(";") if path.strip()]
    wait_ms = parse_interval_ms(live.properties.get("stonith-watchdog-timeout", "")) or 0
    if not (any(device.agent in SBD_AGENTS for device in facts.fence_devices) if devices else wait_ms):
        return None
    try:
        header = sbd.parse_dump(host.run(*sbd.dump_argv(devices[0]), timeout=TIMEOUT_S).out) if devices else {}
    except CommandError:
        header = {}
    values = {
        "devices": devices,
        "watchdog_timeout": header.get("watchdog") or as_number(settings.get("SBD_WATCHDOG_TIMEOUT")),
        "msgwait": header.get("msgwait"),
        "stonith_watchdog_timeout": None if devices else wait_ms // 1000,
        "delay_start": settings.get("SBD_DELAY_START", "no") not in ("", "no", "0"),
    }
    return {"watchdog": settings.get("SBD_WATCHDOG_DEV") or "/dev/watchdog", **without_defaults(values, SBD)}
