"""What Pacemaker's configuration says, as plain values.

Names follow the schema of the CIB (pacemaker-3.9.rng and its parts, and *Pacemaker Explained*). Roles are spelt as
Pacemaker 2.1 and later do, Promoted and Unpromoted, however the document spells them. Numbers and times stay the text
that was written, because a wrong one must be shown as it is; ``times.py`` reads a time.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import TYPE_CHECKING

from kvmha.policy.cluster.booleans import is_true
from kvmha.record import Record
from kvmha.tools.pacemaker.times import parse_interval_ms

if TYPE_CHECKING:
    from kvmha.policy.cluster.cluster_snapshot import ResourceRole
    from kvmha.tools.pacemaker.cib.holds import CibHold

STONITH = "stonith"
"""The class of fence devices among the agents."""


class Expression(Record):
    """One condition of a rule: its kind, the name of its element, and its attributes without the id."""

    kind: str
    attributes: Mapping[str, str]


class Rule(Record):
    """When something holds: expressions and further rules, joined by ``and`` or ``or``."""

    id: str
    join: str
    score: str = ""
    score_attribute: str = ""
    role: ResourceRole = ""
    expressions: tuple[Expression | Rule, ...]


class OptionSet(Record):
    """One block of names and values; with a rule it holds only where and while the rule does."""

    id: str
    values: Mapping[str, str]
    score: str = ""
    rule: Rule | None = None


class Operation(Record):
    """One operation of a resource. ``options`` is all that has no field: start-delay, OCF_CHECK_LEVEL and the like."""

    id: str = ""
    name: str
    interval: str
    timeout: str = ""
    role: ResourceRole = ""
    on_fail: str = ""
    enabled: str = ""
    options: Mapping[str, str] = {}


class Resource(Record):
    """A primitive, group, clone, bundle or template, with what is inside it.

    The maps hold what the element itself says without conditions; ``Cib.effective`` adds its template and the
    cluster's defaults. ``conditional`` are the blocks with a rule, by the map they belong to.
    """

    id: str
    kind: str = "primitive"
    """primitive, group, clone, bundle or template. The legacy element master is a clone with promotable=true."""
    agent: str = ""
    """class:provider:type or class:type, such as stonith:fence_ipmilan; empty for all but primitives and templates."""
    params: Mapping[str, str] = {}
    meta: Mapping[str, str] = {}
    utilization: Mapping[str, str] = {}
    operations: tuple[Operation, ...] = ()
    children: tuple[Resource, ...] = ()
    parent: str = ""
    """The id of the group, clone or bundle around it, or empty."""
    template: str = ""
    """The id of the template that it is made from, or empty."""
    description: str = ""
    conditional: tuple[tuple[str, OptionSet], ...] = ()
    container: Mapping[str, str] = {}
    """Of a bundle: its attributes as container.image, network.ip-range-start and so on."""
    steering: Mapping[str, str] = {}
    """What ``kvmha.tools.pacemaker.cib.fence_delay`` has laid over the parameters, which are without it."""

    @property
    def is_fence_device(self) -> bool:
        """Whether it is a fence device."""
        return self.agent.startswith(f"{STONITH}:")

    @property
    def is_promotable(self) -> bool:
        """Whether it is a clone whose instances can be promoted."""
        return self.kind == "clone" and is_true(self.meta.get("promotable", ""))


class ResourceSet(Record):
    """Resources that a constraint names together."""

    id: str
    resources: tuple[str, ...]
    sequential: str = ""
    require_all: str = ""
    ordering: str = ""
    action: str = ""
    role: ResourceRole = ""
    score: str = ""
    kind: str = ""


class Location(Record):
    """Where a resource may or prefers to run: by node and score, or by rules; of ``resource``, ``pattern``, or sets."""

    id: str
    resource: str = ""
    pattern: str = ""
    node: str = ""
    score: str = ""
    role: ResourceRole = ""
    discovery: str = ""
    rules: tuple[Rule, ...] = ()
    sets: tuple[ResourceSet, ...] = ()


class Colocation(Record):
    """That one resource runs where another does, or where it does not; or sets of them. No score counts as 0."""

    id: str
    resource: str = ""
    with_resource: str = ""
    score: str = ""
    role: ResourceRole = ""
    with_role: ResourceRole = ""
    influence: str = ""
    node_attribute: str = ""
    sets: tuple[ResourceSet, ...] = ()

    @property
    def is_on_any_node(self) -> bool:
        """Tell whether the other resource may run anywhere: all nodes of a cluster have the same ``#kind``."""
        return self.node_attribute == "#kind"


class Order(Record):
    """That one action follows another. Where nothing is said, ``kind`` is Mandatory and the actions are start."""

    id: str
    first: str = ""
    then: str = ""
    first_action: str = ""
    then_action: str = ""
    kind: str = ""
    score: str = ""
    """The older spelling of kind: 0 is Optional, all else is Mandatory."""
    symmetrical: str = ""
    require_all: str = ""
    sets: tuple[ResourceSet, ...] = ()


class Ticket(Record):
    """That a resource runs only at the site that has a ticket."""

    id: str
    resource: str = ""
    role: ResourceRole = ""
    ticket: str
    loss_policy: str = ""
    sets: tuple[ResourceSet, ...] = ()


class FencingLevel(Record):
    """The devices that are tried together, in the turn of ``index``, for a node."""

    id: str
    target: str
    """The node's name; what stands behind ``pattern:`` or ``attribute:`` (as name=value) where it is not one node."""
    index: str
    devices: tuple[str, ...]


class Recipient(Record):
    """To whom an alert goes."""

    id: str
    value: str
    params: Mapping[str, str] = {}
    meta: Mapping[str, str] = {}


class Alert(Record):
    """A program that is told of events. ``events`` are the kinds selected; none means all but attributes."""

    id: str
    path: str
    description: str = ""
    params: Mapping[str, str] = {}
    meta: Mapping[str, str] = {}
    events: tuple[str, ...] = ()
    recipients: tuple[Recipient, ...] = ()


class Tag(Record):
    """A name for several things."""

    id: str
    references: tuple[str, ...]


class Node(Record):
    """A node as the configuration knows it, with its permanent attributes."""

    id: str
    name: str
    kind: str = ""
    """member, remote or ping; empty counts as member."""
    attributes: Mapping[str, str]
    utilization: Mapping[str, str]


class Unread(Record):
    """A part of the document that this reader does not know: where it is, and its text."""

    place: str
    text: str


class Cib(Record):
    """The whole configuration."""

    attributes: Mapping[str, str]
    """Those of the root: epoch, admin_epoch, num_updates, validate-with, crm_feature_set, have-quorum, dc-uuid..."""
    properties: Mapping[str, str]
    """Cluster properties that hold without conditions, of all sets but kvmha's own; cib-bootstrap-options counts first.

    Under the names that every release takes, whatever the newer ones are.
    """
    property_sets: tuple[OptionSet, ...]
    resource_defaults: Mapping[str, str]
    resource_default_sets: tuple[OptionSet, ...]
    operation_defaults: Mapping[str, str]
    operation_default_sets: tuple[OptionSet, ...]
    nodes: tuple[Node, ...]
    resources: tuple[Resource, ...]
    """What stands at the top: those in groups and clones are their children. Templates are not among them."""
    templates: tuple[Resource, ...]
    locations: tuple[Location, ...]
    holds: tuple[CibHold, ...]
    """What those of the locations say that kvmha has set for a time."""
    colocations: tuple[Colocation, ...]
    orders: tuple[Order, ...]
    tickets: tuple[Ticket, ...]
    levels: tuple[FencingLevel, ...]
    alerts: tuple[Alert, ...]
    tags: tuple[Tag, ...]
    unread: tuple[Unread, ...]

    @property
    def unknown(self) -> tuple[Unread, ...]:
        """The unread parts that may change what the scheduler does; ACLs do not."""
        return tuple(part for part in self.unread if part.place != "acls")

    def walk(self) -> Iterator[Resource]:
        """Yield all resources, parents before their children, without templates."""
        waiting = list(reversed(self.resources))
        while waiting:
            resource = waiting.pop()
            yield resource
            waiting.extend(reversed(resource.children))

    def primitives(self) -> tuple[Resource, ...]:
        """Return all primitives, wherever they stand."""
        return self._primitives

    # With thousands of resources these three are asked for by everyone who reads the configuration.

    @cached_property
    def _primitives(self) -> tuple[Resource, ...]:
        return tuple(resource for resource in self.walk() if resource.kind == "primitive")

    @cached_property
    def _by_id(self) -> dict[str, Resource]:
        resources: dict[str, Resource] = {}
        for resource in self.walk():
            resources.setdefault(resource.id, resource)
        return resources

    @cached_property
    def _effective(self) -> dict[int, tuple[Resource, Resource]]:
        """By the identity of a resource, itself, so that nobody else gets that identity, and what came of it."""
        return {}

    def resource(self, name: str) -> Resource | None:
        """Return the resource of that id, or None."""
        return self._by_id.get(name)

    def effective(self, resource: Resource) -> Resource:
        """Return a resource with what its template and the defaults add: the element, its template, then the defaults.

        Meta attributes of groups and clones reach their members; an operation of the template is there unless the
        resource has one of that name and interval.
        """
        cached = self._effective.get(id(resource))
        if cached is None:
            cached = self._effective[id(resource)] = resource, self._completed(resource)
        return cached[1]

    def _completed(self, resource: Resource) -> Resource:
        template = next((each for each in self.templates if resource.template and each.id == resource.template), None)
        around = []
        parent = self.resource(resource.parent) if resource.parent else None
        while parent is not None:
            around.append(parent.meta)
            parent = self.resource(parent.parent) if parent.parent else None
        own = [resource, template] if template is not None else [resource]
        own_operations = {(op.name, parse_interval_ms(op.interval)) for op in resource.operations}
        inherited = template.operations if template is not None else ()
        return resource.replace(
            agent=resource.agent or (template.agent if template is not None else ""),
            params=merge_values(*(source.params for source in own)),
            meta=merge_values(*(source.meta for source in own), *around, self.resource_defaults),
            utilization=merge_values(*(source.utilization for source in own)),
            operations=(
                *resource.operations,
                *(op for op in inherited if (op.name, parse_interval_ms(op.interval)) not in own_operations),
            ),
        )

    def operation(self, resource: Resource, name: str, interval: str = "0s") -> Operation | None:
        """Return an operation as it would be executed, its timeout filled in from the defaults; None if not there."""
        for op in self.effective(resource).operations:
            if op.name == name and parse_interval_ms(op.interval) == parse_interval_ms(interval):
                return op.replace(timeout=op.timeout or self.operation_defaults.get("timeout", ""))
        return None


def merge_values(*maps: Mapping[str, str]) -> dict[str, str]:
    """Join maps; the first that has a name gives its value."""
    values: dict[str, str] = {}
    for mapping in maps:
        for name, value in mapping.items():
            values.setdefault(name, value)
    return values
