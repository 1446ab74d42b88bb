"""Restart corosync and Pacemaker on one node after the other, while the guests keep running where they are.

sbd starts only together with them, and corosync reads wait_for_all only when it starts.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence

from kvmha.actions.guest_config import restart_maintenance
from kvmha.cluster.description.configuration.settings import sbd_delay_start_s
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.apply import new_cluster, quorum_device
from kvmha.features.apply.apply_steps import IDLE_TIMEOUT_S, ApplyError
from kvmha.features.apply.host_preparation import HostPreparation
from kvmha.host import CommandError
from kvmha.remedy import advise, join, with_remedy
from kvmha.tools.pacemaker import cib, crm_mon
from kvmha.tools.systemd import systemctl

RESTART = """\
systemctl stop pacemaker || exit
systemctl stop corosync
systemctl start {units}
"""

# sbd is enabled while corosync still runs: another node that has it already is reset if it lacks quorum for long.
# A node whose sbd fails returns without it.
RESTART_WITH_SBD = """\
systemctl stop pacemaker || exit
systemctl --quiet enable sbd
systemctl stop corosync
systemctl start {units} && exit
systemctl --quiet is-active sbd || systemctl --quiet disable sbd
systemctl start {units}
"""

LOCK_MANAGER = "controld"
"""The agent of DLM, which does not outlive corosync."""

POLL_S = 2.0

END_TIMEOUT_S = 60.0


def list_due(hosts: HostPreparation) -> list[str]:
    """Return the nodes that need a restart; this one is the last, as its claims end with its Pacemaker."""
    running = (node for node, survey in hosts.surveys.items() if "corosync" in survey.active)
    due = (node for node in running if _lacks_sbd(hosts, node) or _waits_as_pair(hosts, node))
    return sorted(due, key=lambda node: node == hosts.shell.here)


def _lacks_sbd(hosts: HostPreparation, node: str) -> bool:
    return hosts.description.sbd is not None and "sbd" not in hosts.surveys[node].active


def _waits_as_pair(hosts: HostPreparation, node: str) -> bool:
    """Tell whether a node would keep a pair's wait_for_all: after a moment without quorum it would need its peer."""
    described = hosts.description.quorum
    written = hosts.surveys[node].ring.section("quorum")
    if described.device is None or described.wait_for_all or (written.all("device") and written.is_yes("wait_for_all")):
        return False
    return "WaitForAll" in quorum_device.query_votes(hosts, node).flags


def find_errors(hosts: HostPreparation, live: cib.Cib, status: crm_mon.ClusterStatus) -> Iterator[str]:
    """Yield why the daemons cannot be restarted."""
    if restart_maintenance.is_on(live) and not restart_maintenance.read_mark(live):
        yield "maintenance-mode is set, and the cluster's services need a restart (end the maintenance first)"
    dependent = [resource.id for resource in live.primitives() if resource.agent.endswith(f":{LOCK_MANAGER}")]
    dependent += [node.name for node in status.nodes if node.kind == "remote"]
    if dependent:
        yield f"{', '.join(dependent)}: would not survive a restart of the cluster's services (see docs/fencing.md)"
    sbd = hosts.description.sbd
    # A module is loaded with the hosts' files.
    if sbd is None or sbd.module:
        return
    for node in hosts.shell.names:
        if not hosts.shell.succeeds(node, 'test -e "$1"', sbd.watchdog):
            yield f"{node}: no watchdog {sbd.watchdog} (name its driver in cluster.yaml: sbd.module, such as iTCO_wdt)"


def restart(hosts: HostPreparation, nodes: Sequence[str]) -> None:
    """Restart the daemons of these nodes in maintenance mode, and end that. Raises ApplyError, CommandError."""
    if hosts.options.is_dry_run:
        for node in nodes:
            hosts.announce(f"{_describe(hosts, node)}, in maintenance mode")
        return
    _wait_until_idle(hosts)
    hosts.announce("begin maintenance mode: the guests keep running, and none is recovered")
    mark = restart_maintenance.enter_maintenance(hosts.shell.access)
    try:
        for node in nodes:
            _restart_node(hosts, node)
    except (ApplyError, CommandError, UserError) as error:
        raise ApplyError(join("\n", filter(None, (str(error), _end_maintenance(hosts, mark))))) from None
    if problem := _end_maintenance(hosts, mark):
        raise ApplyError(problem)
    # What a node has published is lost with its Pacemaker, and the timer comes only once an hour.
    hosts.run_on(nodes, "systemctl --no-block start kvmha-start-files.service || :")
    _wait_until_idle(hosts)


def _describe(hosts: HostPreparation, node: str) -> str:
    step = f"restart corosync and Pacemaker on {node}"
    return f"{step}, with sbd" if hosts.description.sbd else step


def _restart_node(hosts: HostPreparation, node: str) -> None:
    shell = hosts.shell
    description = hosts.description
    _wait_until_idle(hosts)
    units = "corosync pacemaker"
    if description.quorum.device:
        units += f" {quorum_device.UNIT}"
        # The nodes that stay need its vote.
        quorum_device.wait_for_vote(hosts)
    if not restart_maintenance.is_on(LiveCluster(shell.host, timeout=shell.timeout_s).records):
        raise ApplyError("somebody has ended the maintenance mode (run this again)")
    hosts.announce(_describe(hosts, node))
    script = (RESTART_WITH_SBD if description.sbd else RESTART).format(units=units)
    words = ("--description=Restart the cluster's services", "sh", "-c", script)
    shell.access.run(node, *systemctl.transient_argv(restart_maintenance.UNIT, *words), timeout=shell.timeout_s)
    delay_s = sbd_delay_start_s(description, description.sbd) if description.sbd else 0
    for _ in shell.host.poll(shell.timeout_s + delay_s, POLL_S * description.timing.patience):
        if not restart_maintenance.is_restarting(shell.access, node):
            break
    else:
        raise ApplyError(
            with_remedy(
                f"{node}: the restart does not end", "see " + advise("systemctl list-jobs", node=node, place="there")
            )
        )
    new_cluster.wait_for_nodes(shell.host, shell.names, patience=description.timing.patience)
    if description.sbd and not shell.succeeds(node, "systemctl --quiet is-active sbd"):
        raise ApplyError(
            with_remedy(
                f"{node}: sbd does not start",
                "see " + advise("journalctl -u sbd", node=node, place="there") + ", then run this again",
            )
        )


def _end_maintenance(hosts: HostPreparation, mark: str) -> str:
    """End the maintenance as soon as that is safe, or return why it goes on."""
    patience = hosts.description.timing.patience
    allows_restart = hosts.options.allows_restart
    with contextlib.suppress(CommandError):
        _wait_until_idle(hosts)
    obstacle = ""
    for _ in hosts.shell.host.poll(END_TIMEOUT_S * patience, POLL_S * patience):
        try:
            obstacle = restart_maintenance.try_to_end(hosts.shell.access, mark, allows_restart=allows_restart)
        except CommandError as error:
            obstacle = str(error)
        if not obstacle:
            hosts.announce("end maintenance mode")
            return ""
    return "the cluster stays in maintenance mode, and recovers no guest: " + obstacle


def _wait_until_idle(hosts: HostPreparation) -> None:
    LiveCluster(hosts.shell.host).wait_until_idle(timeout=IDLE_TIMEOUT_S * hosts.description.timing.patience)
