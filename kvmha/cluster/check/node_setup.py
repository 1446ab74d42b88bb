"""Rules about the set-up of the nodes themselves."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.check.remedies import SETUP
from kvmha.cluster.check.rule import (
    ERROR,
    NODES,
    NOTE,
    WARNING,
    Rule,
    find_unknown_nodes,
    for_each_node,
    in_area,
    known_nodes,
)
from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.records import DRBD_AGENTS
from kvmha.policy.hosts.node_facts import NodeFacts
from kvmha.policy.values.formats import format_list
from kvmha.problem import PROTECTION, UNKNOWN, Problem
from kvmha.remedy import advise, advise_step
from kvmha.tools.packages.package_names import APT, REINSTALL

CONFIGURATIONS = {
    "corosync_conf": ("corosync.conf", "corosync -t"),
    "drbd": ("DRBD's configuration", "drbdadm dump all"),
    "sbd_header": ("the first disk of sbd", "sbd -d {disk} dump"),
}
"""By field of a node's facts: the configuration that may be refused, and the command that shows why."""

LIBVIRT_UNITS = ("libvirtd.service", "virtqemud.service")


@for_each_node("is_clock_synchronised")
def _check_clock(facts: Facts, node: NodeFacts) -> Iterator[Problem]:
    if not node.is_clock_synchronised:
        yield Problem(
            subject=node.node,
            said="clock not synchronised: failures expire at the wrong time, and the logs of two nodes cannot "
            "be compared",
            chain="not synchronised",
            yaml="hosts: time_servers",
            by_hand=(advise_step("systemctl enable --now chrony", "chronyd on other systems", node=node.node),),
        )


def _check_power_key(facts: Facts) -> Iterator[Problem]:
    for node_facts in facts.nodes:
        if node_facts.acpid_rule:
            yield Problem(
                subject=node_facts.node,
                said="shuts down cleanly when its power button is pressed, so fencing by the button takes minutes",
                chain=f"acpid runs, and acts on the button by {node_facts.acpid_rule}",
                by_hand=(advise_step("systemctl disable --now acpid.service acpid.socket", node=node_facts.node),),
            )
    yield from find_unknown_nodes(facts, "power_key")
    for node in known_nodes(facts, "power_key"):
        if node.power_key not in ("ignore", ""):
            yield Problem(
                subject=node.node,
                said="shuts down cleanly when its power button is pressed, so fencing by the button takes minutes",
                chain=f"logind HandlePowerKey={node.power_key}; expected ignore",
                yaml="hosts: {power_button: ignore}",
                by_hand=(
                    "write HandlePowerKey=ignore into /etc/systemd/logind.conf.d/kvmha.conf, then restart logind",
                ),
            )


@for_each_node("units")
def _check_libvirt_guests(facts: Facts, node: NodeFacts) -> Iterator[Problem]:
    unit = node.unit("libvirt-guests.service")
    if unit and unit.is_enabled:
        yield Problem(
            subject=node.node,
            said="libvirt-guests.service suspends or stops guests at shutdown and starts them at boot, without "
            "the cluster",
            chain="libvirt-guests.service is enabled",
            yaml="the templates disable the service; " + SETUP,
            by_hand=(advise_step("systemctl disable libvirt-guests.service", node=node.node),),
        )


@for_each_node("units")
def _check_shutdown_order(facts: Facts, node: NodeFacts) -> Iterator[Problem]:
    pacemaker = node.unit("pacemaker.service")
    if pacemaker and pacemaker.is_installed:
        for name in LIBVIRT_UNITS:
            unit = node.unit(name)
            if unit and unit.is_installed and name not in pacemaker.after:
                yield Problem(
                    subject=node.node,
                    said=f"at shutdown {name} stops before the cluster has moved the guests, and the node is fenced",
                    chain=f"pacemaker.service is not After={name}",
                    by_hand=(
                        advise_step(
                            f"{REINSTALL.get(node.package_manager, REINSTALL[APT])} kvmha-agents",
                            "brings the drop-in for pacemaker.service that sets the order",
                            node=node.node,
                        ),
                    ),
                )


@for_each_node("units")
def _check_cluster_not_enabled(facts: Facts, node: NodeFacts) -> Iterator[Problem]:
    lacking = [
        name
        for name in ("corosync.service", "pacemaker.service")
        if (unit := node.unit(name)) and unit.is_installed and not unit.is_enabled
    ]
    if lacking:
        yield Problem(
            subject=node.node,
            said="the cluster does not start at boot: after fencing the node stays out, and the next failure "
            "finds no spare",
            chain=f"{format_list(lacking)} not enabled",
            by_hand=(advise(f"pcs cluster enable {node.node}"),),
        )


def _check_cold_start(facts: Facts) -> Iterator[Problem]:
    results = list(_check_cluster_not_enabled(facts))
    yield from (result for result in results if result.level == UNKNOWN)
    lacking = [result.subject for result in results if result.level != UNKNOWN]
    has_device = facts.ring is not None and facts.ring.quorum.device is not None
    if lacking and 2 * len(lacking) >= len(facts.node_names) + has_device:
        yield Problem(
            subject=", ".join(lacking),
            said="too few nodes start the cluster at boot for a quorum: after a blackout no guest starts",
            chain=f"corosync or Pacemaker is not enabled on {len(lacking)} of {len(facts.node_names)} nodes",
            by_hand=(advise("pcs cluster enable --all"),),
        )


@for_each_node("units")
def _check_two_libvirts(facts: Facts, node: NodeFacts) -> Iterator[Problem]:
    # Either is started by its socket, too.
    units = [unit.name for unit in node.units or () if unit.is_enabled]
    enabled = [next((name for name in units if name.startswith(daemon)), "") for daemon in ("libvirtd.", "virtqemud.")]
    if all(enabled):
        yield Problem(
            subject=node.node,
            said="two libvirt daemons manage the same guests, and each daemon knows only some of the guests",
            chain=f"{format_list(enabled)} are enabled",
            by_hand=(
                advise_step(
                    "systemctl disable --now libvirtd.service libvirtd.socket",
                    "or the modular ones",
                    node=node.node,
                ),
            ),
        )


@for_each_node("node")
def _check_configuration_refused(facts: Facts, node: NodeFacts) -> Iterator[Problem]:
    is_used = {"drbd": bool(facts.resources(DRBD_AGENTS)), "sbd_header": facts.uses_sbd}
    for field, (configuration, test) in CONFIGURATIONS.items():
        refusal = node.refusal(field) if is_used.get(field, True) else ""
        if refusal:
            disk = (node.sbd or {}).get("SBD_DEVICE", "").partition(";")[0]
            yield Problem(
                subject=node.node,
                said=f"{configuration} is refused by the program that reads it, so the settings are not checked",
                chain=refusal,
                by_hand=(f"{test.format(disk=disk)}   # on {node.node}, until no error is left",),
            )


@for_each_node("alert_mistakes")
def _check_alert_conf(facts: Facts, node: NodeFacts) -> Iterator[Problem]:
    for mistake in node.alert_mistakes:
        yield Problem(
            subject=node.node,
            said="a line of alert.conf is ignored, so the recipient on that line gets no alerts",
            chain=mistake,
            by_hand=("correct the line on that node, until kvmha alerts reports no mistake",),
        )


RULES = in_area(
    "hosts",
    Rule(
        id="alert-conf",
        severity=ERROR,
        needs=(NODES,),
        find=_check_alert_conf,
        looks_at="The lines of /etc/kvmha/alert.conf on each node.",
        why="A wrong recipient goes unnoticed until an alert is lost.",
    ),
    Rule(
        id="configuration-refused",
        severity=ERROR,
        needs=(NODES,),
        find=_check_configuration_refused,
        looks_at="What corosync, drbdadm and sbd say about their own configuration on each node.",
        why="The program keeps its old configuration, and fails at its next start.",
    ),
    Rule(
        id="clock",
        severity=WARNING,
        needs=(NODES,),
        find=_check_clock,
        looks_at="That the clock of each node is synchronised.",
        why="Times of failures, tickets and logs are compared between nodes.",
    ),
    Rule(
        id="power-key",
        severity=WARNING,
        needs=(NODES,),
        find=_check_power_key,
        looks_at="What logind and acpid do when the power button is pressed.",
        why="Many controllers switch a node off by pressing the button, and fencing must be immediate.",
    ),
    Rule(
        id="libvirt-guests",
        severity=ERROR,
        needs=(NODES,),
        find=_check_libvirt_guests,
        looks_at="libvirt-guests.service.",
        why="Only the cluster may start and stop the guests.",
    ),
    Rule(
        id="shutdown-order",
        severity=ERROR,
        needs=(NODES,),
        find=_check_shutdown_order,
        looks_at="That pacemaker.service starts after libvirt's daemons.",
        why="systemd stops services in reverse order, and Pacemaker needs libvirt to stop the guests.",
    ),
    Rule(
        id="cluster-not-enabled",
        severity=NOTE,
        needs=(NODES,),
        find=_check_cluster_not_enabled,
        looks_at="That corosync and Pacemaker start at boot.",
        why="A node that rejoins is a spare.",
    ),
    Rule(
        id="cold-start",
        severity=WARNING,
        blocks=(PROTECTION,),
        needs=(NODES,),
        find=_check_cold_start,
        looks_at="That corosync and Pacemaker start at boot on enough nodes for a quorum.",
        why="Otherwise all guests wait for an administrator after a blackout.",
    ),
    Rule(
        id="two-libvirts",
        severity=ERROR,
        needs=(NODES,),
        find=_check_two_libvirts,
        looks_at="That libvirtd and the modular daemons are not both enabled.",
        why="The daemons share files but do not know of each other.",
    ),
)
