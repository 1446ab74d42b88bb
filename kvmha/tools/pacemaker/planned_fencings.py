"""The fencings that the scheduler would order now, each as the controller would request it."""

from __future__ import annotations

from xml.etree import ElementTree

from kvmha.host import CommandError
from kvmha.record import Record
from kvmha.tools.pacemaker import crm_simulate, stonith_admin
from kvmha.tools.pacemaker.times import parse_interval_ms

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

TOLERANCE_S = 10
"""A node that was fenced so recently, while the plan was made, is not fenced again."""


class PlannedFencing(Record):
    """One fencing of a transition."""

    node: str
    node_id: str
    """corosync's number of the node; for a remote node its name."""
    action: str
    delay_s: int
    """From priority-fencing-delay. The fencer adds the delays of the device."""
    timeout_s: int

    @property
    def argv(self) -> tuple[str, ...]:
        """The command that requests it, and ends when it is over (stonith_admin(8))."""
        verb = "--reboot" if self.action == "reboot" else "--fence"
        times = ("--timeout", str(self.timeout_s), "--delay", str(self.delay_s), "--tolerance", str(TOLERANCE_S))
        return ("stonith_admin", verb, self.node, *times, "--tag", stonith_admin.LOST_NODE_TAG)


def query(host: Host, *, timeout: float) -> tuple[PlannedFencing, ...]:
    """Ask the scheduler about the live cluster. Raises CommandError, OSError."""
    cib = host.run("cibadmin", "--query", timeout=timeout).out
    with crm_simulate.temporary_folder() as folder:
        graph = f"{folder}/{crm_simulate.GRAPH}"
        argv = (*crm_simulate.PLAN_ARGV, "--save-graph", graph)
        host.run(*argv, given=cib, timeout=timeout, env={"CIB_shadow_dir": folder}, ok=(0, crm_simulate.INCOMPLETE))
        return parse(host.read_bytes(graph, crm_simulate.GRAPH_LIMIT).decode())


def parse(graph: str) -> tuple[PlannedFencing, ...]:
    """Return the fencings of a transition graph that take a node's power. Raises CommandError."""
    try:
        root = ElementTree.fromstring(graph)
    except ElementTree.ParseError as error:
        raise CommandError(("crm_simulate",), f"wrote a transition graph that cannot be parsed: {error}") from None
    # Pacemaker 3.0.2 calls fencing what was called stonith before.
    timeout_ms = parse_interval_ms(root.get("fencing-timeout") or root.get("stonith-timeout") or "") or 0
    return tuple(
        PlannedFencing(
            node=event.get("on_node", ""),
            node_id=event.get("on_node_uuid", ""),
            action=action,
            delay_s=int(attributes.get("CRM_meta_priority_fencing_delay", "0")),
            timeout_s=timeout_ms // 1000 or stonith_admin.REBOOT_LIMIT,
        )
        for event in root.iterfind("synapse/action_set/crm_event[@operation='stonith']")
        for attributes in event.iterfind("attributes")
        if (action := attributes.get("CRM_meta_stonith_action", "")) in ("reboot", "off")
    )
