"""Rules about the ways to the other nodes: tried with packets, and by the numbers of the network cards."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.check.hosts.host_rule import for_each_host, known_hosts
from kvmha.cluster.check.rule import ERROR, NODES, WARNING, Rule, in_area, not_known
from kvmha.cluster.facts import Facts
from kvmha.policy.hosts.host_facts import HostFacts
from kvmha.problem import Problem
from kvmha.remedy import advise_step

FULL_SPEED = 0.9
"""From this share of a card's speed on, a connection counts as fast enough."""

RECEIVE_SHARE = 0.5
"""The part of the receive buffer that the kernel offers as the window (tcp(7), tcp_adv_win_scale)."""


@for_each_host("paths")
def _check_path_mtu(facts: Facts, node: str, host: HostFacts) -> Iterator[Problem]:
    for path in host.paths or ():
        if path.carries_mtu is None:
            yield not_known(node, f"{path.node} does not answer pings to {path.address}")
        elif not path.carries_mtu:
            yield Problem(
                subject=node,
                said=f"large packets to {path.node} are lost, and small ones arrive: a migration gets stuck, "
                "and the cluster breaks under load",
                chain=f"{path.device}: packets of {path.mtu} bytes do not reach {path.address}",
                by_hand=(
                    f"set the same MTU on {path.device}, on the link of {path.node}, and on every switch between "
                    "the nodes",
                ),
            )


@for_each_host("bonds")
def _check_bond_leg(facts: Facts, node: str, host: HostFacts) -> Iterator[Problem]:
    for bond in host.bonds or ():
        live = len(bond.legs) - len(bond.dead_legs)
        # The kernel's module makes a bond0 that nobody uses.
        if bond.legs and live < 2:
            yield Problem(
                subject=node,
                said=f"{bond.name} has no second working link: the next failure of a cable or a switch takes "
                "the bond down",
                chain=f"{live} of {len(bond.legs)} links work"
                + (f"; not {', '.join(bond.dead_legs)}" if bond.dead_legs else ""),
                by_hand=(advise_step(f"cat /proc/net/bonding/{bond.name}", "shows the state of each link", node=node),),
            )


def _check_spanning_tree(facts: Facts) -> Iterator[Problem]:
    for node, host in known_hosts(facts, "bridges"):
        delays = {bridge.name: bridge.stp_delay_s for bridge in host.bridges or () if bridge.stp_delay_s}
        for name, delay_s in delays.items():
            yield Problem(
                subject=node,
                said=f"{name} runs spanning tree: a guest that starts or migrates there is cut off for up to "
                f"{delay_s} s",
                chain=f"2 x forward delay of {delay_s / 2:g} s",
                by_hand=(
                    f"turn it off on {node}, unless {name} has several uplinks without a bond (NetworkManager: "
                    "bridge.stp no; ifupdown: bridge_stp off; netplan: stp: false; Open vSwitch: stp_enable=false)",
                ),
            )


def _check_tcp_buffers(facts: Facts) -> Iterator[Problem]:
    for node, host in known_hosts(facts, "tcp_buffers"):
        send_kib, receive_kib = host.tcp_buffers or (0, 0)
        window_kib = min(send_kib, receive_kib * RECEIVE_SHARE)
        for path in host.paths or ():
            if path.speed_mib_s is None or not path.round_trip_ms:
                continue
            reached = window_kib / 1024 / (path.round_trip_ms / 1000)
            if reached < path.speed_mib_s * FULL_SPEED:
                wanted = int(path.speed_mib_s * path.round_trip_ms / 1000 * 1024 * 1024 / RECEIVE_SHARE)
                yield Problem(
                    subject=node,
                    said=f"a migration to {path.node} cannot use the whole speed of {path.device}",
                    chain=f"buffer of {window_kib:.0f} KiB / {path.round_trip_ms:g} ms round trip = {reached:.0f} "
                    f"MiB/s < {path.speed_mib_s:.0f} MiB/s",
                    by_hand=(
                        advise_step(
                            (
                                "sysctl",
                                f"net.ipv4.tcp_rmem=4096 131072 {wanted}",
                                f"net.ipv4.tcp_wmem=4096 16384 {wanted}",
                            ),
                            "and the same in /etc/sysctl.d",
                            place="on all nodes",
                        ),
                    ),
                )


RULES = in_area(
    "network",
    Rule(
        id="path-mtu",
        severity=ERROR,
        needs=(NODES,),
        find=_check_path_mtu,
        looks_at="That packets of the link's MTU reach every other node.",
        why="A switch between the nodes may have a smaller MTU than both ends.",
    ),
    Rule(
        id="bond-leg",
        severity=WARNING,
        needs=(NODES,),
        find=_check_bond_leg,
        looks_at="The working links of each bond.",
        why="A bond hides a failed link until the last link fails.",
    ),
    Rule(
        id="spanning-tree",
        severity=WARNING,
        needs=(NODES,),
        find=_check_spanning_tree,
        looks_at="Spanning tree on the guests' bridges.",
        why="It blocks each new port, and NetworkManager turns it on.",
    ),
    Rule(
        id="tcp-buffers",
        severity=WARNING,
        needs=(NODES,),
        find=_check_tcp_buffers,
        looks_at="The largest TCP buffers against speed and round-trip time of the path to each node.",
        why="TCP sends at most one buffer of data per round trip.",
    ),
)
