"""Add a quorum device and sbd to a running cluster, before its configuration relies on them.

Invariant: sbd starts only after the device votes. In a pair without one it resets the node that loses its peer.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from kvmha.actions.command_frame.frame import operate
from kvmha.actions.guest_config import restart_maintenance
from kvmha.cluster.facts.records import GUEST_AGENTS
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.apply import daemon_restart, quorum_device
from kvmha.features.apply.apply_plan import WantedCluster
from kvmha.features.apply.host_preparation import HostPreparation, refuse
from kvmha.nodes import lock
from kvmha.policy.cluster.claims import DRAIN
from kvmha.remedy import advise, with_remedy
from kvmha.store.files import DRILL_LOCK


class NewServices:
    """What the running cluster lacks of the two; usually nothing."""

    def __init__(self, hosts: HostPreparation, wanted: WantedCluster) -> None:
        self._hosts = hosts
        self._wanted = wanted
        self._live = LiveCluster(hosts.shell.host, timeout=wanted.query_timeout_s).records
        self._adds_device = quorum_device.is_missing(hosts)
        self._restarted = daemon_restart.list_due(hosts)
        self._needs_maintenance = bool(self._restarted or restart_maintenance.read_mark(self._live))

    @property
    def is_due(self) -> bool:
        """Whether anything is missing."""
        return self._adds_device or self._needs_maintenance

    @contextlib.contextmanager
    def claim(self, *, is_needed: bool = False) -> Iterator[None]:
        """Refuse a cluster that cannot get them now, and keep other commands from its guests. Raises UserError.

        ``is_needed`` asks for the same, for another change that needs all nodes.
        """
        if not self.is_due and not is_needed:
            yield
            return
        hosts = self._hosts
        guests = [resource.id for resource in self._live.primitives() if resource.agent in GUEST_AGENTS]
        with operate(hosts.shell.host, "cluster setup", *guests, kind=DRAIN, is_dry_run=hosts.options.is_dry_run):
            refuse(self._find_errors())
            yield

    def _find_errors(self) -> Iterator[str]:
        shell = self._hosts.shell
        status = LiveCluster(shell.host, timeout=self._wanted.query_timeout_s).status
        for name in shell.names:
            node = status.node(name)
            if restart_maintenance.is_restarting(shell.access, name):
                yield f"{name}: still restarts its cluster services (run this again in a minute)"
            elif node is None or not node.is_online or node.is_pending or node.is_unclean:
                yield with_remedy(f"{name}: not online, and this change needs all nodes", advise("kvmha cluster start"))
            elif lock.is_held_on(shell.access, name, DRILL_LOCK.path):
                yield f"{name}: a drill or an update runs there (wait for its end)"
        if self._adds_device:
            yield from quorum_device.addition_errors(self._hosts)
        if self._restarted:
            yield from daemon_restart.find_errors(self._hosts, self._live, status)

    def start(self) -> None:
        """Start what is missing; the hosts have their files. Raises ApplyError, CommandError."""
        if self._adds_device:
            quorum_device.add(self._hosts, self._wanted)
        if self._needs_maintenance:
            daemon_restart.restart(self._hosts, self._restarted)
