"""Check parameters beyond their rows in the table."""

from __future__ import annotations

from kvmha.policy.networks import network_links
from kvmha.policy.networks.address_ranges import can_be_taken_over
from kvmha.tools.network import rtnetlink

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.resources.floating_ip import FloatingIP

# Characters of a link's name and of an alternative one (IFNAMSIZ and ALTIFNAMSIZ in linux/if.h, less the NUL).
NAME_LIMIT = 15
ALTNAME_LIMIT = 127

UNSUPPORTED = {
    "clusterip_hash": "one address on several nodes at a time (the kernel's CLUSTERIP target has gone)",
    "clusterip_firewall": "one address on several nodes at a time",
    "mac": "one address on several nodes at a time, with a multicast Ethernet address",
    "unique_clone_address": "an address that is counted up by the clone's number",
}
"""Parameters of ocf:heartbeat:IPaddr2 that are refused, as the address would differ without them."""


def parameter_errors(agent: FloatingIP) -> list[str]:
    """Return error messages about the parameters."""
    text, zone = network_links.split_zone(agent.param("ip"))
    # Not by Python's module ipaddress, whose import would be a tenth of the time until the address is back.
    address = rtnetlink.pack_address(text)
    if address is None:
        return [f'ip="{agent.param("ip")}" is not an IPv4 or IPv6 address such as 192.0.2.10']
    return [
        *_zone_errors(agent, zone),
        *_address_errors(agent, address),
        *_name_errors(agent),
        *_family_errors(agent, address),
        *_check_errors(agent, address),
        *_unsupported_errors(agent),
    ]


def _zone_errors(agent: FloatingIP, zone: str) -> list[str]:
    text = agent.param("ip")
    nic = agent.param("nic")
    if "%" in text and (":" not in text or not zone):
        return [f'ip="{text}" names no link after % (such as fe80::1%br0, for IPv6)']
    # Each may be an alternative name of the other.
    links = {rtnetlink.link_named(name) for name in (zone, nic)} if zone and nic and zone != nic else ()
    return [f'ip="{text}" and nic="{nic}" name two links'] if len(links) > 1 or None in links else []


def _address_errors(agent: FloatingIP, address: bytes) -> list[str]:
    errors = []
    text = network_links.split_zone(agent.param("ip"))[0]
    prefix = agent.param("cidr_netmask")
    bits = 8 * len(address)
    if not can_be_taken_over(address):
        errors.append(f'ip="{text}" is not an address that a node can take over')
    if prefix is not None and prefix > bits:
        errors.append(f'cidr_netmask="{prefix}" is more than the {bits} bits of ip={text}')
    if bits == 128 and network_links.is_link_local(address) and not agent.nic:
        errors.append(f'ip="{text}" is link-local: nic must name its link')
    return errors


def _name_errors(agent: FloatingIP) -> list[str]:
    errors = []
    nic = agent.nic
    label = agent.param("iflabel")
    namespace = agent.param("network_namespace")
    if nic and (len(nic.encode()) > ALTNAME_LIMIT or any(letter.isspace() or letter in "/:" for letter in nic)):
        errors.append(
            f'nic="{nic}" is not a link name of at most {NAME_LIMIT} characters, or an alternative name of at most '
            f"{ALTNAME_LIMIT}"
        )
    if label and (len(label) > NAME_LIMIT - 2 or any(letter.isspace() or letter in "/:" for letter in label)):
        errors.append(f'iflabel="{label}" is not a label (at most {NAME_LIMIT} characters with nic and colon)')
    if namespace in (".", "..") or "/" in namespace:
        errors.append(f'network_namespace="{namespace}" is not a name as ip netns list shows it')
    return errors


def _family_errors(agent: FloatingIP, address: bytes) -> list[str]:
    broadcast = agent.param("broadcast")
    lifetime = agent.param("preferred_lft")
    version = _ip_version(address)
    useless = {4: ("lvs_ipv6_addrlabel",), 6: ("iflabel", "lvs_support")}[version]
    errors = [f"{name} has no effect on an IPv{version} address" for name in useless if agent.param(name)]
    if broadcast not in ("+", "-") and _ip_version(rtnetlink.pack_address(broadcast)) != 4:
        errors.append(f'broadcast="{broadcast}" is neither + nor - nor an IPv4 address')
    if lifetime != "forever" and not (lifetime.isascii() and lifetime.isdigit() and int(lifetime) < 2**32 - 1):
        errors.append(f'preferred_lft="{lifetime}" is neither a number of seconds nor forever')
    return errors


def _check_errors(agent: FloatingIP, address: bytes) -> list[str]:
    errors = []
    gateway = network_links.split_zone(agent.param("check_gateway"))[0]
    probe = agent.param("start_probe")
    version = _ip_version(address)
    packed_gateway = rtnetlink.pack_address(gateway)
    if gateway and _ip_version(packed_gateway) != version:
        errors.append(f'check_gateway="{gateway}" is not an IPv{version} address')
    elif gateway and packed_gateway == address:
        errors.append(f'check_gateway="{gateway}" is the address itself')
    if probe:
        from kvmha.policy.cluster.secret_names import hide_addresses
        from kvmha.tools.network import service_probe

        shown = hide_addresses(probe)
        try:
            service = service_probe.parse(probe)
        except ValueError:
            errors.append(f'start_probe="{shown}" is not tcp://HOST:PORT or http://HOST:PORT/PATH')
        else:
            if network_links.normalize_address(service.host, agent.nic) == network_links.normalize_address(
                network_links.split_zone(agent.param("ip"))[0], agent.nic
            ):
                errors.append(f'start_probe="{shown}" probes the address itself, which is added only after the answer')
    return errors


def _unsupported_errors(agent: FloatingIP) -> list[str]:
    params = agent.env.params
    return [
        f"{name} is not supported: {meaning}"
        for name, meaning in UNSUPPORTED.items()
        if params.get(name, "").strip().lower() not in ("", "0", "no", "false", "off")
    ]


def _ip_version(address: bytes | None) -> int:
    """Return 4 or 6, or 0 for a text that is not an address."""
    return 0 if address is None else 4 if len(address) == 4 else 6
