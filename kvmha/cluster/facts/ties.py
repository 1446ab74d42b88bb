"""What groups, colocations and orders tie together, primitive by primitive.

Clones, sets, tags and templates are resolved as Pacemaker's scheduler does; a contract test compares the two.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import product

from kvmha.policy.cluster.cluster_snapshot import INFINITY, parse_score
from kvmha.tools.pacemaker.cib import Cib, Colocation, Order, Resource, is_true

Action = tuple[str, str]
"""A resource and what it does; in a colocation, the action that gives it its role."""

START = "start"
PROMOTE = "promote"
INVERSE = {START: "stop", "stop": START, PROMOTE: "demote", "demote": PROMOTE}

ACTION_OF_ROLE = {"Promoted": PROMOTE, "Unpromoted": "demote"}


class Ties:
    """The ties of one configuration."""

    def __init__(self, cib: Cib) -> None:
        self._cib = cib
        self._names = resolve_names(cib)
        self._primitives = {each.id for each in cib.primitives()}
        self._with: dict[Action, list[Action]] = {}
        self._after: dict[Action, list[Action]] = {}
        self._named: dict[str, list[str]] = {}
        self._required: dict[Action, list[Action]] = {}
        self.colocated: set[str] = set()
        """The primitives on either side of a mandatory colocation."""
        for resource in cib.walk():
            self._add_resource(resource)
        for colocation in cib.colocations:
            for pair in split_colocation(colocation):
                self._add_colocation(pair)
        for order in cib.orders:
            for first, then in _split_order(order):
                self._add_order(order, first, then)

    def list_primitives(self, name: str) -> list[str]:
        """Return the primitives that a name in a constraint means."""
        return [each for each in self._names.get(name, ()) if each in self._primitives]

    def list_named(self, name: str) -> list[list[str]]:
        """Return the primitives of each resource that a constraint or a group puts directly before a primitive."""
        return [self.list_primitives(each) for each in dict.fromkeys(self._named.get(name, ()))]

    def list_required(self, name: str, action: str) -> tuple[str, ...]:
        """Return what has to be started, or promoted, on any node for a primitive to run; only the direct ones."""
        required = self._required.get((name, START), ())
        return tuple(dict.fromkeys(other for other, done in required if done == action and other != name))

    def list_beside(self, name: str) -> set[str]:
        """Return what has to be active on a primitive's node, through as many steps as it takes."""
        return {other for other, _ in _reach(self._with, (name, START))} - {name}

    def is_beside(self, name: str, other: Action) -> bool:
        """Tell whether a primitive runs only on a node on which another one has that role."""
        own = _reach(self._with, (name, START))
        # Two that follow the same single instance meet there.
        return other in own or any(self.count_instances(each) == 1 for each in own & _reach(self._with, other))

    def is_after(self, then: Action, first: Action) -> bool:
        """Tell whether one action waits for another one of the same transition."""
        return first in _reach(self._after, then)

    def find_outermost(self, name: str) -> Resource:
        """Return the clone or group around a resource, or else the resource itself."""
        resource = self._cib.resource(name)
        assert resource is not None
        return self.find_outermost(resource.parent) if resource.parent else resource

    def count_instances(self, action: Action) -> int:
        """Return on how many nodes at most a primitive has a role; INFINITY for all."""
        clone = self.find_outermost(action[0])
        if clone.kind != "clone":
            return 1
        if action[1] == PROMOTE:
            return parse_score(clone.meta.get("promoted-max", clone.meta.get("master-max", "1"))) or 1
        return parse_score(clone.meta.get("clone-max", "")) or INFINITY

    def _add_resource(self, resource: Resource) -> None:
        if resource.is_promotable:
            for name in self.list_primitives(resource.id):
                self._link(self._with, (name, PROMOTE), (name, START))
                self._link_symmetrically((name, PROMOTE), (name, START))
        if resource.kind != "group":
            return
        meta = self._cib.effective(resource).meta
        is_ordered = is_true(meta.get("ordered", "true"))
        is_colocated = is_true(meta.get("collocated", "true"))
        members = [(each.id, START) for each in resource.children]
        for earlier, later in zip(members, members[1:]):
            if is_ordered:
                self._link_symmetrically(later, earlier)
            if is_colocated:
                self._link(self._with, later, earlier)
            if is_ordered or is_colocated:
                self._link(self._required, later, earlier)
                self._note_named(later[0], earlier[0])

    def _add_colocation(self, pair: Colocation) -> None:
        if (parse_score(pair.score) or 0) < INFINITY:
            return
        upper = (pair.resource, ACTION_OF_ROLE.get(pair.role, START))
        lower = (pair.with_resource, ACTION_OF_ROLE.get(pair.with_role, START))
        self._link(self._required, upper, lower if lower[1] == PROMOTE else (pair.with_resource, START))
        if pair.node_attribute in ("", "#uname", "#id"):
            self._link(self._with, upper, lower)
            self._note_named(pair.resource, pair.with_resource)
            self.colocated.update(self.list_primitives(pair.resource), self.list_primitives(pair.with_resource))

    def _add_order(self, order: Order, first: Action, then: Action) -> None:
        if order.kind == "Serialize" or not INVERSE.keys() >= {first[1], then[1]}:
            return
        if is_true(order.symmetrical or "true"):
            self._link_symmetrically(then, first)
        else:
            self._link(self._after, then, first)
        if first[1] in (START, PROMOTE):
            self._note_named(then[0], first[0])
        if order.kind == "Mandatory" or (not order.kind and parse_score(order.score or "1") != 0):
            self._link(self._required, then, first)

    def _note_named(self, upper: str, lower: str) -> None:
        for name in self.list_primitives(upper):
            self._named.setdefault(name, []).append(lower)

    def _link_symmetrically(self, then: Action, first: Action) -> None:
        self._link(self._after, then, first)
        self._link(self._after, invert(first), invert(then))

    def _link(self, graph: dict[Action, list[Action]], source: Action, target: Action) -> None:
        targets = [(name, target[1]) for name in self.list_primitives(target[0])]
        for name in self.list_primitives(source[0]):
            graph.setdefault((name, source[1]), []).extend(targets)


def invert(action: Action) -> Action:
    """Return the action that takes one back."""
    return action[0], INVERSE[action[1]]


def resolve_names(cib: Cib) -> dict[str, tuple[str, ...]]:
    """Return what each name in a constraint means: a resource with all inside it, or those of a template or tag."""
    names = {resource.id: tuple(_list_inside(resource)) for resource in cib.walk()}
    for template in cib.templates:
        names.setdefault(template.id, tuple(each.id for each in cib.primitives() if each.template == template.id))
    for tag in cib.tags:
        tagged = (inner for name in tag.references for inner in names.get(name, (name,)))
        names.setdefault(tag.id, tuple(dict.fromkeys(tagged)))
    return names


def split_colocation(colocation: Colocation) -> Iterator[Colocation]:
    """Yield a colocation as such of two resources each."""
    if not colocation.sets:
        yield colocation
        return
    plain = colocation.replace(sets=())
    for one in colocation.sets:
        within = plain.replace(role=one.role, with_role=one.role, score=one.score or plain.score)
        members = one.resources[::-1] if one.ordering == "listed" else one.resources
        if is_true(one.sequential or "true"):
            for earlier, later in zip(members, members[1:]):
                yield within.replace(resource=later, with_resource=earlier)
    # The sets follow each other the other way round: the first set is placed with the second.
    for one, other in zip(colocation.sets, colocation.sets[1:]):
        uppers = one.resources[:1] if is_true(one.sequential or "true") else one.resources
        lowers = other.resources[-1:] if is_true(other.sequential or "true") else other.resources
        for upper, lower in product(uppers, lowers):
            yield plain.replace(resource=upper, with_resource=lower, role=one.role, with_role=other.role)


def _split_order(order: Order) -> Iterator[tuple[Action, Action]]:
    """Yield each first action with one that follows it."""
    if not order.sets:
        yield (order.first, order.first_action or START), (order.then, order.then_action or order.first_action or START)
    actions = [[(name, one.action or START) for name in one.resources] for one in order.sets]
    for one, own, following in zip(order.sets, actions, [*actions[1:], []]):
        if is_true(one.sequential or "true"):
            yield from zip(own, own[1:])
        # Of a set that does not require all, any one is enough.
        if is_true(one.require_all or "true") or len(own) == 1:
            yield from product(own, following)


def _list_inside(resource: Resource) -> Iterator[str]:
    yield resource.id
    for child in resource.children:
        yield from _list_inside(child)


def _reach(graph: Mapping[Action, Iterable[Action]], origin: Action) -> set[Action]:
    reached = {origin}
    waiting = [origin]
    while waiting:
        new = set(graph.get(waiting.pop(), ())) - reached
        reached |= new
        waiting += new
    return reached
