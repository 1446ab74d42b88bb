"""Rules about quorum: which part may go on after a split."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.check.remedies import ONLY_NEW, advise_while_stopped, set_property
from kvmha.cluster.check.rule import (
    CIB,
    ERROR,
    NODES,
    NOTE,
    RING,
    WARNING,
    Rule,
    find_unknown_nodes,
    in_area,
    known_nodes,
    required_ring,
)
from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.ring import Quorum
from kvmha.policy.quorum.votes import keeps_tie_breaker
from kvmha.policy.values.formats import format_count
from kvmha.problem import FAILOVER, Problem
from kvmha.remedy import advise, advise_step


def _quorum(facts: Facts) -> Quorum:
    return required_ring(facts).quorum


def _remove_option_steps(name: str) -> tuple[str, ...]:
    """Return the steps to remove an option that pcs does not change."""
    return (f"take {name} out of quorum in corosync.conf on every node   # with the cluster stopped",)


def _device_steps(options: str) -> tuple[str, ...]:
    return advise_while_stopped(f"pcs quorum device update {options}")


def _check_quorum_provider(facts: Facts) -> Iterator[Problem]:
    provider = _quorum(facts).provider
    if provider != "corosync_votequorum":
        yield Problem(
            subject="quorum",
            said="corosync counts no votes: after a split every partition keeps running",
            chain=f'provider "{provider}"; expected corosync_votequorum',
            by_hand=("write quorum { provider: corosync_votequorum } into corosync.conf on every node",),
        )


def _check_two_node_missing(facts: Facts) -> Iterator[Problem]:
    quorum = _quorum(facts)
    if len(required_ring(facts).nodes) == 2 and not quorum.two_node and quorum.device is None:
        yield Problem(
            subject="quorum",
            said="two_node not set: if one of the two nodes is lost, the other has no quorum, and no guest is "
            "recovered",
            chain="2 votes expected, quorum 2; 1 node left has 1",
            yaml=f"two nodes without quorum.device are rendered with two_node; {ONLY_NEW}",
            by_hand=("write two_node: 1 into quorum in corosync.conf on every node   # with the cluster stopped",),
        )


def _check_two_node_on_more(facts: Facts) -> Iterator[Problem]:
    nodes = len(required_ring(facts).nodes)
    if _quorum(facts).two_node and nodes != 2:
        yield Problem(
            subject="quorum",
            said=f"two_node is for 2 nodes, not {nodes}: a single node would have quorum",
            chain=f"two_node 1, {nodes} nodes",
            by_hand=_remove_option_steps("two_node"),
        )


def _check_wait_for_all_off(facts: Facts) -> Iterator[Problem]:
    quorum = _quorum(facts)
    if quorum.two_node and not quorum.waits and quorum.device is None:
        yield Problem(
            subject="quorum",
            said="a node that boots without a network fences its healthy peer, and the nodes then fence each other "
            "in turn",
            chain="two_node 1, wait_for_all 0",
            yaml="quorum: {wait_for_all: yes}",
            by_hand=advise_while_stopped("pcs quorum update wait_for_all=1"),
        )


def _check_two_node_and_device(facts: Facts) -> Iterator[Problem]:
    quorum = _quorum(facts)
    if quorum.two_node and quorum.device is not None:
        yield Problem(
            subject="quorum",
            said="two_node and a quorum device exclude each other: corosync does not start",
            chain=f"two_node 1, device {quorum.device.host}",
            by_hand=_remove_option_steps("two_node"),
        )


def _check_device_options(facts: Facts) -> Iterator[Problem]:
    quorum = _quorum(facts)
    if quorum.device is None:
        return
    votes = sum(node.votes for node in required_ring(facts).nodes)
    is_left = keeps_tie_breaker(votes, waits=quorum.waits)
    for name in ("last_man_standing", "auto_tie_breaker", "allow_downscale"):
        if getattr(quorum, name) and (name != "auto_tie_breaker" or is_left):
            yield Problem(
                subject="quorum",
                said=f"{name} and a quorum device exclude each other: corosync does not start",
                chain=f"{name} 1, device {quorum.device.host}",
                by_hand=_remove_option_steps(name),
            )


def _check_last_man_standing(facts: Facts) -> Iterator[Problem]:
    quorum = _quorum(facts)
    if quorum.last_man_standing and not quorum.waits:
        yield Problem(
            subject="quorum",
            said="fewer votes are expected with each node that leaves: after a cold start two halves can both have "
            "quorum",
            chain="last_man_standing 1, wait_for_all 0",
            yaml="quorum: {wait_for_all: yes}",
            by_hand=advise_while_stopped("pcs quorum update wait_for_all=1"),
        )


def _check_expected_votes(facts: Facts) -> Iterator[Problem]:
    ring = required_ring(facts)
    quorum = _quorum(facts)
    if quorum.expected_votes is None or not ring.nodes:
        return
    votes = sum(node.votes for node in ring.nodes)
    votes += (quorum.device.votes or 0) if quorum.device is not None else 0
    if quorum.expected_votes < votes:
        yield Problem(
            subject="quorum",
            said="fewer votes expected than there are: two partitions can both have quorum",
            chain=f"expected_votes {quorum.expected_votes}; the nodes and the device have {votes}",
            by_hand=("take expected_votes out of corosync.conf on every node, then corosync-cfgtool -R",),
        )


def _check_votes_differ(facts: Facts) -> Iterator[Problem]:
    wanted = required_ring(facts).expected_votes
    yield from find_unknown_nodes(facts, "expected_votes")
    for node in known_nodes(facts, "expected_votes"):
        if node.expected_votes != wanted:
            yield Problem(
                subject=node.node,
                said="corosync's expected votes differ from corosync.conf, until corosync is restarted",
                chain=f"corosync expects {node.expected_votes} votes; the file has {wanted}",
                by_hand=(advise_step(f"corosync-quorumtool -e {wanted}", node=node.node),),
            )


def _check_device_sync_timeout(facts: Facts) -> Iterator[Problem]:
    device = _quorum(facts).device
    if device is not None and device.times.sync_timeout <= device.times.forgotten_ms:
        yield Problem(
            subject="quorum device",
            said="corosync stops waiting before the device can vote: the survivor of a pair has no quorum",
            chain=f"{device.times.chain}; sync_timeout {device.times.sync_timeout} ms",
            yaml="quorum: device: {sync_timeout: 30000}",
            by_hand=_device_steps("sync_timeout=30000"),
        )


def _check_device_slow(facts: Facts) -> Iterator[Problem]:
    ring = required_ring(facts)
    device = _quorum(facts).device
    if device is None or device.algorithm != "ffsplit":
        return
    if device.times.forgotten_ms > ring.totem.lost_ms * 2:
        wanted = max(int(ring.totem.lost_ms / 1.2), 1000)
        yield Problem(
            subject="quorum device",
            said=f"delays a failover by up to {(device.times.forgotten_ms - ring.totem.lost_ms) / 1000:g} s",
            chain=f"{ring.totem.lost_chain}; {device.times.chain}",
            yaml=f"quorum: device: {{timeout: {wanted}}}",
            by_hand=_device_steps(f"timeout={wanted}"),
        )


def _check_device_poll(facts: Facts) -> Iterator[Problem]:
    device = _quorum(facts).device
    if device is not None and device.times.timeout < 1000:
        yield Problem(
            subject="quorum device",
            said="timeout too short: the nodes disconnect from qnetd at a slight delay of the network",
            chain=f"timeout {device.times.timeout} ms; heartbeat {device.times.heartbeat} ms; at least 1000 ms",
            yaml="quorum: device: {timeout: 3000}",
            by_hand=_device_steps("timeout=3000"),
        )


def _check_device_inside(facts: Facts) -> Iterator[Problem]:
    ring = required_ring(facts)
    device = _quorum(facts).device
    if device is None:
        return
    for node in ring.nodes:
        if device.host and (device.host == node.name or device.host in (address for _, address in node.addresses)):
            yield Problem(
                subject="quorum device",
                said=f"runs on node {node.name}: if that node is lost, the device cannot vote",
                chain=f"host {device.host} is an address of {node.name}",
                yaml="quorum: device: {host: a third machine}",
                by_hand=(
                    advise("pcs quorum device remove"),
                    advise(
                        f"pcs quorum device add model net host=HOST algorithm={device.algorithm}", blanks=["host=HOST"]
                    ),
                ),
            )


def _check_device_tls(facts: Facts) -> Iterator[Problem]:
    device = _quorum(facts).device
    if device is not None and device.tls == "off":
        yield Problem(
            subject="quorum device",
            said="not encrypted: anyone between the nodes and qnetd can forge the device's votes",
            chain="tls off",
            yaml="quorum: device: {tls: required}",
            by_hand=_device_steps("model tls=required --force"),
        )


def _check_device_votes(facts: Facts) -> Iterator[Problem]:
    ring = required_ring(facts)
    device = _quorum(facts).device
    if device is None or device.votes is None:
        return
    wanted = 1 if device.algorithm == "ffsplit" else len(ring.nodes) - 1
    # corosync-qdevice runs with ffsplit only if the one vote is written down.
    has_votes = bool(ring.section.section("quorum").section("device").value("votes"))
    if device.votes != wanted or (device.algorithm == "ffsplit" and not has_votes):
        yield Problem(
            subject="quorum device",
            said=f"with {device.algorithm} and {len(ring.nodes)} nodes the device must have "
            f"{format_count(wanted, 'vote')}",
            chain=f"algorithm {device.algorithm}, votes {device.votes if has_votes else 'not set'}",
            yaml=f"the templates set the votes; {ONLY_NEW}",
            by_hand=(f"set votes: {wanted} in quorum.device of corosync.conf on every node",),
        )


def _check_device_algorithm(facts: Facts) -> Iterator[Problem]:
    ring = required_ring(facts)
    device = _quorum(facts).device
    if device is not None and device.algorithm not in ("ffsplit", "lms"):
        yield Problem(
            subject="quorum device",
            said=f"the algorithm {device.algorithm} is only for developers of qnetd (corosync-qdevice(8))",
            chain=f"algorithm {device.algorithm}; ffsplit or lms, {len(ring.nodes)} nodes",
            yaml="quorum: device: {algorithm: ffsplit}",
            by_hand=_device_steps("model algorithm=ffsplit"),
        )


def _check_no_quorum_ignore(facts: Facts) -> Iterator[Problem]:
    if facts.property_("no-quorum-policy") == "ignore":
        yield Problem(
            subject="no-quorum-policy",
            said="a partition without quorum starts guests that may also run in the other partition",
            chain=f"no-quorum-policy=ignore, {len(facts.node_names)} nodes",
            yaml="properties: leave no-quorum-policy out; the templates set freeze",
            commands=(set_property(facts, "no-quorum-policy", "freeze"),),
        )


def _check_no_quorum_stop(facts: Facts) -> Iterator[Problem]:
    if facts.property_("no-quorum-policy", "stop") == "stop" and len(facts.node_names) > 2:
        yield Problem(
            subject="no-quorum-policy",
            said="if a broken switch separates all nodes, every node shuts down all its guests",
            chain="no-quorum-policy=stop (the default)",
            yaml="properties: leave no-quorum-policy out; the templates set freeze",
            commands=(set_property(facts, "no-quorum-policy", "freeze"),),
        )


RULES = in_area(
    "quorum",
    Rule(
        id="quorum-provider",
        severity=ERROR,
        blocks=(FAILOVER,),
        needs=(RING,),
        find=_check_quorum_provider,
        looks_at="quorum.provider.",
        why="corosync counts votes only with corosync_votequorum.",
    ),
    Rule(
        id="two-node-missing",
        severity=ERROR,
        blocks=(FAILOVER,),
        needs=(RING,),
        find=_check_two_node_missing,
        looks_at="two_node, with two nodes and no quorum device.",
        why="One of two votes is not a majority.",
    ),
    Rule(
        id="two-node-on-more",
        severity=ERROR,
        needs=(RING,),
        find=_check_two_node_on_more,
        looks_at="two_node, with any other number of nodes.",
        why="two_node makes one vote a majority.",
    ),
    Rule(
        id="wait-for-all-off",
        severity=ERROR,
        needs=(RING,),
        find=_check_wait_for_all_off,
        looks_at="wait_for_all, with two_node.",
        why="A booting node without a network must not fence a healthy one.",
    ),
    Rule(
        id="two-node-and-device",
        severity=ERROR,
        needs=(RING,),
        find=_check_two_node_and_device,
        looks_at="two_node together with a quorum device.",
        why="votequorum refuses the combination.",
    ),
    Rule(
        id="device-options",
        severity=ERROR,
        needs=(RING,),
        find=_check_device_options,
        looks_at="last_man_standing, auto_tie_breaker and allow_downscale together with a quorum device.",
        why="votequorum refuses the combination.",
    ),
    Rule(
        id="last-man-standing",
        severity=ERROR,
        needs=(RING,),
        find=_check_last_man_standing,
        looks_at="last_man_standing without wait_for_all.",
        why="votequorum(5) asks for both.",
    ),
    Rule(
        id="expected-votes",
        severity=ERROR,
        needs=(RING,),
        find=_check_expected_votes,
        looks_at="expected_votes against the votes of the nodes and of the device.",
        why="With too few expected votes, a minority can have quorum.",
    ),
    Rule(
        id="votes-differ",
        severity=WARNING,
        needs=(RING, NODES),
        find=_check_votes_differ,
        looks_at="The votes that corosync expects now, against those in corosync.conf.",
        why="Expected votes that were lowered in an emergency are easily forgotten.",
    ),
    Rule(
        id="device-sync-timeout",
        severity=ERROR,
        blocks=(FAILOVER,),
        needs=(RING,),
        find=_check_device_sync_timeout,
        looks_at="sync_timeout of the quorum device against the time until qnetd drops a silent node.",
        why="With ffsplit the survivor gets the vote only after qnetd has dropped the other node.",
    ),
    Rule(
        id="device-slow",
        severity=WARNING,
        needs=(RING,),
        find=_check_device_slow,
        looks_at="The time until qnetd drops a silent node against token and consensus.",
        why="With ffsplit the survivor has no quorum until qnetd has dropped the other node, and recovers nothing.",
    ),
    Rule(
        id="device-poll",
        severity=WARNING,
        needs=(RING,),
        find=_check_device_poll,
        looks_at="timeout of the quorum device against one second.",
        why="qnetd is at another site, so its answers take longer than those in the local network.",
    ),
    Rule(
        id="device-inside",
        severity=ERROR,
        blocks=(FAILOVER,),
        needs=(RING,),
        find=_check_device_inside,
        looks_at="That the quorum device is on none of the nodes.",
        why="The device must survive the loss of any node.",
    ),
    Rule(
        id="device-tls",
        severity=WARNING,
        needs=(RING,),
        find=_check_device_tls,
        looks_at="tls of the quorum device.",
        why="The device's vote decides which side survives.",
    ),
    Rule(
        id="device-votes",
        severity=ERROR,
        blocks=(FAILOVER,),
        needs=(RING,),
        find=_check_device_votes,
        looks_at="The votes of the quorum device against its algorithm.",
        why="corosync-qdevice(8): ffsplit has one vote, lms one less than there are nodes.",
    ),
    Rule(
        id="device-algorithm",
        severity=ERROR,
        needs=(RING,),
        find=_check_device_algorithm,
        looks_at="The algorithm of the quorum device.",
        why="test and 2nodelms are not for production.",
    ),
    Rule(
        id="no-quorum-ignore",
        severity=ERROR,
        needs=(CIB,),
        find=_check_no_quorum_ignore,
        looks_at="no-quorum-policy=ignore.",
        why="Without quorum a node does not know what runs on the other nodes.",
    ),
    Rule(
        id="no-quorum-stop",
        severity=NOTE,
        needs=(CIB,),
        find=_check_no_quorum_stop,
        looks_at="no-quorum-policy=stop, with three nodes.",
        why="freeze keeps guests running until a partition with quorum has fenced the other nodes.",
    ),
)
