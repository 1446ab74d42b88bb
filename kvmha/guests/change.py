"""Add a guest, or change it: its definition, resource, size and constraints in one transaction."""

from __future__ import annotations

import json

from kvmha.cluster import stored_description
from kvmha.cluster.configuration.resources import allowed_lock_s
from kvmha.cluster.facts.records import GUEST_AGENT, GUEST_AGENTS
from kvmha.cluster.fields import Guest
from kvmha.cluster.fields.resources import GUEST
from kvmha.cluster.guest_sizes import drbd_resource
from kvmha.cluster.yaml_reader import defaults
from kvmha.errors import UserError, no_such
from kvmha.firmware.paths import parse_paths
from kvmha.guests import definition as definitions
from kvmha.guests import guest_fields, live_description, resource_change
from kvmha.record import Record
from kvmha.storage.locks import guest_lock_s
from kvmha.tools import cib, guest_definitions
from kvmha.tools.cib import guest_definitions as cib_definitions
from kvmha.tools.domain import graphics_passwords, parse_identity

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection, Mapping
    from typing import Any as Element

    from kvmha.cluster.fields import ClusterDescription
    from kvmha.guests.definition import Definition
    from kvmha.host import Host
    from kvmha.tools.cib import Cib, Resource
    from kvmha.tools.guest_definitions import StoredDefinition


ONLY_DESCRIBED = ("backup", "boot_time", "recovery_limit")
"""Fields that change nothing in a guest's resource: only the description has them."""


class Author(Record):
    """Who changes a definition, when, and on which node."""

    name: str
    node: str
    at: float


class GuestChange(Record):
    """A guest that is to be added or changed."""

    definition: Definition
    stored: StoredDefinition
    guest: Guest
    before: ClusterDescription
    after: ClusterDescription
    notes: tuple[str, ...]
    previous: StoredDefinition | None
    """The definition that the cluster has of it already."""
    fields: Mapping[str, str] = {}
    """The fields of cluster.yaml that were given, by places such as backup.every, in YAML's form."""

    @property
    def name(self) -> str:
        """The name of the guest's resource."""
        return self.guest.name

    def apply(self, root: Element) -> str:
        """Make the change in a configuration; return which fields could not be stored and why, or nothing.

        Raises ChangedMeanwhile if somebody else changed the definition.
        """
        stored, domain = read_definitions(root), self.definition.name
        if stored.get(domain) != self.previous:
            raise ChangedMeanwhile(self.name, stored.get(domain))
        cib_definitions.write(root, {**stored, domain: self.stored})
        resource_change.apply_change(root, self.name, self.before, self.after)
        if self.previous == self.stored and not self.fields:
            return ""
        sizes = {"memory": str(self.definition.memory_mib), "vcpu": str(self.definition.vcpus)}
        reason = stored_description.set_guest_fields(root, self.name, self.fields, sizes)
        lost = [place for place in self.fields if place.partition(".")[0] in ONLY_DESCRIBED]
        remedy = "write it into cluster.yaml, and apply that"
        return f"{self.name}: {', '.join(lost)}: not stored: {reason} ({remedy})" if reason and lost else ""


class ChangedMeanwhile(UserError):
    """Somebody else changed the guest's definition since it was read."""

    def __init__(self, name: str, now: StoredDefinition | None) -> None:
        how = "removed" if now is None else f"changed on {now.changed_on} by {now.changed_by}"
        super().__init__(f"{name}: {how} in the meantime (see kvmha guest log {name}; nothing was changed)")


def read_definitions(root: Element) -> dict[str, StoredDefinition]:
    """Return the definitions that the cluster keeps. Raises UserError if they cannot be read."""
    try:
        return cib_definitions.read(root)
    except guest_definitions.DefinitionsError as error:
        raise UserError(f"the guests' definitions: {error}") from None


def plan_addition(
    host: Host, root: Element, described: ClusterDescription | None, xml: str, assignments: Collection[str], *,
    source: str, author: Author,
) -> GuestChange:  # fmt: skip
    """Return what adding the guest of this definition changes; ``source`` names it in messages. Raises UserError.

    ``described`` is the cluster's description, if it has one.
    """
    live, stored = cib.parse(cib.format_tree(root)), read_definitions(root)
    new = definitions.parse(xml, source)
    previous = stored.get(new.name)
    name, assignments = _choose_name(live, new.name, assignments)
    _refuse_taken_name(live, name, new.name, source)
    # Other tools remove a resource, and leave its definition.
    has_resource = live.resource(name) is not None
    if has_resource and previous is not None and not definitions.is_same(host, new.xml, previous):
        remedy = f"kvmha guest edit {name} and kvmha guest set {name} change it"
        raise UserError(f"{name}: is there already, with another definition ({remedy}; nothing was changed)")
    complete = _describe(host, live, described, name, assignments)
    own = _find_guest(complete, name) or Guest(**{**defaults(GUEST), "name": name})
    if not has_resource:
        own = own.replace(memory=own.memory or new.memory_mib, vcpu=own.vcpu or new.vcpus)
    change = _plan(host, complete, own, new, previous, assignments, source=source, author=author)
    refuse_taken_uuid(list_uuids(stored), change.definition, source)
    return change if has_resource else change.replace(before=resource_change.without_guest(complete, name))


def _choose_name(live: Cib, domain: str, assignments: Collection[str]) -> tuple[str, list[str]]:
    """Return the name of a domain's resource, and the arguments without ``name=``. Raises UserError."""
    given = [text.removeprefix("name=") for text in assignments if text.startswith("name=")]
    known = [
        each.id for each in live.primitives() if each.agent in GUEST_AGENTS and each.params.get("domain") == domain
    ]
    name = (*given, *known, definitions.resource_name(domain))[0]
    if name != definitions.resource_name(name):
        raise UserError(f'name: not valid: "{name}" (expected a letter or _, then letters, digits, dots, _ and -)')
    if known and name not in known:
        raise UserError(f"name: the cluster has the domain {domain} already, as {known[0]} (leave name out)")
    return name, [text for text in assignments if not text.startswith("name=")]


def plan_update(
    host: Host, root: Element, described: ClusterDescription | None, name: str, xml: str, *, source: str,
    author: Author, assignments: Collection[str] = (),
) -> GuestChange:  # fmt: skip
    """Return what changes if a guest of the cluster gets this definition. Raises UserError."""
    live = cib.parse(cib.format_tree(root))
    previous = read_kept_definition(root, name)
    new = definitions.parse(xml, source)
    known = definitions.parse(previous.xml, name)
    if new.name != known.name:
        raise UserError(f"{source}: <name>: {new.name} (expected {known.name}; kvmha guest add makes another guest)")
    if new.uuid not in ("", known.uuid):
        raise UserError(f"{source}: <uuid>: {new.uuid} (expected {known.uuid}, which tells the guest from others)")
    complete = _describe(host, live, described, name, assignments)
    own = _find_guest(complete, name)
    assert own is not None, "it is a resource"
    # A guest whose size the cluster does not know stays so.
    own = own.replace(
        memory=new.memory_mib if own.memory is not None else None, vcpu=new.vcpus if own.vcpu is not None else None
    )
    return _plan(host, complete, own, new, previous, assignments, source=source, author=author)


def read_kept_definition(root: Element, name: str) -> StoredDefinition:
    """Return the definition that the cluster keeps of a guest. Raises UserError if there is none."""
    resource = find_guest(root, name)
    kept = read_definitions(root).get(resource.params.get("domain", ""))
    if kept is None or not resource.params.get("definition"):
        raise UserError(f"{name}: the cluster does not keep its definition (kvmha guest add {name} takes it over)")
    return kept


def find_guest(root: Element, name: str) -> Resource:
    """Return the resource of a guest. Raises UserError."""
    live = cib.parse(cib.format_tree(root))
    guests = {resource.id: resource for resource in live.primitives() if resource.agent in GUEST_AGENTS}
    if name not in guests:
        raise no_such("guest", name, sorted(guests))
    return guests[name]


def _describe(
    host: Host, live: Cib, described: ClusterDescription | None, name: str, assignments: Collection[str]
) -> ClusterDescription:
    """Return the cluster before a change of these fields of a guest."""
    base = live_description.describe(host, live) if described is None else described
    complete = live_description.with_live_guests(base, live)
    own, places = _find_guest(complete, name), guest_fields.assigned_places(assignments)
    return (
        resource_change.with_guest(complete, live_description.with_live_fields(own, live, places)) if own else complete
    )


def _find_guest(description: ClusterDescription, name: str) -> Guest | None:
    return next((guest for guest in description.guests if guest.name == name), None)


def _plan(
    host: Host, description: ClusterDescription, own: Guest, new: Definition, previous: StoredDefinition | None,
    assignments: Collection[str], *, source: str, author: Author,
) -> GuestChange:  # fmt: skip
    """Return the change to a checked definition, completed, with the fields that were given."""
    text, passwords = graphics_passwords.take_out(new.xml)
    text, notes = definitions.complete(host, text, previous.xml if previous is not None else "")
    new = definitions.parse(text, source)
    own = _with_disks(own, new, description)
    lock_s = guest_lock_s(host, text, parse_paths(text).values())
    if lock_s > allowed_lock_s(own) and not any(field.startswith("lock_time=") for field in assignments):
        assignments = (*assignments, f"lock_time={lock_s}")
    guest = guest_fields.parse_guest(description, own, assignments)
    if "domain" not in guest.options and guest.name != new.name:
        assignments = (*assignments, f"options.domain={json.dumps(new.name, ensure_ascii=False)}")
        guest = guest_fields.parse_guest(description, own, assignments)
    if guest.options.get("domain", guest.name) != new.name:
        raise UserError(f"{guest.name}: options.domain: {guest.options['domain']} (expected {new.name}, its <name>)")
    _refuse_other_size(new, guest)
    stored = previous
    if previous is None or (previous.xml, dict(previous.passwords)) != (text, passwords):
        stored = guest_definitions.StoredDefinition(
            xml=text, passwords=passwords, revision=1 if previous is None else previous.revision + 1,
            changed_at=author.at, changed_by=author.name, changed_on=author.node,
        )  # fmt: skip
    assert stored is not None
    return GuestChange(
        definition=new, stored=stored, guest=guest, before=description, notes=notes, previous=previous,
        fields=guest_fields.format_fields(assignments),
        after=resource_change.with_guest(description, guest),
    )  # fmt: skip


def _refuse_taken_name(live: Cib, name: str, domain: str, source: str) -> None:
    resource = live.resource(name)
    is_kept = resource is not None and resource.agent == GUEST_AGENT and bool(resource.params.get("definition"))
    if resource is None or (is_kept and resource.params.get("domain") == domain):
        return
    if resource.agent in GUEST_AGENTS and not is_kept:
        remedy = f"kvmha guest add {name} takes it over"
        raise UserError(f"{source}: the cluster has the guest {name}, with a definition elsewhere ({remedy})")
    kind = resource.agent or resource.kind
    raise UserError(
        f"{source}: the name {name} is taken by a resource of {kind} (give the guest another <name>, or name=)"
    )


def list_uuids(stored: Mapping[str, StoredDefinition]) -> dict[str, str]:
    """Return the UUIDs of definitions by name."""
    return {name: parse_identity(each.xml.encode()).uuid for name, each in stored.items()}


def refuse_taken_uuid(uuids: Mapping[str, str], new: Definition, source: str) -> None:
    """Raise UserError if another guest has the UUID of this definition; ``uuids`` are those of all by name."""
    for name, uuid in uuids.items():
        if uuid == new.uuid and name != new.name:
            raise UserError(f"{source}: has the UUID of {name} (give it one of its own, or leave <uuid> out)")


def _with_disks(guest: Guest, new: Definition, description: ClusterDescription) -> Guest:
    """Return the guest with the DRBD resources that its definition names."""
    resources = [(disk.minor, disk.name) for disk in description.drbd]
    disks = tuple(dict.fromkeys(name for path in new.disks if (name := drbd_resource(path, resources))))
    return guest.replace(config=None, disks=disks or guest.disks)


def _refuse_other_size(new: Definition, guest: Guest) -> None:
    for field, given, own, unit in (
        ("memory", guest.memory, new.memory_mib, " MiB"), ("vcpu", guest.vcpu, new.vcpus, ""),
    ):  # fmt: skip
        if given not in (None, own):
            raise UserError(f"{guest.name}: {field}: {given}{unit}, and its definition says {own} (leave {field} out)")
