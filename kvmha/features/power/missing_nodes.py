"""The nodes that are not members of corosync, and their power; all of it works while Pacemaker does not run."""

from __future__ import annotations

from kvmha.cluster.facts import facts_from_files, fence_levels
from kvmha.cluster.facts.records import FenceDevice
from kvmha.cluster.state import fence_trials
from kvmha.cluster.state.cluster_source import QUERY_TIMEOUT_S, read_text_file
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.nodes.members import read_node_names
from kvmha.policy.fencing.fencing_levels import UNKNOWN
from kvmha.policy.fencing.fencing_proof import OFF, ON
from kvmha.remedy import about
from kvmha.tools.corosync import corosync_conf, corosync_quorumtool
from kvmha.tools.corosync.corosync_quorumtool import Votes
from kvmha.tools.fencing.fence_agent import STATUS
from kvmha.tools.pacemaker import CIB_FILE, cib

DEVICE_ERRORS = (CommandError, OSError, ValueError)


class NoDeviceAnswers(UserError):
    """No fence device tells whether a node has power."""


class ClusterNodes:
    """The nodes of this host's cluster. Raises UserError on a host without one."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self.names = read_node_names(host)
        self.here = own_name(host, self.names)
        if self.here not in self.names:
            raise UserError(
                about(self.here, f"this host is not a node of the cluster (nodes: {', '.join(self.names)})")
            )
        try:
            configuration = LiveCluster(host).text
        except CommandError:
            configuration = read_text_file(host, CIB_FILE)
        self.facts = facts_from_files(conf=read_text_file(host, corosync_conf.PATH), cib=configuration)

    def query_votes(self) -> Votes | None:
        """Return what corosync counts; None where it does not run."""
        try:
            return corosync_quorumtool.query(self._host, timeout=QUERY_TIMEOUT_S)
        except CommandError:
            return None

    def find_members(self, votes: Votes | None) -> tuple[str, ...]:
        """Return the nodes that have these votes."""
        if votes is None or self.facts.ring is None:
            return ()
        known = {word for member in votes.members for word in (member.id, member.name)}
        nodes = zip(self.names, self.facts.ring.nodes)
        return tuple(name for name, node in nodes if known & {name, str(node.nodeid)})

    def query_members(self) -> tuple[str, ...]:
        """Return the members of corosync; none where it does not run."""
        return self.find_members(self.query_votes())

    def find_in_standby_or_maintenance(self) -> set[str]:
        """Return the nodes in standby or maintenance: somebody may be working on the open machine."""
        nodes = self.facts.cib.nodes if self.facts.cib is not None else ()
        states = ("standby", "maintenance")
        return {node.name for node in nodes if any(cib.is_true(node.attributes.get(s, ""), False) for s in states)}

    def query_power(self, node: str, *, limit_s: float = 0.0) -> tuple[str, tuple[FenceDevice, ...]]:
        """Return a node's power, on, off or mixed, by the first level of devices that answers, and those devices.

        ``limit_s`` shortens the wait for each device. Raises NoDeviceAnswers.
        """
        errors = []
        for level in fence_levels.list_levels(self.facts, node, users=(self.here,)):
            # A device that is not known to switch may have the host's other cable.
            if level.switches and not level.of_kind(UNKNOWN):
                devices = fence_levels.get_configured(self.facts, level.switches)
                try:
                    power = fence_trials.switch_devices(self._host, self.facts, devices, node, STATUS, limit_s=limit_s)
                    return power, devices
                except DEVICE_ERRORS as error:
                    errors.append(f"{devices[0].id}: {error}")
        raise NoDeviceAnswers(
            about(node, f"no fence device reports its power state ({'; '.join(errors) or 'none switches it'})")
        )

    def switch(self, node: str, wanted: str, *, is_dry_run: bool = False, query_limit_s: float = 0.0) -> bool:
        """Bring a node's power to on or off; tell whether that needs a switch. Raises NoDeviceAnswers, UserError."""
        assert wanted in (ON, OFF)
        power, devices = self.query_power(node, limit_s=query_limit_s)
        if power == wanted or is_dry_run:
            return power != wanted
        try:
            fence_trials.switch_devices(self._host, self.facts, devices, node, wanted)
            power = fence_trials.switch_devices(self._host, self.facts, devices, node, STATUS)
        except DEVICE_ERRORS as error:
            raise UserError(about(node, f"{devices[0].id} cannot switch it {wanted}: {error}")) from None
        if power != wanted:
            raise UserError(about(node, f"{devices[0].id} has switched it {wanted}, but reports it as {power}"))
        return True
