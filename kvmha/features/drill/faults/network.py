"""Faults of the network: what this node sends or hears is dropped or late. nftables' table goes with the drill."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from kvmha.cluster.facts.fence_levels import list_acting
from kvmha.cluster.state import fence_trials
from kvmha.errors import UserError
from kvmha.features.drill.faults import corosync_links as of_links
from kvmha.features.drill.faults.plan import COMMAND_TIMEOUT_S, NFT_TABLE, Fault, FaultPlan, resolve_name
from kvmha.host import Host
from kvmha.nodes import own_name
from kvmha.remedy import about
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.network import tc
from kvmha.tools.systemd import systemctl

PLAIN_QUEUES = ("noqueue", "pfifo_fast", "fq_codel", "fq", "mq")

MAX_BYTES = 1000
"""Packets that are longer than this vanish in a black hole: more than a token, less than what Ethernet takes."""

QNETD_PORT = "5403"
"""Where corosync-qnetd listens, if corosync.conf says nothing else (corosync-qnetd(8))."""

RULES = """\
table inet {table} {{
  chain input {{ type filter hook input priority -300; policy accept; {input} }}
  chain output {{ type filter hook output priority -300; policy accept; {output} }}
}}
"""

MIN_LEAD_S = 1.0
"""What a node needs to prepare what it does at a moment that was agreed."""

UNDO = (("nft", "delete", "table", "inet", NFT_TABLE),)


def drop_packets(*, message: str, incoming: Iterable[str], outgoing: Iterable[str], is_late: bool = False) -> FaultPlan:
    """Return the plan that drops what matches; a match is an expression of nft(8)."""
    text = RULES.format(
        table=NFT_TABLE,
        input=" ".join(f"{match} drop;" for match in incoming),
        output=" ".join(f"{match} drop;" for match in outgoing),
    )
    return FaultPlan(act=("nft", "-f", "-"), given=text, undo=UNDO, message=message, is_late=is_late)


def _match_link(host: Host, fault: Fault) -> tuple[str, list[str], list[str]]:
    """Return the interface of one link, and what matches all that comes by it from other nodes, and what goes there.

    Nothing else: the storage of guests may lie in the same network, and guests that stand still would not be harmless.
    """
    (name,) = of_links.find_interfaces(host, fault.links)
    peers = of_links.find_peers(host, fault.links)
    incoming = [f'iifname "{name}" {_ip_family(address)} saddr {address}' for address in peers]
    return name, incoming, [f'oifname "{name}" {_ip_family(address)} daddr {address}' for address in peers]


def _link_cut(host: Host, fault: Fault) -> FaultPlan:
    name, incoming, outgoing = _match_link(host, fault)
    return drop_packets(
        message=f"all packets between the nodes on {name} are dropped", incoming=incoming, outgoing=outgoing
    )


def _links_cut(host: Host, fault: Fault) -> FaultPlan:
    names = of_links.find_interfaces(host, fault.links)
    return drop_packets(
        message=f"all packets on {', '.join(names)} are dropped",
        is_late=True,
        incoming=[f'iifname "{name}"' for name in names],
        outgoing=[f'oifname "{name}"' for name in names],
    )


CUT_AND_HEAL = """\
left=$(awk -v at="$1" -v now="$(date +%s.%N)" 'BEGIN { left = at - now; printf("%.3f", left < 0 ? 0 : left) }') &&
    sleep "$left" && nft -f - || exit
sleep "$2"
nft delete table inet "$3"
"""
"""Nodes whose links came back one after the other would be fenced by those that found each other first; and so would
one that cut itself off before the others, so it does nothing where it cannot wait."""


def _partition(host: Host, fault: Fault) -> FaultPlan:
    if fault.at and fault.at < host.wall_clock() + MIN_LEAD_S:
        raise UserError(
            "the drill's command came too late to cut the links at the same moment as the other nodes"
            " (run the drill again)"
        )
    plan = _links_cut(host, fault)
    argv = ("sh", "-c", CUT_AND_HEAL, "cut-and-heal", f"{fault.at:.3f}", f"{fault.hold_s:g}", NFT_TABLE)
    return plan.replace(act=argv, is_timed=True)


def _link_one_way(host: Host, fault: Fault) -> FaultPlan:
    name, incoming, _ = _match_link(host, fault)
    return drop_packets(message=f"packets of other nodes on {name} are dropped", incoming=incoming, outgoing=())


def _links_one_way(host: Host, fault: Fault) -> FaultPlan:
    names = of_links.find_interfaces(host, fault.links)
    return drop_packets(
        message=f"packets that arrive on {', '.join(names)} are dropped; outgoing ones pass",
        is_late=True,
        incoming=[f'iifname "{name}"' for name in names],
        outgoing=(),
    )


def _link_loss(host: Host, fault: Fault) -> FaultPlan:
    name, incoming, _ = _match_link(host, fault)
    return drop_packets(
        message=f"{fault.percent} % of the packets of other nodes on {name} are dropped",
        incoming=[f"{match} numgen random mod 100 < {fault.percent}" for match in incoming],
        outgoing=(),
    )


def _link_mtu(host: Host, fault: Fault) -> FaultPlan:
    name, incoming, outgoing = _match_link(host, fault)
    # Where the kernel puts segments together, what it sees is longer than what came by the wire, and big all the same.
    return drop_packets(
        message=f"packets of more than {MAX_BYTES} bytes between the nodes on {name} are silently dropped",
        incoming=[f"{match} meta length > {MAX_BYTES}" for match in incoming],
        outgoing=[f"{match} meta length > {MAX_BYTES}" for match in outgoing],
    )


def _link_delay(host: Host, fault: Fault) -> FaultPlan:
    (name,) = of_links.find_interfaces(host, fault.links)
    discipline = host.run(*tc.show_root_argv(name), timeout=COMMAND_TIMEOUT_S).out.split()
    if discipline[1:2] and (discipline[1] not in PLAIN_QUEUES or discipline[2:3] not in (["0:"], [])):
        raise UserError(
            about(name, f"has its own queueing discipline, which this drill would replace: {discipline[1]}")
        )
    # Tried in a network of its own, which is gone with the command.
    tried = host.run("unshare", "--net", *tc.add_delay_argv("lo", fault.delay_ms), timeout=COMMAND_TIMEOUT_S, ok=None)
    if tried.rc != 0:
        reason = tried.err.strip()[-120:]
        raise UserError(about(own_name(host), f"cannot delay packets: {reason} (the kernel needs netem, sch_netem)"))
    return FaultPlan(
        act=tc.add_delay_argv(name, fault.delay_ms),
        undo=(tc.remove_delay_argv(name),),
        message=f"packets that leave on {name} are delayed by {fault.delay_ms} ms",
    )


def _qdevice_lost(host: Host, fault: Fault) -> FaultPlan:
    net = corosync_conf.read(host).section("quorum").section("device").section("net")
    if not net.value("host"):
        raise UserError("corosync.conf: no quorum device of model net")
    addresses = resolve_name(host, net.value("host"))
    port = net.value("port", QNETD_PORT)
    return drop_packets(
        message=f"the quorum device at {net.value('host')}:{port} cannot be reached",
        incoming=[f"{_ip_family(address)} saddr {address} tcp sport {port}" for address in addresses],
        outgoing=[f"{_ip_family(address)} daddr {address} tcp dport {port}" for address in addresses],
    )


def _fencing_lost(host: Host, fault: Fault) -> FaultPlan:
    names = _device_addresses(host, fault.target)
    if not names:
        raise UserError(about(fault.target, "no fence device"))
    without = [name for name, address in names.items() if not address]
    if without:
        raise UserError(about(", ".join(without), "fence device without the option ip, so the drill cannot block it"))
    addresses = _resolve_devices(host, names)
    return drop_packets(
        message=f"{', '.join(sorted(names))} at {', '.join(addresses)} cannot be reached",
        incoming=[f"{_ip_family(address)} saddr {address}" for address in addresses],
        outgoing=[f"{_ip_family(address)} daddr {address}" for address in addresses],
    )


def _self_fencing(host: Host, fault: Fault) -> FaultPlan:
    """Leave the target only its own watchdog, and sbd's disk."""
    is_target = own_name(host) == fault.target
    if (
        is_target
        and host.run(*systemctl.is_active_argv("sbd"), timeout=COMMAND_TIMEOUT_S, ok=None).out.strip() != "active"
    ):
        raise UserError(about(fault.target, "sbd is not running (only sbd could reset the node)"))
    # The target reaches nobody's device: it might win the race otherwise, and have the others fenced.
    addresses = _resolve_devices(host, _device_addresses(host, "" if is_target else fault.target))
    cut = of_links.find_interfaces(host, fault.links) if is_target else ()
    lost = f"no fence device can be reached at {', '.join(addresses) or 'any address'}"
    return drop_packets(
        message=f"all packets on {', '.join(cut)} are dropped, and {lost}" if is_target else lost,
        is_late=is_target,
        incoming=[*(f'iifname "{name}"' for name in cut), *(f"{_ip_family(ip)} saddr {ip}" for ip in addresses)],
        outgoing=[*(f'oifname "{name}"' for name in cut), *(f"{_ip_family(ip)} daddr {ip}" for ip in addresses)],
    )


def _device_addresses(host: Host, target: str) -> dict[str, str]:
    """Return the addresses of all devices that fence a node, or any node, by the device; nothing for one without."""
    facts = fence_trials.gather_facts(host)
    targets = (target,) if target else facts.member_names
    devices = [device for name in targets for device in list_acting(facts, name)]
    return {f"{device.id} ({device.agent})": device.address for device in devices}


def _resolve_devices(host: Host, names: dict[str, str]) -> list[str]:
    return [address for name in sorted(set(filter(None, names.values()))) for address in resolve_name(host, name)]


def _ip_family(address: str) -> str:
    return "ip6" if ":" in address else "ip"


PLANS: dict[str, Callable[[Host, Fault], FaultPlan]] = {
    "link-cut": _link_cut,
    "links-cut": _links_cut,
    "link-one-way": _link_one_way,
    "links-one-way": _links_one_way,
    "partition": _partition,
    "link-loss": _link_loss,
    "link-delay": _link_delay,
    "link-mtu": _link_mtu,
    "qdevice-lost": _qdevice_lost,
    "fencing-lost": _fencing_lost,
    "self-fencing": _self_fencing,
}
