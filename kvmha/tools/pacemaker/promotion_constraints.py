"""The constraints that keep a DRBD peer from promotion, read and written by cibadmin."""

from __future__ import annotations

import re

from kvmha.policy.cluster.booleans import is_true
from kvmha.policy.drbd.peer_data import is_same_node
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from xml.etree.ElementTree import Element

    from kvmha.host import Host
    from kvmha.policy.cluster.cluster_snapshot import ResourceRole

ALREADY_EXISTS = (17, 76, 108)
"""Exit codes of cibadmin for a constraint that is there already: CRM_EX_EXISTS of Pacemaker 2 and 3
(crm/common/results.h), and EEXIST as Pacemaker 1.1 has it.
"""

STOPPED_OPERATIONS = (("stop", "0"), ("monitor", "7"), ("monitor", "5"))
"""Last actions, with their exit codes, after which a resource is not on a node."""


class PromotedResource(Record):
    """The resource by which the cluster promotes a DRBD resource."""

    name: str
    """The id that a constraint names: the promotable clone, or the guest; empty if no guest has it."""
    primitive: str
    """The id of the primitive, which is what the cluster reports on."""
    role: ResourceRole = ""
    """``Promoted`` for a clone: it may go on running there, unpromoted."""
    params: dict[str, str] = {}  # noqa: RUF012 (never changed: records are frozen)

    @property
    def is_held(self) -> bool:
        """Whether a guest or a command holds the role; the primitive and the parameters are the plain clone's."""
        return not self.role


class Exclusion(Record):
    """A constraint by which one node keeps another from promotion."""

    identity: str
    resource: str
    node: str
    """The node that may not be promoted, by the cluster's name."""


class Constraints(Record):
    """What the configuration has on one DRBD resource."""

    holder: PromotedResource | None
    exclusions: tuple[Exclusion, ...]
    nodes: tuple[str, ...] = ()
    """The names of all nodes, which alone a constraint can be about."""

    def name_of(self, node: str) -> str:
        """Return the cluster's name for a node that was told with its domain and has none here, or the reverse."""
        same = [name for name in self.nodes if is_same_node(name, node)]
        return same[0] if len(same) == 1 and node not in self.nodes else node

    def between(self, one: str, other: str) -> Exclusion | None:
        """Return the exclusion that stands between two nodes, whichever is excluded."""
        return next((exclusion for exclusion in self.exclusions if exclusion.node in (one, other)), None)


def query_argv() -> tuple[str, ...]:
    """Return the whole configuration."""
    return ("cibadmin", "--query")


def query_node_argv(node: str) -> tuple[str, ...]:
    """Return another node's own copy of the constraints (cibadmin(8), --node)."""
    return ("cibadmin", "--query", "--node", node, "--scope", "constraints")


def query_status_argv() -> tuple[str, ...]:
    """Return what the nodes have reported of themselves since the cluster began."""
    return ("cibadmin", "--query", "--scope", "status")


def parse_absent_nodes(xml: str, resource: str) -> tuple[str, ...]:
    """Return the nodes that left in order, were fenced, or were confirmed to be off, and left no such resource running.

    A node that was not seen since the cluster began has no state at all. One whose Pacemaker was stopped while the
    resource was unmanaged left it running (seen with 2.1.5).
    """
    from xml.etree import ElementTree

    absent = []
    for state in ElementTree.fromstring(xml).iter("node_state"):
        history = (entry for entry in state.iter("lrm_resource") if entry.get("id") == resource)
        is_stopped = all(map(_is_stopped, history))
        # The state of a remote node says nothing of what is expected of it.
        if is_stopped and (state.get("expected") == "down" or state.get("remote_node") == "true"):
            absent.append(state.get("uname", ""))
    return tuple(absent)


def _is_stopped(history: Element) -> bool:
    last = _last_operation(history)
    if last is None:
        # Of a resource that a probe has found running, an election may leave only the recurring monitor.
        return history.find("lrm_rsc_op[@operation='monitor']") is None
    return (last.get("operation"), last.get("rc-code")) in STOPPED_OPERATIONS


def parse_probe_reasons(xml: str, resource: str) -> dict[str, str]:
    """Return why the probes of a resource answered "not installed", by node."""
    from xml.etree import ElementTree

    return {
        state.get("uname", ""): op.get("exit-reason", "")
        for state in ElementTree.fromstring(xml).iter("node_state")
        for op in state.iterfind(f"lrm/lrm_resources/lrm_resource[@id='{resource}']/lrm_rsc_op")
        if (op.get("operation"), op.get("interval", "0"), op.get("rc-code")) == ("monitor", "0", "5")
    }


def create_argv(*constraints: str) -> tuple[str, ...]:
    """Add all constraints or none. One of the same id makes it fail, so of two nodes only the first excludes."""
    xml = constraints[0] if len(constraints) == 1 else f"<constraints>{''.join(constraints)}</constraints>"
    return ("cibadmin", "--create", "--sync-call", "--scope", "constraints", "--xml-text", xml)


def delete_argv(identity: str) -> tuple[str, ...]:
    """Remove a constraint, whatever is inside."""
    return ("cibadmin", "--delete", "--sync-call", "--xml-text", f'<rsc_location id="{identity}"/>')


def read(host: Host, resource: str, *, timeout: float) -> Constraints:
    """Return what the configuration has on a DRBD resource. Raises CommandError."""
    return parse(host.run(*query_argv(), timeout=timeout).out, resource)


def exclusion_id(resource: str, one: str, other: str) -> str:
    """Return the id of the constraint between two nodes: the same for both, so that only one can be there."""
    names = "-".join(sorted((one, other)))
    # Ids are XML names, which have letters, digits and these three marks.
    return re.sub(r"[^A-Za-z0-9._-]", ".", f"drbd-fence-{resource}-{names}")


def exclusion_xml(resource: str, holder: PromotedResource, *, own: str, peer: str) -> str:
    """Return the constraint by which ``own`` keeps ``peer`` from promotion."""
    from xml.etree.ElementTree import Element, SubElement, tostring

    name = exclusion_id(resource, own, peer)
    # One that matches no resource still tells the peer's handler that its node is excluded.
    location = Element("rsc_location", {"id": name, **({"rsc": holder.name} if holder.name else {"rsc-pattern": "^$"})})
    rule = SubElement(location, "rule", id=f"{name}-rule", score="-INFINITY")
    if holder.role:
        rule.set("role", holder.role)
    SubElement(rule, "expression", id=f"{name}-expr", attribute="#uname", operation="eq", value=peer, type="string")
    return tostring(location, encoding="unicode")


def parse(xml: str, resource: str) -> Constraints:
    """Read cibadmin's answer. Raises ValueError if it cannot be parsed."""
    return parse_each(xml, [resource])[resource]


def parse_each(xml: str, resources: Iterable[str]) -> dict[str, Constraints]:
    """Read it for several DRBD resources. Raises ValueError."""
    from xml.etree import ElementTree

    try:
        root = ElementTree.fromstring(xml)
    except ElementTree.ParseError as error:
        raise ValueError(f"cibadmin printed no XML: {error}") from None
    return {resource: _find_constraints(root, resource) for resource in resources}


def _find_constraints(root: Element, resource: str) -> Constraints:
    prefix = exclusion_id(resource, "", "").rstrip("-") + "-"
    exclusions = []
    for location in root.iter("rsc_location"):
        name = location.get("id", "")
        if name.startswith(prefix):
            nodes = [term.get("value", "") for term in location.iter("expression") if term.get("operation") == "eq"]
            exclusions += [Exclusion(identity=name, resource=location.get("rsc", ""), node=node) for node in nodes[:1]]
    holders = list(_promoted_resources(root, resource))
    holder = holders[0] if holders else _find_held(root, resource)
    names = {holder.name for holder in holders}
    nodes = [node.get("uname", "") for node in root.iterfind(".//nodes/node")]
    # Another resource's name may begin with this one's.
    ids = {exclusion_id(resource, one, other) for one in nodes for other in nodes}
    return Constraints(
        holder=holder,
        exclusions=tuple(each for each in exclusions if not holder or each.resource in names or each.identity in ids),
        nodes=tuple(nodes),
    )


def _last_operation(history: Element) -> Element | None:
    """Return a node's last operation on a resource, but for recurring monitors; a pending one has the call id -1.

    The entry ``_last_0`` may be older: Pacemaker 2.1.5 keeps migrate_to and migrate_from in entries of their own.
    """

    def order(operation: Element) -> float:
        call_id = operation.get("call-id", "")
        return int(call_id) if call_id.isdecimal() else float("inf")

    operations = (op for op in history.iter("lrm_rsc_op") if op.get("interval", "0") == "0")
    return max((op for op in operations if op.get("operation") != "notify"), key=order, default=None)


def _promoted_resources(root: Element, resource: str) -> Iterator[PromotedResource]:
    """Yield each promotable clone of an agent that names a DRBD resource."""
    for clone in [*root.iter("clone"), *root.iter("master")]:
        is_promotable = clone.tag == "master" or is_true(_option_values(clone, "meta_attributes").get("promotable", ""))
        if is_promotable:
            for primitive in clone.iter("primitive"):
                params = _option_values(primitive, "instance_attributes")
                if params.get("drbd_resource") == resource:
                    yield PromotedResource(
                        name=clone.get("id", ""), primitive=primitive.get("id", ""), role="Promoted", params=params
                    )


def _find_held(root: Element, resource: str) -> PromotedResource | None:
    """Return the plain clone of a DRBD resource, under the name of the guest that holds its Primary role."""
    primitives = [(each, _option_values(each, "instance_attributes")) for each in root.iter("primitive")]
    guests = (each.get("id", "") for each, params in primitives if resource in params.get("drbd_resources", "").split())
    for primitive, params in primitives:
        is_replica = (primitive.get("provider"), primitive.get("type")) == ("kvmha", "DRBD")
        if is_replica and params.get("drbd_resource") == resource:
            return PromotedResource(name=next(guests, ""), primitive=primitive.get("id", ""), params=params)
    return None


def _option_values(element: Element, kind: str) -> dict[str, str]:
    pairs = (pair for block in element.findall(kind) for pair in block.iter("nvpair"))
    return {pair.get("name", ""): pair.get("value", "") for pair in pairs}
