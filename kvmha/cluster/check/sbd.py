"""Rules about sbd: fencing by a shared disk, or by the watchdog alone."""

from __future__ import annotations

import math
from collections.abc import Iterator

from kvmha.cluster.check.remedies import SETUP, set_property
from kvmha.cluster.check.rule import (
    CIB,
    ERROR,
    NODES,
    NOTE,
    RING,
    WARNING,
    Rule,
    find_unknown_nodes,
    for_each,
    in_area,
    known_nodes,
    not_known,
    required_cib,
    required_ring,
)
from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.fence_times import fence_timeout
from kvmha.cluster.facts.from_files import sbd_facts
from kvmha.cluster.facts.records import Sbd
from kvmha.policy import timing
from kvmha.policy.fencing.fencing_levels import WATCHDOG
from kvmha.policy.fencing.power_agents import SBD_AGENTS
from kvmha.policy.values.formats import format_exact_seconds
from kvmha.problem import FAILOVER, Problem
from kvmha.remedy import advise, advise_step
from kvmha.tools.fencing.sbd import node_name
from kvmha.tools.pacemaker.cib.properties import version_of

STONITH_FACTOR = 1.2
"""sbd(8): stonith-timeout is msgwait and a fifth more."""

SOFTDOG = ("softdog", "Software Watchdog")
SETTINGS_FILES = "/etc/default/sbd or /etc/sysconfig/sbd"


def _used_sbd(facts: Facts) -> Iterator[Sbd | Problem]:
    """Yield sbd's settings if it is used, or the problem if they are not known; nothing if it is not used."""
    if facts.sbd is not None:
        yield facts.sbd
    elif facts.uses_sbd:
        yield not_known("sbd", f"settings are only on the nodes, in {SETTINGS_FILES}")


def _advise_watchdog_timeout(facts: Facts, sbd: Sbd) -> str:
    command = set_property(facts, "stonith-watchdog-timeout", f"{math.ceil(2 * sbd.watchdog_s)}s")
    return advise_step(command, condition="once sbd runs on all nodes")


def _longest_delay(facts: Facts) -> float:
    devices = (device for device in facts.fence_devices if device.agent in SBD_AGENTS)
    return max((device.delay_max_s for device in devices), default=0.0)


@for_each(_used_sbd)
def _check_sbd_msgwait(facts: Facts, sbd: Sbd) -> Iterator[Problem]:
    if not sbd.is_diskless and sbd.msgwait_s < 2 * sbd.watchdog_s:
        yield Problem(
            subject="sbd",
            said="msgwait too short: a node may count as fenced before its watchdog has reset it",
            chain=f"msgwait {format_exact_seconds(sbd.msgwait_s)} < 2 x watchdog timeout "
            f"{format_exact_seconds(sbd.watchdog_s)}",
            yaml="sbd: leave msgwait out, so that it follows watchdog_timeout",
            by_hand=(
                advise_step(
                    f"sbd -d DEVICE -1 {sbd.watchdog_s:g} -4 {2 * sbd.watchdog_s:g} create",
                    condition="cluster stopped",
                    blanks=["DEVICE"],
                ),
            ),
        )


@for_each(_used_sbd)
def _check_sbd_stonith_timeout(facts: Facts, sbd: Sbd) -> Iterator[Problem]:
    if sbd.is_diskless:
        return
    limit = facts.seconds("stonith-timeout", timing.STONITH_TIMEOUT_S)
    delay = _longest_delay(facts)
    least = STONITH_FACTOR * (sbd.msgwait_s + delay)
    if limit < least:
        more = f" + pcmk_delay_max {delay:g}" if delay else ""
        yield Problem(
            subject="stonith-timeout",
            said="too short: fencing times out before the node has read the message on the disk",
            chain=f"{STONITH_FACTOR:g} x (msgwait {sbd.msgwait_s:g}{more}) = {least:g} s > {limit:g} s",
            yaml=f"properties: {{stonith-timeout: {math.ceil(least)}s}}",
            commands=(set_property(facts, "stonith-timeout", f"{math.ceil(least)}s"),),
        )


@for_each(_used_sbd)
def _check_sbd_watchdog_wait(facts: Facts, sbd: Sbd) -> Iterator[Problem]:
    wait = facts.watchdog_wait_s
    if sbd.is_diskless and 0 < wait < 2 * sbd.watchdog_s:
        yield Problem(
            subject="stonith-watchdog-timeout",
            said="too short: a node may count as fenced before its watchdog has reset it, and its guests start twice",
            chain=f"stonith-watchdog-timeout {wait:g} s < 2 x SBD_WATCHDOG_TIMEOUT {sbd.watchdog_s:g} s",
            yaml="sbd: leave stonith_watchdog_timeout out, so that it follows watchdog_timeout",
            by_hand=(_advise_watchdog_timeout(facts, sbd),),
        )


def _watchdog_levels(facts: Facts) -> Iterator[tuple[str, dict[str, float]]]:
    """Yield each level with a watchdog, and the timeouts of the devices that are tried before it."""
    for node in facts.node_names:
        earlier: set[str] = set()
        for number, names in facts.topology_of(node).items():
            if WATCHDOG in names:
                devices = (device for device in facts.fence_devices if device.id in earlier)
                yield f"level {number} of {node}", {device.id: fence_timeout(facts, device)[0] for device in devices}
            earlier.update(names)


def _check_sbd_watchdog_turn(facts: Facts) -> Iterator[Problem]:
    limit = timing.WATCHDOG_TURN_FACTOR * facts.seconds("stonith-timeout", timing.STONITH_TIMEOUT_S)
    for level, limits in _watchdog_levels(facts):
        terms = " + ".join(f"{name} {seconds:g}" for name, seconds in limits.items())
        least = sum(limits.values())
        if least > limit:
            yield Problem(
                subject=level,
                said="the watchdog resets the node, but Pacemaker ignores the reset if the devices of earlier "
                "levels take too long to fail: the guests stay down",
                chain=f"{terms} = {least:g} s > {timing.WATCHDOG_TURN_FACTOR:g} x stonith-timeout = {limit:g} s",
                yaml=f"properties: {{stonith-timeout: {math.ceil(least)}s}}, and pcmk_reboot_timeout for each device",
                commands=(set_property(facts, "stonith-timeout", f"{math.ceil(least)}s"),),
            )


def _check_sbd_watchdog_reserve(facts: Facts) -> Iterator[Problem]:
    """Check a live cluster only: a description does not say which Pacemaker its nodes have."""
    version = version_of(required_cib(facts).properties)
    if not version or version >= timing.WATCHDOG_COUNTED_SINCE:
        return
    wait = facts.watchdog_wait_s
    share = round(timing.WATCHDOG_TURN_FACTOR - 1, 3)
    for level, limits in _watchdog_levels(facts):
        reserve = share * sum(limits.values())
        if limits and wait > reserve:
            timeout_s = math.ceil(wait / share / len(limits))
            yield Problem(
                subject=level,
                said="if the devices of earlier levels use up their timeouts, fencing times out before the wait for "
                "the watchdog ends: the guests stay down",
                chain=f"stonith-watchdog-timeout {wait:g} s > {share:g} x "
                f"({' + '.join(f'{name} {limit:g}' for name, limit in limits.items())}) = {reserve:g} s",
                yaml="leave pcmk_reboot_timeout out, so that it follows the watchdog's time",
                commands=tuple(f"pcs stonith update {name} pcmk_reboot_timeout={timeout_s}s" for name in limits),
            )


@for_each(_used_sbd)
def _check_sbd_watchdog_unset(facts: Facts, sbd: Sbd) -> Iterator[Problem]:
    if sbd.is_diskless and not facts.watchdog_wait_s:
        yield Problem(
            subject="stonith-watchdog-timeout",
            said="not set: sbd resets a node that lost quorum, but Pacemaker does not count the node as fenced, "
            "and the guests stay down",
            chain="no SBD_DEVICE; stonith-watchdog-timeout 0",
            yaml="sbd: {stonith_watchdog_timeout: twice watchdog_timeout}",
            by_hand=(_advise_watchdog_timeout(facts, sbd),),
        )


def _check_watchdog_without_sbd(facts: Facts) -> Iterator[Problem]:
    wait = facts.watchdog_wait_s
    has_watchdog = facts.property_("have-watchdog")
    if wait and has_watchdog == "false":
        yield Problem(
            subject="stonith-watchdog-timeout",
            said="set, but sbd does not run: a lost node counts as fenced after that time, although nothing resets "
            "the node",
            chain=f"stonith-watchdog-timeout {wait:g} s; have-watchdog=false",
            yaml="sbd: the section that sets sbd up",
            by_hand=(advise_step(set_property(facts, "stonith-watchdog-timeout", ""), "or set up sbd"),),
        )


@for_each(_used_sbd)
def _check_sbd_diskless_pair(facts: Facts, sbd: Sbd) -> Iterator[Problem]:
    if sbd.is_diskless and facts.is_pair:
        yield Problem(
            subject="sbd",
            said="without a disk sbd acts only on the loss of quorum, which two nodes with two_node never lose",
            chain="2 nodes, no quorum device, no SBD_DEVICE",
            yaml="quorum: {device: ...}, or sbd: {devices: [...]}",
            by_hand=(advise("pcs quorum device add model net host=HOST algorithm=ffsplit", blanks=["host=HOST"]),),
        )


def _check_sbd_device_sync(facts: Facts) -> Iterator[Problem]:
    device = required_ring(facts).quorum.device
    if device is None:
        return
    sync_s = device.times.sync_timeout / 1000
    for sbd in _used_sbd(facts):
        if isinstance(sbd, Problem):
            yield sbd
        elif sync_s > sbd.watchdog_s:
            yield Problem(
                subject="sbd",
                said="the watchdog timeout ends before the quorum device votes: sbd resets healthy nodes",
                chain=f"quorum device sync_timeout {sync_s:g} s > watchdog timeout {sbd.watchdog_s:g} s",
                yaml=f"sbd: {{watchdog_timeout: {int(sync_s) + 5}}}",
                by_hand=(advise(f"pcs stonith sbd enable SBD_WATCHDOG_TIMEOUT={int(sync_s) + 5}"),),
            )


@for_each(_used_sbd)
def _check_sbd_delay_start(facts: Facts, sbd: Sbd) -> Iterator[Problem]:
    if sbd.is_diskless or sbd.delay_start_s is None:
        return
    lost = required_ring(facts).totem.lost_ms / 1000.0
    delay = _longest_delay(facts)
    least = lost + delay + sbd.msgwait_s
    if sbd.delay_start_s < least and facts.is_pair:
        yield Problem(
            subject="sbd",
            said="a node is back from its reset before its fencing is over, and is fenced again",
            chain=f"SBD_DELAY_START {sbd.delay_start_s:g} s < token + consensus {lost:g} + delay {delay:g} + "
            f"msgwait {sbd.msgwait_s:g} = {least:g} s",
            yaml="sbd: {delay_start: yes}",
            by_hand=(advise(f"pcs stonith sbd enable SBD_DELAY_START={math.ceil(least)}"),),
        )


@for_each(_used_sbd)
def _check_sbd_start_limit(facts: Facts, sbd: Sbd) -> Iterator[Problem]:
    if sbd.delay_start_s is None:
        return
    yield from find_unknown_nodes(facts, "units")
    for node in known_nodes(facts, "units"):
        unit = node.unit("sbd.service")
        limit = unit.start_timeout_s if unit and unit.is_installed else None
        if limit is not None and limit <= sbd.delay_start_s:
            yield Problem(
                subject=node.node,
                said="the start of sbd times out during SBD_DELAY_START, and systemd starts neither corosync "
                "nor Pacemaker",
                chain=f"TimeoutStartSec {limit:g} s <= SBD_DELAY_START {sbd.delay_start_s:g} s",
                yaml="the templates write the drop-in; " + SETUP,
                by_hand=(
                    advise_step(
                        "systemctl edit sbd.service",
                        f"TimeoutStartSec={math.ceil(1.2 * sbd.delay_start_s)}",
                        node=node.node,
                    ),
                ),
            )


def _check_sbd_softdog(facts: Facts) -> Iterator[Problem]:
    if not facts.uses_sbd:
        return
    yield from find_unknown_nodes(facts, "has_watchdog")
    for node in known_nodes(facts, "has_watchdog"):
        if node.watchdog and node.watchdog.identity in SOFTDOG:
            yield Problem(
                subject=node.node,
                said="software watchdog: if the kernel hangs, nothing resets the node",
                chain=f"{node.watchdog.device}: {node.watchdog.identity}",
                yaml="sbd: {module: the hardware's driver, such as iTCO_wdt or sp5100_tco}",
            )


def _check_sbd_no_watchdog(facts: Facts) -> Iterator[Problem]:
    if not facts.uses_sbd:
        return
    yield from find_unknown_nodes(facts, "has_watchdog")
    for node in known_nodes(facts, "has_watchdog"):
        if not node.has_watchdog:
            yield Problem(
                subject=node.node,
                said="no watchdog: sbd does not start, and nothing resets the node",
                chain="no /dev/watchdog",
                yaml="sbd: {module: softdog}, if the hardware has none",
                by_hand=(advise_step("modprobe softdog", "and /etc/modules-load.d/watchdog.conf", node=node.node),),
            )


def _check_sbd_differs(facts: Facts) -> Iterator[Problem]:
    if not facts.uses_sbd:
        return
    yield from find_unknown_nodes(facts, "sbd")
    by_node = {node.node: sbd_facts(node.sbd or {}, node.sbd_header or {}) for node in known_nodes(facts, "sbd")}
    if len({(sbd.devices, sbd.watchdog_s, sbd.msgwait_s) for sbd in by_node.values()}) > 1:
        yield Problem(
            subject="sbd",
            said="disks or times differ between the nodes: a node may count as fenced too early",
            chain="; ".join(
                f"{name}: {len(sbd.devices)} disks, watchdog {sbd.watchdog_s:g} s, msgwait {sbd.msgwait_s:g} s"
                for name, sbd in sorted(by_node.items())
            ),
            yaml="the section sbd sets disks and times for all nodes; " + SETUP,
            by_hand=(advise_step("pcs stonith sbd config", "shows what each node has"),),
        )


def _check_sbd_node_name(facts: Facts) -> Iterator[Problem]:
    if not facts.uses_sbd:
        return
    yield from find_unknown_nodes(facts, "sbd")
    for node in known_nodes(facts, "sbd"):
        if node.sbd is None or node.uname is None:
            continue
        name = node_name(node.sbd, node.uname)
        if name.lower() != node.node.lower():
            result = (
                "the node cannot be fenced by the disk"
                if node.sbd.get("SBD_DEVICE")
                else "without quorum the node is not reset, but counts as fenced, and its guests run twice"
            )
            yield Problem(
                subject=node.node,
                said=f"sbd has another name for this node than the cluster: {result}",
                chain=f"sbd: {name}; the cluster: {node.node}",
                yaml=SETUP + ", which writes the name; then drain and reboot one node after the other",
                by_hand=(f'SBD_OPTS="-n {node.node}"   # in {SETTINGS_FILES}; then drain and reboot {node.node}',),
            )


@for_each(_used_sbd)
def _check_sbd_two_disks(facts: Facts, sbd: Sbd) -> Iterator[Problem]:
    if len(sbd.devices) == 2:
        yield Problem(
            subject="sbd",
            said="2 disks: both must work, so sbd fails more often than with one disk",
            chain="2 devices; sbd(8): one, or three",
            yaml="sbd: devices: one, or three",
        )


RULES = in_area(
    "sbd",
    Rule(
        id="sbd-msgwait",
        severity=ERROR,
        find=_check_sbd_msgwait,
        looks_at="msgwait on the disk against twice the watchdog timeout.",
        why="sbd(8): the node must be down before the cluster counts it as fenced.",
    ),
    Rule(
        id="sbd-stonith-timeout",
        severity=ERROR,
        blocks=(FAILOVER,),
        needs=(CIB,),
        find=_check_sbd_stonith_timeout,
        looks_at="stonith-timeout against 1.2 times msgwait and the delay.",
        why="sbd(8): fencing by disk always takes msgwait.",
    ),
    Rule(
        id="sbd-watchdog-wait",
        severity=ERROR,
        needs=(CIB,),
        find=_check_sbd_watchdog_wait,
        looks_at="stonith-watchdog-timeout against twice the watchdog timeout, without a disk.",
        why="Until the watchdog has reset it, the node may go on running.",
    ),
    Rule(
        id="sbd-watchdog-turn",
        severity=ERROR,
        blocks=(FAILOVER,),
        needs=(CIB,),
        find=_check_sbd_watchdog_turn,
        looks_at="The timeouts of the devices in front of a watchdog against 1.2 times stonith-timeout.",
        why="Pacemaker ignores a watchdog whose turn comes after 1.2 times stonith-timeout (fenced_remote.c).",
    ),
    Rule(
        id="sbd-watchdog-reserve",
        severity=ERROR,
        blocks=(FAILOVER,),
        needs=(CIB,),
        find=_check_sbd_watchdog_reserve,
        looks_at="stonith-watchdog-timeout against a fifth of the time that the devices before the watchdog "
        "have, with Pacemaker before 2.1.6.",
        why="Fencing times out after 1.2 times the devices' timeouts, and the wait for the watchdog must fit into "
        "that time (fenced_remote.c).",
    ),
    Rule(
        id="sbd-watchdog-unset",
        severity=ERROR,
        blocks=(FAILOVER,),
        needs=(CIB,),
        find=_check_sbd_watchdog_unset,
        looks_at="stonith-watchdog-timeout, without a disk.",
        why="Pacemaker relies on the watchdog only if this property is set.",
    ),
    Rule(
        id="watchdog-without-sbd",
        severity=ERROR,
        needs=(CIB,),
        find=_check_watchdog_without_sbd,
        looks_at="stonith-watchdog-timeout where sbd does not run.",
        why="Pacemaker would count a node as fenced although it still runs.",
    ),
    Rule(
        id="sbd-diskless-pair",
        severity=ERROR,
        blocks=(FAILOVER,),
        needs=(RING,),
        find=_check_sbd_diskless_pair,
        looks_at="sbd without a disk on two nodes.",
        why="sbd without a disk needs a real majority: three nodes, or a quorum device.",
    ),
    Rule(
        id="sbd-device-sync",
        severity=ERROR,
        blocks=(FAILOVER,),
        needs=(RING,),
        find=_check_sbd_device_sync,
        looks_at="The watchdog timeout against sync_timeout of the quorum device.",
        why="sbd treats a quorum that comes after the watchdog timeout as lost (sbd-cluster.c).",
    ),
    Rule(
        id="sbd-delay-start",
        severity=WARNING,
        needs=(RING,),
        find=_check_sbd_delay_start,
        looks_at="SBD_DELAY_START against token, consensus, delay and msgwait, on a pair.",
        why="Without the delay, a node that boots fast is back before its fencing has finished.",
    ),
    Rule(
        id="sbd-start-limit",
        severity=ERROR,
        needs=(NODES,),
        find=_check_sbd_start_limit,
        looks_at="TimeoutStartSec of sbd.service against SBD_DELAY_START.",
        why="systemd must wait longer than sbd does.",
    ),
    Rule(
        id="sbd-softdog",
        severity=WARNING,
        needs=(NODES,),
        find=_check_sbd_softdog,
        looks_at="The driver of the watchdog.",
        why="softdog needs a kernel that works.",
    ),
    Rule(
        id="sbd-no-watchdog",
        severity=ERROR,
        blocks=(FAILOVER,),
        needs=(NODES,),
        find=_check_sbd_no_watchdog,
        looks_at="That each node has a watchdog where sbd is used.",
        why="sbd resets a node by no longer feeding its watchdog.",
    ),
    Rule(
        id="sbd-differs",
        severity=ERROR,
        needs=(NODES,),
        find=_check_sbd_differs,
        looks_at="sbd's disks and times on all nodes.",
        why="The nodes must agree on when a node is dead.",
    ),
    Rule(
        id="sbd-node-name",
        severity=ERROR,
        blocks=(FAILOVER,),
        needs=(NODES,),
        find=_check_sbd_node_name,
        looks_at="The host's name, or -n in SBD_OPTS, against the node's name in the cluster.",
        why="sbd finds its slot and Pacemaker's state of its node by that name; a domain makes it another one.",
    ),
    Rule(
        id="sbd-two-disks",
        severity=NOTE,
        find=_check_sbd_two_disks,
        looks_at="The number of sbd's disks.",
        why="sbd needs the majority of its disks.",
    ),
)
