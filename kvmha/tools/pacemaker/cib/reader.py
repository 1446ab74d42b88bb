"""Read the XML of a CIB into records; elements that it does not know are collected."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from kvmha.policy.cluster.scores import parse_score
from kvmha.policy.guests.guest_state import WAIT_META
from kvmha.tools.pacemaker.cib import history_marks, holds
from kvmha.tools.pacemaker.cib.editor import find_configuration, read_attributes
from kvmha.tools.pacemaker.cib.fence_delay import BLOCK_SUFFIX
from kvmha.tools.pacemaker.cib.properties import effective_properties
from kvmha.tools.pacemaker.cib.records import (
    Alert,
    Cib,
    Colocation,
    Expression,
    FencingLevel,
    Location,
    Node,
    Operation,
    OptionSet,
    Order,
    Recipient,
    Resource,
    ResourceSet,
    Rule,
    Tag,
    Ticket,
    Unread,
    merge_values,
)
from kvmha.tools.pacemaker.cib.values import current_role_name

if TYPE_CHECKING:
    from kvmha.tools.pacemaker.cib import Element

OPERATION_FIELDS = ("name", "interval", "timeout", "role", "on-fail", "enabled")
CONTAINERS = ("docker", "podman", "rkt")
BLOCKS = {"instance_attributes": "params", "meta_attributes": "meta", "utilization": "utilization"}
RESOURCES = ("primitive", "template", "group", "clone", "master", "bundle")
CONSTRAINTS = ("rsc_location", "rsc_colocation", "rsc_order", "rsc_ticket")
EXPRESSIONS = ("expression", "date_expression", "rsc_expression", "op_expression")
SECTIONS = (
    "crm_config",
    "rsc_defaults",
    "op_defaults",
    "nodes",
    "resources",
    "constraints",
    "fencing-topology",
    "alerts",
    "tags",
)
OWN_BLOCKS = "kvmha-"
"""How the ids of the blocks begin that only kvmha reads (own_properties): they are not properties of the cluster,
and one of them holds the guests' passwords."""

# What is read where it is needed, and so no surprise below these elements.
READ_ELSEWHERE = {
    **dict.fromkeys(("cluster_property_set", "meta_attributes", "instance_attributes", "utilization"), ("rule",)),
    **dict.fromkeys(CONSTRAINTS, ("rule", "lifetime")),
}


class Reader:
    """Reads each element once; ``text_of`` turns one back into text."""

    def __init__(self, root: Element, text_of: Callable[[Element], str]) -> None:
        self.root = root
        self.text_of = text_of
        self.ids: dict[str, Element] = {}
        for element in find_configuration(root).iter("*"):
            self.ids.setdefault(element.get("id", ""), element)
        self.unread: list[Unread] = []

    def resolve_reference(self, element: Element) -> Element:
        """Return the element that an id-ref means, else the element itself."""
        reference = element.get("id-ref")
        return self.ids.get(reference, element) if reference else element

    def cib(self) -> Cib:
        sections = self._sections()
        properties = self._option_sets(sections.get("crm_config"), "cluster_property_set")
        # cib-bootstrap-options always counts first (pe_sort_op_attributes and its kin in Pacemaker's lib/pengine).
        properties.sort(key=lambda block: block.id != "cib-bootstrap-options")
        resource_defaults = self._option_sets(sections.get("rsc_defaults"), "meta_attributes")
        operation_defaults = self._option_sets(sections.get("op_defaults"), "meta_attributes")
        resources = [self.resource(element, "") for element in self.children(sections.get("resources"), RESOURCES)]
        limits: dict[str, list[Element]] = {name: [] for name in CONSTRAINTS}
        for element in self.children(sections.get("constraints"), CONSTRAINTS):
            limits[element.tag].append(element)
        return Cib(
            attributes=read_attributes(self.root),
            properties=effective_properties(
                _values_without_rule([block for block in properties if not block.id.startswith(OWN_BLOCKS)])
            ),
            property_sets=tuple(properties),
            resource_defaults=_values_without_rule(resource_defaults),
            resource_default_sets=tuple(resource_defaults),
            operation_defaults=_values_without_rule(operation_defaults),
            operation_default_sets=tuple(operation_defaults),
            nodes=tuple(self._node(element) for element in self.children(sections.get("nodes"), ("node",))),
            resources=tuple(resource for resource in resources if resource.kind != "template"),
            templates=tuple(resource for resource in resources if resource.kind == "template"),
            locations=tuple(_parse_location(self, element) for element in limits["rsc_location"]),
            holds=holds.read(self.root),
            colocations=tuple(_parse_colocation(self, element) for element in limits["rsc_colocation"]),
            orders=tuple(_parse_order(self, element) for element in limits["rsc_order"]),
            tickets=tuple(_parse_ticket(self, element) for element in limits["rsc_ticket"]),
            levels=tuple(
                _fencing_level(element)
                for element in self.children(sections.get("fencing-topology"), ("fencing-level",))
            ),
            alerts=tuple(self._alert(element) for element in self.children(sections.get("alerts"), ("alert",))),
            tags=tuple(self._tag(element) for element in self.children(sections.get("tags"), ("tag",))),
            unread=tuple(self.unread),
        )

    def _sections(self) -> dict[str, Element]:
        configuration = self.root.find("configuration")
        return {section.tag: section for section in self.children(configuration, SECTIONS)}

    def children(self, parent: Element | None, tags: Iterable[str]) -> list[Element]:
        """Return the child elements of these names, references followed; others are noted as not read."""
        children: list[Element] = []
        if parent is None:
            return children
        for child in parent.iterchildren("*"):
            if child.tag in tags:
                children.append(self.resolve_reference(child))
            elif child.tag not in READ_ELSEWHERE.get(parent.tag, ()):
                self._note_unread(child)
        return children

    def _note_unread(self, element: Element) -> None:
        path = [ancestor.get("id") or ancestor.tag for ancestor in (element, *element.iterancestors())]
        place = "/".join(reversed([element.tag, *path[1:-2]]))
        self.unread.append(Unread(place=place, text=self.text_of(element).strip()))

    # ---------------------------------------------------------- names and values

    def _option_sets(self, parent: Element | None, tag: str) -> list[OptionSet]:
        """Return the blocks of one kind below an element, that which counts first at the front."""
        elements = [] if parent is None else list(parent.iterchildren(tag))
        if parent is not None and parent.tag in ("crm_config", "rsc_defaults", "op_defaults"):
            self.children(parent, (tag,))
        blocks = [self._option_set(self.resolve_reference(element)) for element in elements]
        blocks.sort(key=lambda block: -(parse_score(block.score) or 0))
        return blocks

    def _option_set(self, element: Element) -> OptionSet:
        values: dict[str, str] = {}
        renamed: dict[str, str] = {}
        for pair in element.iterchildren("*"):
            if pair.tag != "nvpair":
                if pair.tag not in READ_ELSEWHERE.get(element.tag, ()):
                    self._note_unread(pair)
                continue
            aimed = self.resolve_reference(pair)
            values.setdefault(aimed.get("name", ""), aimed.get("value", ""))
            # A reference may give the value of another pair a name of its own.
            if aimed is not pair and pair.get("name"):
                renamed[pair.get("name", "")] = aimed.get("value", "")
        values.update(renamed)
        rule = element.find("rule")
        return OptionSet(
            id=element.get("id", ""),
            values=values,
            score=element.get("score", ""),
            rule=None if rule is None else self.rule(rule),
        )

    def rule(self, element: Element) -> Rule:
        element = self.resolve_reference(element)
        expressions: list[Expression | Rule] = []
        for expression in self.children(element, ("rule", *EXPRESSIONS)):
            if expression.tag == "rule":
                expressions.append(self.rule(expression))
                continue
            attributes = {name: value for name, value in read_attributes(expression).items() if name != "id"}
            for child in expression.iterchildren("*"):
                inner = {f"{child.tag}.{name}": value for name, value in read_attributes(child).items()}
                attributes.update({name: value for name, value in inner.items() if not name.endswith(".id")})
            expressions.append(Expression(kind=expression.tag, attributes=attributes))
        return Rule(
            id=element.get("id", ""),
            join=element.get("boolean-op", "and"),
            score=element.get("score", ""),
            score_attribute=element.get("score-attribute", ""),
            role=current_role_name(element.get("role", "")),
            expressions=tuple(expressions),
        )

    # ----------------------------------------------------------------- resources

    def resource(self, element: Element, parent: str) -> Resource:
        """Read a resource with what is inside it; ``parent`` is the id around it, or empty."""
        kind = "clone" if element.tag == "master" else element.tag
        name = element.get("id", "")
        own = {field: self._option_sets(element, tag) for tag, field in BLOCKS.items()}
        children = []
        operations = []
        container = {}
        for child in self.children(element, (*RESOURCES, "operations", *CONTAINERS, "network", "storage", *BLOCKS)):
            if child.tag in RESOURCES:
                children.append(self.resource(child, name))
            elif child.tag == "operations":
                operations += [self._operation(op) for op in self.children(child, ("op",))]
            elif child.tag not in BLOCKS:
                container.update(_flatten_container(child))
        steering = [block for block in own["params"] if block.id.endswith(BLOCK_SUFFIX)]
        meta = _values_without_rule(own["meta"])
        if element.tag == "master":
            meta["promotable"] = "true"
        return Resource(
            id=name,
            kind=kind,
            agent=":".join(filter(None, (element.get("class"), element.get("provider"), element.get("type")))),
            params=_values_without_rule([block for block in own["params"] if block not in steering]),
            meta=meta,
            utilization=_values_without_rule(own["utilization"]),
            operations=tuple(operations),
            children=tuple(children),
            parent=parent,
            template=element.get("template", ""),
            description=element.get("description", ""),
            conditional=tuple((field, block) for field, blocks in own.items() for block in blocks if block.rule),
            container=container,
            steering=_values_without_rule(steering),
        )

    def _operation(self, element: Element) -> Operation:
        fixed = (*OPERATION_FIELDS, "id", "description")
        options = {name: value for name, value in read_attributes(element).items() if name not in fixed}
        if element.get("description") == WAIT_META:
            options["description"] = WAIT_META
        for block in self.children(element, ("instance_attributes", "meta_attributes")):
            if not block.get("id", "").startswith(history_marks.PREFIX):
                options.update(self._option_set(block).values)
        # Operations once kept their fields among their meta attributes as well, where the attributes win.
        fields = {name: element.get(name) or options.pop(name, "") for name in OPERATION_FIELDS}
        return Operation(
            id=element.get("id", ""),
            name=fields["name"],
            interval=fields["interval"] or "0",
            timeout=fields["timeout"],
            role=current_role_name(fields["role"]),
            on_fail=fields["on-fail"],
            enabled=fields["enabled"],
            options=options,
        )

    def _node(self, element: Element) -> Node:
        option_sets = {tag: self._option_sets(element, tag) for tag in ("instance_attributes", "utilization")}
        return Node(
            id=element.get("id", ""),
            name=element.get("uname", ""),
            kind=element.get("type", ""),
            attributes=_values_without_rule(option_sets["instance_attributes"]),
            utilization=_values_without_rule(option_sets["utilization"]),
        )

    # ---------------------------------------------------------------------- rest

    def _alert(self, element: Element) -> Alert:
        children = self.children(element, ("instance_attributes", "meta_attributes", "select", "recipient"))
        events = [event.tag for child in children if child.tag == "select" for event in child.iterchildren("*")]
        return Alert(
            id=element.get("id", ""),
            path=element.get("path", ""),
            description=element.get("description", ""),
            params=_values_without_rule(self._option_sets(element, "instance_attributes")),
            meta=_values_without_rule(self._option_sets(element, "meta_attributes")),
            events=tuple(sorted(events)),
            recipients=tuple(
                Recipient(
                    id=child.get("id", ""),
                    value=child.get("value", ""),
                    params=_values_without_rule(self._option_sets(child, "instance_attributes")),
                    meta=_values_without_rule(self._option_sets(child, "meta_attributes")),
                )
                for child in children
                if child.tag == "recipient"
            ),
        )

    def _tag(self, element: Element) -> Tag:
        references = (reference.get("id", "") for reference in self.children(element, ("obj_ref",)))
        return Tag(id=element.get("id", ""), references=tuple(references))


def _parse_location(reader: Reader, element: Element) -> Location:
    """Read an rsc_location."""
    # A lifetime holds the rules in documents of an older schema.
    rules = [
        *element.iterchildren("rule"),
        *(rule for lifetime in element.iterchildren("lifetime") for rule in lifetime),
    ]
    return Location(
        id=element.get("id", ""),
        resource=element.get("rsc", ""),
        pattern=element.get("rsc-pattern", ""),
        node=element.get("node", ""),
        score=element.get("score", ""),
        role=current_role_name(element.get("role", "")),
        discovery=element.get("resource-discovery", ""),
        rules=tuple(reader.rule(rule) for rule in rules),
        sets=_parse_resource_sets(reader, element),
    )


def _parse_colocation(reader: Reader, element: Element) -> Colocation:
    """Read an rsc_colocation."""
    return Colocation(
        id=element.get("id", ""),
        resource=element.get("rsc", ""),
        with_resource=element.get("with-rsc", ""),
        score=element.get("score", ""),
        role=current_role_name(element.get("rsc-role", "")),
        with_role=current_role_name(element.get("with-rsc-role", "")),
        influence=element.get("influence", ""),
        node_attribute=element.get("node-attribute", ""),
        sets=_parse_resource_sets(reader, element),
    )


def _parse_order(reader: Reader, element: Element) -> Order:
    """Read an rsc_order."""
    return Order(
        id=element.get("id", ""),
        first=element.get("first", ""),
        then=element.get("then", ""),
        first_action=element.get("first-action", ""),
        then_action=element.get("then-action", ""),
        kind=element.get("kind", ""),
        score=element.get("score", ""),
        symmetrical=element.get("symmetrical", ""),
        require_all=element.get("require-all", ""),
        sets=_parse_resource_sets(reader, element),
    )


def _parse_ticket(reader: Reader, element: Element) -> Ticket:
    """Read an rsc_ticket."""
    return Ticket(
        id=element.get("id", ""),
        resource=element.get("rsc", ""),
        role=current_role_name(element.get("rsc-role", "")),
        ticket=element.get("ticket", ""),
        loss_policy=element.get("loss-policy", ""),
        sets=_parse_resource_sets(reader, element),
    )


def _parse_resource_sets(reader: Reader, constraint: Element) -> tuple[ResourceSet, ...]:
    return tuple(
        ResourceSet(
            id=resource_set.get("id", ""),
            resources=tuple(ref.get("id", "") for ref in reader.children(resource_set, ("resource_ref",))),
            sequential=resource_set.get("sequential", ""),
            require_all=resource_set.get("require-all", ""),
            ordering=resource_set.get("ordering", ""),
            action=resource_set.get("action", ""),
            role=current_role_name(resource_set.get("role", "")),
            score=resource_set.get("score", ""),
            kind=resource_set.get("kind", ""),
        )
        for resource_set in reader.children(constraint, ("resource_set",))
    )


def _fencing_level(element: Element) -> FencingLevel:
    target = element.get("target", "")
    if element.get("target-pattern"):
        target = f"pattern:{element.get('target-pattern')}"
    elif element.get("target-attribute"):
        target = f"attribute:{element.get('target-attribute')}={element.get('target-value', '')}"
    devices = tuple(device.strip() for device in element.get("devices", "").split(","))
    return FencingLevel(id=element.get("id", ""), target=target, index=element.get("index", ""), devices=devices)


def _flatten_container(element: Element) -> dict[str, str]:
    """Return a bundle's container, network or storage as names with dots."""
    first = "container" if element.tag in CONTAINERS else element.tag
    values = {f"{first}.{name}": value for name, value in read_attributes(element).items()}
    if first == "container":
        values["container.type"] = element.tag
    for child in element.iterchildren("*"):
        inside = f"{first}.{child.get('id') or child.tag}"
        values.update({f"{inside}.{name}": value for name, value in read_attributes(child).items() if name != "id"})
    return values


def _values_without_rule(blocks: list[OptionSet]) -> dict[str, str]:
    return merge_values(*(block.values for block in blocks if block.rule is None))
