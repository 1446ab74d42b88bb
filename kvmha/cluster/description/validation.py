"""Validation across the fields of cluster.yaml: each value is valid by itself, and they contradict each other.

The values are those of the reader, as dicts: a field that is not valid by itself is absent, which every rule allows.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Iterator
from typing import Any

from kvmha.cluster.description import pool_validation, site_validation
from kvmha.cluster.description.fields import notify, power
from kvmha.cluster.description.fields.nodes import LINKS
from kvmha.cluster.description.fields.records import count_node_ids
from kvmha.cluster.description.resource_ids import (
    BOOTH_IDS,
    drbd_clone_id,
    drbd_device_id,
    fence_device_id,
)
from kvmha.policy.guests.start_order import find_circle
from kvmha.policy.networks.network_links import normalize_address, split_zone
from kvmha.policy.values.formats import format_count, format_list

Values = dict[str, Any]
Errors = Iterator[tuple[str, str]]

TEMPLATE_BY_SIZE = {2: "two-node", 3: "three-node"}
"""How many nodes a cluster may have, with the folder of cluster-templates for each."""

DEFAULT_JOIN_MS = 50
"""How long corosync waits for join messages by default (corosync.conf(5))."""

PLACED = ("guests", "floating_ips")
"""What runs on one node at a time, and may prefer one."""


def find_errors(values: Values) -> Errors:
    """Yield place and message of every contradiction."""
    if values:
        for rule in RULES:
            yield from rule(values)


# ---------------------------------------------------------- reading what is there


def _group(values: Values, name: str) -> Values:
    """Return a group of fields; an empty one where it is left out or not valid."""
    return values.get(name) or {}


def list_groups(values: Values, name: str) -> Iterator[tuple[str, Values]]:
    """Yield place and fields of each group in a list."""
    for number, item in enumerate(values.get(name) or ()):
        yield f"{name}[{number}]", item


def _entries(item: Values, name: str) -> Iterator[tuple[int, Any]]:
    """Yield number and value of each valid entry of a list."""
    return ((number, value) for number, value in enumerate(item.get(name) or ()) if value is not None)


def _names(values: Values, name: str) -> list[str]:
    """Return the names that a list of groups gives."""
    return [item["name"] for item in values.get(name) or () if item.get("name")]


def _duplicates(used: Iterable[tuple[str, Any]], noun: str, taken: dict[Any, str] | None = None) -> Errors:
    """Yield an error for each place whose value is there already; ``taken`` says what else has which value."""
    places = dict(taken or {})
    for place, value in used:
        if value is not None and places.setdefault(value, place) != place:
            yield place, f"duplicate {noun}: {value} (also {places[value]})"


def _unknown(value: str, noun: str, existing: Iterable[str]) -> str:
    return f"no such {noun}: {value} ({noun}s: {', '.join(filter(None, existing)) or 'none'})"


# ----------------------------------------------------- nodes, quorum, fencing, timing


def _node_errors(values: Values) -> Errors:
    """Two or three nodes; every link joins addresses of one family."""
    nodes = values.get("nodes")
    if nodes is None:
        return
    if len(nodes) not in TEMPLATE_BY_SIZE:
        yield "nodes", f"{format_count(len(nodes), 'node')} (expected {format_list(map(str, TEMPLATE_BY_SIZE), 'or')})"
    ids = count_node_ids(node.get("id") for node in nodes)
    yield from _duplicates(((f"nodes[{number}].id", each) for number, each in enumerate(ids)), "id")
    by_node = {number: node["addresses"] for number, node in enumerate(nodes) if "addresses" in node}
    model, links = next(((number, addresses) for number, addresses in by_node.items() if addresses), (0, ()))
    for number, addresses in by_node.items():
        place = f"nodes[{number}].addresses"
        if not 1 <= len(addresses) <= LINKS:
            yield place, f"{len(addresses)} addresses (expected 1 to {LINKS}, one for each corosync link)"
        elif len(addresses) != len(links):
            yield place, f"{len(addresses)} addresses (expected {len(links)} as on nodes[{model}])"
        for link, (address, other) in enumerate(zip(addresses, links)):
            # The two ends of a knet link speak the same protocol.
            if address and other and _ip_version(address) != _ip_version(other):
                expected = f"IPv{_ip_version(other)} as on nodes[{model}]"
                yield f"{place}[{link}]", f"IPv{_ip_version(address)}: {address} (expected {expected})"


def _ip_version(address: str) -> int:
    return ipaddress.ip_address(address).version


def _incomplete_field_errors(values: Values) -> Errors:
    """What a node says about itself for placement and migrations counts only if all of them say it."""
    nodes = values.get("nodes") or ()
    for field in ("migration_address", "memory", "vcpu", "networks", "devices", "storage", "cpu", "room"):
        is_given = [node.get(field) is not None for node in nodes if field in node]
        if any(is_given) and not all(is_given):
            place = f"nodes[{is_given.index(False)}]"
            other = f"nodes[{is_given.index(True)}]"
            yield place, f"{field} is missing (expected on all nodes as on {other}, or on none)"


def _missing_fencing_errors(values: Values) -> Errors:
    """Every node can be fenced: by a device of its own, or by sbd."""
    if values.get("sbd", {}) is not None:
        return
    for place, node in list_groups(values, "nodes"):
        if node.get("fencing") == ():
            message = "missing (expected agent and options of the node's fence device, or a list of such)"
            yield f"{place}.fencing", message


def _sbd_errors(values: Values) -> Errors:
    """A poison pill has its time; a watchdog alone needs a majority that one node of a pair never has."""
    sbd = _group(values, "sbd")
    watchdog = sbd.get("watchdog_timeout")
    devices = sbd.get("devices")
    if len(devices or ()) == 2 or len(devices or ()) > 3:
        message = f"{len(devices or ())} devices (expected none, 1 or 3: with 2, both must work)"
        yield "sbd.devices", message
    for field in ("msgwait", "stonith_watchdog_timeout"):
        time = sbd.get(field)
        if time is not None and watchdog is not None and time < 2 * watchdog:
            yield f"sbd.{field}", f"too short: {time} (expected at least {2 * watchdog}, twice watchdog_timeout)"
    if devices and sbd.get("stonith_watchdog_timeout") is not None:
        yield "sbd.stonith_watchdog_timeout", "given together with devices (expected only without them)"
    has_no_witness = len(values.get("nodes") or ()) == 2 and _group(values, "quorum").get("device", {}) is None
    if devices == () and has_no_witness:
        message = "no devices in a pair without a quorum device: each half would count as the majority"
        yield "sbd", f"{message} (expected sbd.devices, quorum.device or a third node)"


def _quorum_errors(values: Values) -> Errors:
    """A quorum device lies outside, and gives its votes by an algorithm that suits the number of nodes."""
    quorum = _group(values, "quorum")
    nodes = values.get("nodes") or ()
    device = _group(quorum, "device")
    if device.get("algorithm") == "ffsplit" and len(nodes) == 3:
        yield "quorum.device.algorithm", "ffsplit needs an even number of nodes (expected lms with 3 nodes)"
    inside = {*_names(values, "nodes"), *(address for node in nodes for _, address in _entries(node, "addresses"))}
    if device.get("host") in inside:
        yield "quorum.device.host", f"node of this cluster: {device['host']} (expected a machine outside of it)"
    rooms = sorted({node.get("room") or "" for node in nodes})
    if device.get("room") not in (None, *rooms):
        yield "quorum.device.room", f"{_unknown(device['room'], 'room', rooms)}; leave it out for a third place"
    ids = [str(number) for number in count_node_ids(node.get("id") for node in nodes)]
    if device.get("tie_breaker") not in (None, "lowest", "highest", *ids):
        message = f"no such node id: {device['tie_breaker']} (expected lowest, highest or one of {', '.join(ids)})"
        yield "quorum.device.tie_breaker", message
    if quorum.get("wait_for_all") is False and quorum.get("device", {}) is None and len(nodes) == 2:
        message = "no, in a pair without a quorum device: a node that boots alone would fence the other (expected yes)"
        yield "quorum.wait_for_all", message
    timeout = device.get("timeout")
    sync = device.get("sync_timeout")
    if timeout is not None and sync is not None and sync < timeout:
        yield "quorum.device.sync_timeout", f"too short: {sync} (expected at least timeout, {timeout})"


def _timing_errors(values: Values) -> Errors:
    """Corosync refuses a consensus below join; among three it is longer than the token (corosync.conf(5))."""
    timing = _group(values, "timing")
    network = _group(values, "network")
    token = timing.get("token")
    consensus = timing.get("consensus")
    join = timing.get("join") or DEFAULT_JOIN_MS
    if consensus is not None and consensus <= join:
        yield "timing.consensus", f"too short: {consensus} (expected more than join, {join})"
    elif consensus is not None and token is not None and consensus <= token and len(values.get("nodes") or ()) > 2:
        yield "timing.consensus", f"too short: {consensus} (expected more than the token, {token}, with 3 nodes)"
    interval = timing.get("knet_ping_interval")
    timeout = timing.get("knet_ping_timeout")
    if interval is not None and timeout is not None and timeout < interval:
        yield "timing.knet_ping_timeout", f"too short: {timeout} (expected at least knet_ping_interval, {interval})"
    if network.get("crypto_hash") == "none" and network.get("crypto_cipher") not in (None, "none"):
        yield "network.crypto_hash", "none, with a cipher (expected a hash, or crypto_cipher none as well)"


# --------------------------------------------------------------- names and addresses


def _address_errors(values: Values) -> Errors:
    """An address belongs to one node, floating IP or site, and is in its network; a link-local one is on one link."""
    yield from _duplicates(_given_addresses(values), "address")
    for place, item in list_groups(values, "floating_ips"):
        ip, zone = split_zone(item.get("ip") or "")
        if zone and item.get("nic") and zone != item["nic"]:
            yield f"{place}.ip", f"on another link than nic: {item['ip']} (expected {ip}%{item['nic']})"
        yield from _prefix_errors(f"{place}.cidr_netmask", ip, item.get("cidr_netmask"))
    booth = _group(values, "booth")
    for site in booth.get("sites") or ():
        if site.get("name") == booth.get("here"):
            yield from _prefix_errors("booth.cidr_netmask", site.get("address"), booth.get("cidr_netmask"))


def _given_addresses(values: Values) -> Iterator[tuple[str, str | None]]:
    for place, node in list_groups(values, "nodes"):
        for link, address in _entries(node, "addresses"):
            yield f"{place}.addresses[{link}]", address
        if node.get("migration_address") not in (node.get("addresses") or ()):
            yield f"{place}.migration_address", node.get("migration_address")
    for place, item in list_groups(values, "floating_ips"):
        if item.get("ip"):
            yield f"{place}.ip", normalize_address(item["ip"], item.get("nic") or "")
    booth = _group(values, "booth")
    for place, site in list_groups(booth, "sites"):
        yield f"booth.{place}.address", site.get("address")
    for number, address in _entries(booth, "arbitrators"):
        yield f"booth.arbitrators[{number}]", address


def _prefix_errors(place: str, ip: str | None, length: int | None) -> Errors:
    if not ip or length is None:
        return
    address = ipaddress.ip_address(ip)
    if length > address.max_prefixlen:
        yield place, f"too long for IPv{address.version}: {length} (expected at most {address.max_prefixlen})"
    elif address.version == 4 and length < 31:
        network = ipaddress.ip_network(f"{ip}/{length}", strict=False)
        if address in (network.network_address, network.broadcast_address):
            kind = "network's own" if address == network.network_address else "broadcast"
            yield place, f"{length} makes {ip} the {kind} address of {network} (expected the address of a host)"


def _name_errors(values: Values) -> Errors:
    """No two nodes, and no two resources, have one name; the fence devices are resources as well."""
    nodes = (
        (f"{place}.name", (node.get("name") or "").lower() or None) for place, node in list_groups(values, "nodes")
    )
    yield from _duplicates(nodes, "name")
    yield from _duplicates(_given_names(values), "name", taken=dict(_generated_ids(values)))


def _generated_ids(values: Values) -> Iterator[tuple[str, str]]:
    for _, node in list_groups(values, "nodes"):
        for number, device in enumerate(node.get("fencing") or ()):
            if node.get("name") and not device.get("name"):
                nth = f" (number {number + 1})" if number else ""
                yield fence_device_id(node["name"], number), f"the fence device of {node['name']}{nth}"
    if _group(values, "sbd").get("devices"):
        yield "fence-sbd", "the fence device of sbd"
    if values.get("booth"):
        yield from ((name, "a resource of booth") for name in BOOTH_IDS)
    for name in _names(values, "drbd"):
        for resource_id in (drbd_device_id(name), drbd_clone_id(name)):
            yield resource_id, f"a resource of the DRBD resource {name}"


def _given_names(values: Values) -> Iterator[tuple[str, str | None]]:
    for place, node in list_groups(values, "nodes"):
        for number, device in enumerate(node.get("fencing") or ()):
            yield f"{place}.fencing[{number}].name", device.get("name")
    for kind in (*PLACED, "alerts"):
        for place, item in list_groups(values, kind):
            yield f"{place}.name", item.get("name")


def _drbd_identity_errors(values: Values) -> Errors:
    """DRBD resources have names, devices, ports and disks of their own; pools too."""
    for field, noun in (("name", "name"), ("minor", "number"), ("port", "port"), ("disk", "disk")):
        used = ((f"{place}.{field}", item.get(field)) for place, item in list_groups(values, "drbd"))
        yield from _duplicates(used, noun)
    for field, noun in (("name", "name"), ("drbd", "thin pool"), ("folder", "folder"), ("rbd", "pool of Ceph")):
        yield from _duplicates(
            ((f"{place}.{field}", pool.get(field)) for place, pool in list_groups(values, "pools")), noun
        )


# ------------------------------------------------------------------ what runs, and where


def _reference_errors(values: Values) -> Errors:
    """Whatever is referred to exists."""
    nodes, guests, disks = (_names(values, kind) for kind in ("nodes", "guests", "drbd"))
    tickets = _names(_group(values, "booth"), "tickets")
    for kind in PLACED:
        for place, item in list_groups(values, kind):
            for field, existing, noun in (
                ("prefers", nodes, "node"),
                ("follows", guests, "guest"),
                ("ticket", tickets, "ticket"),
            ):
                value = item.get(field)
                if value is not None and value not in existing:
                    yield f"{place}.{field}", _unknown(value, noun, existing)
    lists = [
        ("guests", "nodes", nodes, "node"),
        ("guests", "apart_from", guests, "guest"),
        ("guests", "never_with", guests, "guest"),
        ("guests", "after", guests, "guest"),
        ("guests", "disks", disks, "DRBD resource"),
        ("floating_ips", "nodes", nodes, "node"),
        ("drbd", "nodes", nodes, "node"),
        ("drbd", "diskless", nodes, "node"),
        ("pools", "nodes", nodes, "node"),
        ("pools", "diskless", nodes, "node"),
    ]
    for kind, field, existing, noun in lists:
        for place, item in list_groups(values, kind):
            for number, value in _entries(item, field):
                if value not in existing:
                    yield f"{place}.{field}[{number}]", _unknown(value, noun, existing)


def _placement_errors(values: Values) -> Errors:
    """A resource prefers a node that it may run on, or follows a guest; a guest is kept apart from other guests."""
    for kind in PLACED:
        for place, item in list_groups(values, kind):
            prefers = item.get("prefers")
            allowed = item.get("nodes") or ()
            if prefers is not None and item.get("follows") is not None:
                yield f"{place}.follows", "given together with prefers (expected only one of the two)"
            if prefers is not None and allowed and prefers not in allowed:
                yield f"{place}.prefers", f"not among its nodes: {prefers} (nodes: {', '.join(filter(None, allowed))})"
    after = {guest.get("name", ""): guest.get("after") or () for _, guest in list_groups(values, "guests")}
    for place, guest in list_groups(values, "guests"):
        if guest.get("name") and len(circle := find_circle(after, guest["name"])) > 2:
            yield f"{place}.after", f"a circular order: {' after '.join(circle)} (one of them has to start first)"
        for field in ("apart_from", "never_with", "after"):
            for number, other in _entries(guest, field):
                if other == guest.get("name"):
                    yield f"{place}.{field}[{number}]", f"the guest itself: {other} (expected another guest)"
                elif field == "never_with" and other in (guest.get("apart_from") or ()):
                    yield f"{place}.{field}[{number}]", f"also in apart_from: {other} (expected in one of the two)"


def _drbd_errors(values: Values) -> Errors:
    """A DRBD resource has replicas as its version can connect them."""
    replication = _group(values, "replication")
    links = [len(node["addresses"]) for node in values.get("nodes") or () if node.get("addresses")]
    version = replication.get("version")
    link = replication.get("link")
    pools = [(place, pool) for place, pool in list_groups(values, "pools") if pool.get("drbd")]
    if (values.get("drbd") or pools) and links and link is not None and link >= min(links):
        yield "replication.link", f"no such link: {link} (expected a number from 0 to {min(links) - 1})"
    for place, item in (*list_groups(values, "drbd"), *pools):
        replicas = item.get("nodes") or values.get("nodes") or ()
        for number, node in _entries(item, "diskless"):
            if node in (item.get("nodes") or ()):
                yield f"{place}.diskless[{number}]", f"also in nodes: {node} (expected in one of the two)"
        if version == "8.4" and item.get("diskless"):
            yield f"{place}.diskless", "not possible with replication.version 8.4 (needs DRBD 9)"
        if "nodes" in item and len(replicas) < 2:
            yield f"{place}.nodes", f"{format_count(len(replicas), 'node')} (expected at least 2)"
        elif version == "8.4" and "nodes" in item and len(replicas) > 2:
            where = f"{place}.nodes" if item["nodes"] else place
            yield where, f"replicas on {len(replicas)} nodes (expected 2 in nodes: DRBD 8.4 connects no more)"


def _disk_errors(values: Values) -> Errors:
    """A disk belongs to one guest, which runs only where a replica is."""
    nodes_by_disk = {
        item["name"]: item.get("nodes") or () for _, item in list_groups(values, "drbd") if item.get("name")
    }
    guests = [*list_groups(values, "guests")]
    used = ((f"{place}.disks[{n}]", disk) for place, guest in guests for n, disk in _entries(guest, "disks"))
    yield from _duplicates(used, "disk")
    for place, guest in guests:
        for _, disk in _entries(guest, "disks"):
            replicas = nodes_by_disk.get(disk, ())
            wanted = [(f"{place}.nodes[{number}]", node) for number, node in _entries(guest, "nodes")]
            for where, node in (*wanted, (f"{place}.prefers", guest.get("prefers"))):
                if node is not None and replicas and node not in replicas:
                    yield where, f"no replica of {disk} on {node} (replicas: {', '.join(filter(None, replicas))})"


def _guest_errors(values: Values) -> Errors:
    """A guest fits on a node that it may run on; what a field says is not said by an option as well."""
    for field, unit in (("memory", " MiB"), ("vcpu", " virtual CPUs")):
        capacity = {node.get("name"): node.get(field) for _, node in list_groups(values, "nodes")}
        for place, guest in list_groups(values, "guests"):
            allowed = [capacity.get(node) for node in guest.get("nodes") or capacity if node is not None]
            sizes = [size for size in allowed if size is not None]
            wanted = guest.get(field)
            if wanted is not None and sizes and len(sizes) == len(allowed) and wanted > max(sizes):
                yield f"{place}.{field}", f"too large for every node: {wanted} (expected at most {max(sizes)}{unit})"
    for place, guest in list_groups(values, "guests"):
        for field, option in (
            ("downtime_limit", "migration_downtime"),
            ("service", "monitor_scripts"),
            ("service", "service_probe"),
            ("on_shutdown", "on_shutdown"),
        ):
            if guest.get(field) is not None and option in (guest.get("options") or {}):
                yield f"{place}.options.{option}", f"already given by the guest's field {field} (leave it out)"
        if guest.get("config") and guest.get("definition"):
            yield f"{place}.definition", "given together with config (expected only one of the two)"
        limit = guest.get("recovery_limit")
        boot = guest.get("boot_time")
        if limit is not None and boot is not None and limit <= boot:
            yield f"{place}.recovery_limit", f"too short: {limit} (expected more than boot_time, {boot})"


def _booth_errors(values: Values) -> Errors:
    """Sites and arbitrators can form a majority, and this cluster is one of the sites."""
    booth = _group(values, "booth")
    sites = _names(booth, "sites")
    here = booth.get("here")
    if here is not None and "sites" in booth and here not in sites:
        yield "booth.here", _unknown(here, "site", sites)
    if "sites" in booth and len(booth["sites"]) < 2:
        yield "booth.sites", f"{format_count(len(booth['sites']), 'site')} (expected at least 2)"
    elif "sites" in booth and "arbitrators" in booth and (len(booth["sites"]) + len(booth["arbitrators"])) % 2 == 0:
        count = f"{len(booth['sites'])} sites and {len(booth['arbitrators'])} arbitrators"
        yield "booth.sites", f"{count} (expected an odd number together, so that one part of a split has the majority)"
    for kind in ("sites", "tickets"):
        used = ((f"booth.{place}.name", item.get("name")) for place, item in list_groups(booth, kind))
        yield from _duplicates(used, "name")
    for place, ticket in list_groups(booth, "tickets"):
        if not {"expire", "timeout", "retries"} <= ticket.keys():
            continue
        # boothd(8): timeout * (retries + 1) has to be less than half of expire, after which a ticket is renewed.
        least = 2 * ticket["timeout"] * (ticket["retries"] + 1)
        if ticket["expire"] <= least:
            message = f"too short for {ticket['retries']} retries of {ticket['timeout']} s: {ticket['expire']}"
            yield f"booth.{place}.expire", f"{message} (expected more than {least})"


def _backup_errors(values: Values) -> Errors:
    """The copy of a backup is somewhere else, and a guest's own settings belong to a cluster with backups."""
    backup = _group(values, "backup")
    if backup.get("offsite") and backup["offsite"] == backup.get("repository"):
        yield "backup.offsite", "the same as repository (expected another place)"
    if values.get("backup", {}) is None:
        for place, guest in list_groups(values, "guests"):
            if guest.get("backup") is not None:
                yield f"{place}.backup", "no backups are made (expected the section backup with a repository)"


RULES = (
    _node_errors,
    _incomplete_field_errors,
    _missing_fencing_errors,
    _sbd_errors,
    _quorum_errors,
    _timing_errors,
    _address_errors,
    _name_errors,
    _drbd_identity_errors,
    pool_validation.find_errors,
    _reference_errors,
    _placement_errors,
    _drbd_errors,
    _disk_errors,
    _guest_errors,
    _booth_errors,
    _backup_errors,
    site_validation.find_errors,
    power.find_errors,
    notify.find_errors,
)
