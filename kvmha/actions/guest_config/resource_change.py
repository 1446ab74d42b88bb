"""Change a guest's resource and constraints in the configuration: by what differs between two descriptions.

Both descriptions are rendered as cluster.yaml is, so a guest that is added here is the same resource as one that is
described there. What neither of them mentions stays as it is.
"""

from __future__ import annotations

from kvmha.cluster.description import render
from kvmha.cluster.description.configuration import GUESTS_BEFORE_DEVICES
from kvmha.cluster.description.fields import ClusterDescription, Guest
from kvmha.policy.placement import COUNTING_STRATEGIES
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Element, difference, editor, merge

REFERENCES = ("rsc", "with-rsc", "first", "then")
"""The attributes of constraints that name a resource."""


def with_guest(description: ClusterDescription, guest: Guest) -> ClusterDescription:
    """Return a description with this guest, in the place of the one with its name."""
    guests = [guest if other.name == guest.name else other for other in description.guests]
    return description.replace(guests=tuple(guests if guest in guests else [*guests, guest]))


def without_guest(description: ClusterDescription, name: str) -> ClusterDescription:
    """Return a description without a guest, also in the lists of other guests."""
    return description.replace(
        guests=tuple(
            guest.replace(
                apart_from=tuple(other for other in guest.apart_from if other != name),
                never_with=tuple(other for other in guest.never_with if other != name),
                after=tuple(other for other in guest.after if other != name),
            )
            for guest in description.guests
            if guest.name != name
        )
    )


class ResourceChange:
    """The difference between two descriptions, which is about one guest."""

    def __init__(self, name: str, before: ClusterDescription, after: ClusterDescription) -> None:
        self._name = name
        self._wanted = cib.load(render.render_guests(after))
        live = cib.parse(render.render_guests(before))
        self.differences = difference.compare(self._wanted.records, live, (difference.ALL,)).to_do()

    def apply(self, root: Element) -> None:
        """Make the difference in a configuration."""
        # A constraint that stands there already is replaced: ids occur once.
        differences = [
            each.replace(live_id=each.item.id) if editor.find_element(root, each.item.id) is not None else each
            for each in self.differences
        ]
        merge.merge_differences(root, self._wanted.copy_tree(), differences)
        _start_before_devices(root, self._name)
        _drop_uncounted_utilization(root, self._name)


def _start_before_devices(root: Element, name: str) -> None:
    """Add a guest to the order that starts guests before fence devices, if any; it goes with the last guest."""
    # pcs and crmsh give the sets ids of their own.
    guests = root.find(f"configuration/constraints/rsc_order[@id='{GUESTS_BEFORE_DEVICES}']/resource_set")
    if guests is None:
        return
    members = [reference.get("id") for reference in guests]
    resource = editor.find_element(root, name)
    if resource is None or resource.tag == "resource_ref":
        if members == [name]:
            editor.remove(editor.find_parent(guests))
    elif name not in members:
        guests.append(root.makeelement("resource_ref", {"id": name}))


def _drop_uncounted_utilization(root: Element, name: str) -> None:
    """Remove sizes that no node offers: where placement counts them, the guest would start nowhere."""
    live = cib.read_records(root)
    resource = live.resource(name)
    if resource is None or live.properties.get("placement-strategy") not in COUNTING_STRATEGIES:
        return
    offered = {attribute for node in live.nodes for attribute in node.utilization}
    for attribute in resource.utilization:
        if attribute not in offered:
            editor.set_value(root, editor.require_element(root, name), "utilization", attribute, None)


def remove_resource(root: Element, name: str) -> tuple[str, ...]:
    """Remove a resource with all that refers to it; return the ids of the constraints that are gone."""
    primitive = editor.find_element(root, name)
    # Once the resource is gone, a reference in a set has its id.
    if primitive is not None and primitive.tag not in ("resource_ref", "obj_ref"):
        parent = editor.find_parent(primitive)
        editor.remove(primitive)
        if parent.tag == "group" and parent.find("primitive") is None:
            remove_resource(root, parent.get("id", ""))
    removed = []
    for section in ("constraints", "tags"):
        for element in root.findall(f"configuration/{section}/*"):
            if _loses_reference(element, name):
                removed.append(element.get("id", ""))
                editor.remove(element)
    return tuple(removed)


def _loses_reference(element: Element, name: str) -> bool:
    """Take a resource out of a constraint's sets or a tag; tell whether nothing is left that it could be about."""
    if name in [element.get(attribute) for attribute in REFERENCES]:
        return True
    references = [each for each in element.iter("resource_ref", "obj_ref") if each.get("id") == name]
    for reference in references:
        owner = editor.find_parent(reference)
        editor.remove(reference)
        if len(owner) == 0 and owner is not element:
            editor.remove(owner)
    return bool(references) and element.find("resource_set") is None and element.find("obj_ref") is None
