"""crm_mon: what the cluster says of its nodes and resources."""

from __future__ import annotations

from kvmha.record import Record
from kvmha.tools.pacemaker.stonith_admin import LOST_NODE_TAG

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Literal
    from xml.etree.ElementTree import Element

    from kvmha.host import Host
    from kvmha.policy.cluster.cluster_snapshot import PendingAction, ShownRole

    FencingStatus = Literal["success", "failed", "pending", ""]

ARGV = ("crm_mon", "--one-shot", "--inactive", "--output-as=xml")
"""All nodes and all resources, also those that do not run (crm_mon(8))."""

_ROLES_BY_TASK: dict[str, PendingAction] = {
    "start": "Starting",
    "stop": "Stopping",
    "migrate_to": "Migrating",
    "migrate_from": "Migrating",
    "promote": "Promoting",
    "demote": "Demoting",
}

PENDING_ROLES = frozenset(_ROLES_BY_TASK.values())
"""What crm_mon writes in place of a role while such an action runs; as pending it knows monitors alone
(native_pending_state and native_pending_task in Pacemaker's lib/pengine/native.c)."""

CLUSTER_CLIENTS = {"pacemaker-controld", LOST_NODE_TAG}
"""In the names of those who request the fencings that the scheduler wants. stonith_admin's is ``(null).TAG.PID``."""

NO_CLUSTER = "no cluster answers on this node"

DISCONNECTED = 102
"""crm_mon's exit code where no cluster answers (CRM_EX_DISCONNECT in Pacemaker's crm/common/results.h)."""


class NodeStatus(Record):
    """A node as the cluster sees it."""

    name: str
    is_online: bool
    is_unclean: bool
    """The cluster has lost it and has not fenced it, or is to fence it; also where fencing is off."""
    is_standby: bool
    is_guest: bool = False
    """A guest of the cluster that is a node itself (a Pacemaker Remote guest node)."""
    attributes: dict[str, str] = {}  # noqa: RUF012 (never changed: records are frozen)
    """Its transient attributes, promotion scores among them."""
    kind: str = ""
    """member or remote, in crm_mon's words."""
    is_maintenance: bool = False
    is_pending: bool = False
    """It has come up and not joined yet."""
    is_dc: bool = False
    is_shutting_down: bool = False

    @property
    def takes_guests(self) -> bool:
        """Whether the cluster may send a guest there."""
        return self.is_online and not (self.is_guest or self.is_standby or self.is_maintenance or self.is_shutting_down)


class ResourceStatus(Record):
    """A primitive resource, and the nodes on which it is active."""

    name: str
    agent: str
    nodes: tuple[str, ...]
    role: ShownRole
    is_failed: bool
    pending: PendingAction = ""
    """What is under way: ``Starting``, ``Migrating`` and the like, ``Monitoring``, empty for nothing.

    On a node that is away nothing is, whatever it had begun.
    """
    is_managed: bool = True
    is_blocked: bool = False
    is_orphaned: bool = False


class FenceEvent(Record):
    """A fencing that is over or under way, as the cluster remembers it."""

    target: str
    action: str
    status: FencingStatus
    """success, failed or pending."""
    completed: str
    """When it ended, as crm_mon writes it; empty while it is under way."""
    is_confirmed_by_hand: bool = False
    """Somebody has said that the node is off; no device has done anything."""
    is_by_cluster: bool = False
    """The cluster has asked for it, as for a lost node; else a person or a program has."""

    @property
    def takes_power(self) -> bool:
        """Tell whether it switches the node off, if only for a moment; the history has switching on as well."""
        return self.action in ("off", "reboot")

    @property
    def has_taken_power(self) -> bool:
        """Tell whether it is over, and the node was off."""
        return self.takes_power and self.status == "success"


class ClusterStatus(Record):
    """One look at the cluster."""

    is_quorate: bool
    nodes: tuple[NodeStatus, ...]
    resources: tuple[ResourceStatus, ...]
    fencings: tuple[FenceEvent, ...] = ()
    not_installed: tuple[tuple[str, str], ...] = ()
    """Nodes and resources whose probe there answered "not installed", which the cluster takes for "not running"."""
    is_fencing_on: bool = True

    @property
    def has_majority(self) -> bool:
        """Whether a change made here lasts: there is quorum, and no lost node may have it too."""
        return self.is_quorate and not any(node.is_unclean for node in self.nodes)

    @property
    def off_nodes(self) -> set[str]:
        """Those that were fenced, or have left in order. One that is only not seen may run guests."""
        if not (self.has_majority and self.is_fencing_on):
            return set()
        return {node.name for node in self.nodes if not (node.is_online or node.is_pending or node.is_maintenance)}

    @property
    def coordinator(self) -> str:
        """The name of the DC; empty while there is none."""
        return next((node.name for node in self.nodes if node.is_dc), "")

    def nodes_of(self, name: str) -> tuple[str, ...]:
        """Return the nodes on which a resource is active; none if there is no such resource."""
        return next((resource.nodes for resource in self.resources if resource.name == name), ())

    def resource(self, name: str) -> ResourceStatus | None:
        """Return the resource of that name, or None."""
        return next((resource for resource in self.resources if resource.name == name), None)

    def losses_of_power(self, name: str) -> tuple[str, ...]:
        """Return when a node was switched off or reset by fencing, as crm_mon writes it."""
        return tuple(
            fencing.completed for fencing in self.fencings if fencing.target == name and fencing.has_taken_power
        )

    def last_fencings(self, status: FencingStatus = "success") -> dict[str, float]:
        """Return by node when a device has last switched it off, or has failed to, in seconds since the epoch."""
        last: dict[str, float] = {}
        for event in self.fencings:
            at = parse_time(event.completed)
            if event.takes_power and event.status == status and not event.is_confirmed_by_hand and at is not None:
                last[event.target] = max(last.get(event.target, 0.0), at)
        return last

    def node(self, name: str) -> NodeStatus | None:
        """Return the node of that name, or None."""
        return next((node for node in self.nodes if node.name == name), None)


def query(host: Host, *, timeout: float) -> ClusterStatus | None:
    """Ask the cluster; None where no cluster answers. Raises CommandError where that cannot be told."""
    done = host.run(*ARGV, timeout=timeout, ok=(0, DISCONNECTED))
    return parse(done.out) if done.rc == 0 else None


def query_again(host: Host, *, timeout: float) -> ClusterStatus:
    """Ask the cluster in the middle of the work. Raises CommandError where no cluster answers."""
    from kvmha.host import CommandError

    status = query(host, timeout=timeout)
    if status is None:
        raise CommandError(ARGV, NO_CLUSTER)
    return status


def query_xml(host: Host, *, timeout: float) -> str:
    """Return its XML without the time of the answer, so that it changes with the cluster alone.

    Raises CommandError, CommandFailed with the code DISCONNECTED where no cluster answers.
    """
    from xml.etree import ElementTree

    xml = host.run(*ARGV, timeout=timeout).out
    try:
        root = ElementTree.fromstring(xml)
    except ElementTree.ParseError:
        return xml
    for summary in root.findall("summary"):
        summary[:] = [part for part in summary if part.tag != "last_update"]
    root[:] = [part for part in root if part.tag != "pacemakerd"]
    return ElementTree.tostring(root, encoding="unicode")


def parse(xml: str) -> ClusterStatus | None:
    """Read crm_mon's XML; None if it cannot be parsed, as while the cluster starts."""
    from xml.etree import ElementTree

    try:
        root = ElementTree.fromstring(xml)
    except ElementTree.ParseError:
        return None
    current = root.find("summary/current_dc")
    # Without a coordinator nobody decides anything, which has the same effect as no quorum.
    return _status(root, is_quorate=current is not None and _is_true(current, "with_quorum"))


def parse_part(xml: str, name: str, *, is_quorate: bool) -> ClusterStatus | None:
    """Read the status that another of Pacemaker's tools prints in crm_mon's form, inside the element of that name.

    Quorum stands nowhere in it. None for a text that has no such part.
    """
    from xml.etree import ElementTree

    try:
        root = ElementTree.fromstring(xml)
    except ElementTree.ParseError:
        return None
    part = root.find(name)
    return None if part is None else _status(part, is_quorate=is_quorate)


def _status(root: Element, *, is_quorate: bool) -> ClusterStatus | None:
    nodes = root.find("nodes")
    if nodes is None:
        return None
    online = {node.get("name", "") for node in nodes.findall("node") if _is_true(node, "online")}
    history = _find_pending(root)
    return ClusterStatus(
        is_quorate=is_quorate,
        nodes=tuple(_node(root, node) for node in nodes.findall("node")),
        # A node may have elements of that name too (what runs on it); the section is where they all are once.
        resources=tuple(
            _resource(resource, online, history)
            for part in root.findall("resources")
            for resource in part.iter("resource")
        ),
        fencings=tuple(
            FenceEvent(
                target=event.get("target", ""),
                action=event.get("action", ""),
                status=_get_state(event, "status"),
                completed=event.get("completed", ""),
                is_confirmed_by_hand=event.get("delegate") == "a human",
                is_by_cluster=not CLUSTER_CLIENTS.isdisjoint(event.get("client", "").split(".")),
            )
            for event in root.iterfind("fence_history/fence_event")
        ),
        not_installed=tuple(
            (node.get("name", ""), resource.get("id", ""))
            for node in root.iterfind("node_history/node")
            for resource in node.iterfind("resource_history")
            if resource.find("operation_history[@task='probe'][@rc='5']") is not None
        ),
        # Pacemaker 3.0.2 calls fencing what was called stonith before.
        is_fencing_on=not any(
            options.get(name) == "false"
            for options in root.iterfind("summary/cluster_options")
            for name in ("stonith-enabled", "fencing-enabled")
        ),
    )


def _node(root: Element, node: Element) -> NodeStatus:
    return NodeStatus(
        name=node.get("name", ""),
        is_online=_is_true(node, "online"),
        is_unclean=_is_true(node, "unclean") or _is_lost(node),
        is_standby=_is_true(node, "standby"),
        is_guest=bool(node.get("id_as_resource")),
        kind=node.get("type", ""),
        is_maintenance=_is_true(node, "maintenance"),
        is_pending=_is_true(node, "pending"),
        is_dc=_is_true(node, "is_dc"),
        is_shutting_down=_is_true(node, "online") and _is_true(node, "shutdown"),
        attributes={
            attribute.get("name", ""): attribute.get("value", "")
            for attributes_of in root.iterfind("node_attributes/node")
            if attributes_of.get("name") == node.get("name")
            for attribute in attributes_of.findall("attribute")
        },
    )


def _is_lost(node: Element) -> bool:
    """Tell whether a node is away that neither left in order nor was fenced.

    Without fencing the scheduler calls such a node offline and clean (determine_online_status_no_fencing in Pacemaker's
    lib/pengine/unpack.c). The controller expects it to be a member all the same, until it leaves or is fenced.
    """
    return not _is_true(node, "online") and _is_true(node, "expected_up")


def _find_pending(root: Element) -> dict[tuple[str, str], PendingAction]:
    """Return by node and resource what the history has under way; empty if a monitor has ended since all other actions.

    Where the first monitor does not return 0 (190 is enough), Pacemaker keeps its result beside the record of the begun
    one, and crm_mon calls the resource "Monitoring" until its next start, whatever else it does (seen with 2.1.5).
    """
    pending: dict[tuple[str, str], PendingAction] = {}
    for node in root.iterfind("node_history/node"):
        for resource in node.iterfind("resource_history"):
            key = (node.get("name", ""), resource.get("id", ""))
            history = resource.findall("operation_history")
            last = max(history, key=_call_number, default=None)
            if last is not None and last.get("task") == "monitor" and _call_number(last) > 0:
                pending[key] = ""
            for operation in history:
                if _call_number(operation) < 0 and (role := _ROLES_BY_TASK.get(operation.get("task", ""))):
                    pending[key] = role
    return pending


def _call_number(operation: Element) -> int:
    """Return the number of an operation on its node; -1 while it runs."""
    call = operation.get("call", "")
    return int(call) if call.isdecimal() else -1


def _get_state(element: Element, name: str) -> Any:
    """Return an attribute that holds a state. A word that its type does not list is kept."""
    return element.get(name, "")


def _resource(resource: Element, online: set[str], history: dict[tuple[str, str], PendingAction]) -> ResourceStatus:
    nodes = [node.get("name", "") for node in resource.findall("node")]
    name = resource.get("id", "").partition(":")[0]
    role: ShownRole = _get_state(resource, "role")
    pending: PendingAction = _get_state(resource, "role" if role in PENDING_ROLES else "pending")
    if pending == "Monitoring":
        # A blocked resource gets no monitor.
        unknown: PendingAction = "" if _is_true(resource, "blocked") else pending
        actions = [history.get((node, name), unknown) for node in nodes]
        pending = max(actions, key=lambda action: (action in PENDING_ROLES, action), default="")
    return ResourceStatus(
        name=resource.get("id", ""),
        # Pacemaker 2.0, and builds for its users, print ocf::kvmha:DRBD.
        agent=resource.get("resource_agent", "").replace("::", ":"),
        nodes=tuple(sorted(nodes)) if _is_true(resource, "active") else (),
        role=role,
        is_failed=_is_true(resource, "failed"),
        pending=pending if online.intersection(nodes) else "",
        is_managed=resource.get("managed") != "false",
        is_blocked=_is_true(resource, "blocked"),
        # Pacemaker 3.0.2 calls removed what was called orphaned before.
        is_orphaned=_is_true(resource, "orphaned") or _is_true(resource, "removed"),
    )


def _is_true(element: Element, attribute: str) -> bool:
    return element.get(attribute) == "true"


def parse_time(text: str) -> float | None:
    """Read a time as crm_mon prints it in XML (2026-11-23 03:24:44Z, with fractions and zones of later versions)."""
    import datetime

    iso_time = text.strip().replace(" ", "T", 1).replace(" ", "")
    iso_time = f"{iso_time[:-1]}+00:00" if iso_time.endswith("Z") else iso_time
    head, dot, tail = iso_time.partition(".")
    if dot:
        digits = tail[: len(tail) - len(tail.lstrip("0123456789"))]
        iso_time = f"{head}.{digits[:6].ljust(6, '0')}{tail[len(digits) :]}"
    try:
        return datetime.datetime.fromisoformat(iso_time).timestamp()
    except ValueError:
        return None
