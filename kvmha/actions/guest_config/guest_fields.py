"""Read ``field=value`` arguments as the fields that a guest has in cluster.yaml: same parser, same messages."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable
from typing import Any

import yaml

from kvmha.actions.guest_config.machine_fields import EXPECTED, PATHS, join_units
from kvmha.cluster.description import parsers, validation
from kvmha.cluster.description.fields import ClusterDescription, Guest
from kvmha.cluster.description.fields.resources import GUEST
from kvmha.cluster.description.yaml_editor import format_node
from kvmha.cluster.description.yaml_reader import Field, Reader, build_record
from kvmha.errors import UserError, no_such
from kvmha.record import Record, plain
from kvmha.remedy import about, join

FIXED = {
    "name": "the name comes from the guest's definition",
    "config": "the cluster keeps the definition",
    "definition": "the cluster keeps the definition",
    "limits": "kvmha guest set changes them, once the cluster has the guest",
}
"""Fields that are not given as arguments, and why."""

FROM_DEFINITION = ("memory", "vcpu", "disks")
"""Fields that follow from the definition, and are therefore not written down a second time."""

EMPTIED = ("priority=null", "prefers=null", "backup.every=null")
"""The arguments that take a field back to its default. An empty value stays a mistake, but for a list."""

EMPTY_MARK = yaml.Mark("arguments", 0, 0, 0, None, None)

OF_CLUSTER_YAML = tuple(field.name for field in GUEST if field.name not in (*FIXED, *FROM_DEFINITION))


def parse_guest(description: ClusterDescription, base: Guest, assignments: Iterable[str]) -> Guest:
    """Return a guest with the given fields changed. Raises UserError, which names every mistake.

    ``group.field=`` changes that field alone, ``group={...}`` replaces the group.
    ``description`` has the nodes, guests and disks that fields may refer to.
    """
    assignments = tuple(assignments)
    base = _without_emptied(base, assignments)
    assignments = tuple(assignment for assignment in assignments if assignment not in EMPTIED)
    document = _parse_assignments(assignments)
    places = assigned_places(assignments)
    reader = Reader()
    changed = _as_values(base)
    # What a group lacks here it may have already.
    kept = {place[0] for place in places if len(place) > 1 and changed.get(place[0])}
    fields = tuple(
        field.replace(
            inner=tuple(each.replace(required=each.required and field.name not in kept) for each in field.inner)
        )
        for field in GUEST
    )
    document.value.insert(0, (_scalar("name"), _scalar(base.name)))
    values = reader.group(document, fields, "")
    reader.report_hidden()
    errors = list(map(str, reader.mistakes))
    if not errors:
        for name, *inner in places:
            changed[name] = {**changed[name], inner[0]: values[name][inner[0]]} if name in kept else values[name]
        errors = list(_contradictions(description, changed))
    if errors:
        raise UserError(join("\n", (about(base.name, error) for error in errors)))
    guest: Guest = build_record(changed, GUEST, Guest)
    return guest


def _without_emptied(guest: Guest, assignments: Collection[str]) -> Guest:
    for field, *inner in assigned_places(assignment for assignment in assignments if assignment in EMPTIED):
        group = getattr(guest, field)
        emptied: Any = group.replace(**{inner[0]: None}) if inner and group else None
        guest = guest.replace(**{field: emptied})
    return guest


def assigned_places(assignments: Iterable[str]) -> list[tuple[str, ...]]:
    """Return what arguments change: a field, such as (priority,), or one field of a group, as (backup, every)."""
    places = [tuple(assignment.partition("=")[0].split(".")) for assignment in assignments]
    return [place for place in places if len(place) == 1 or place[:1] not in places]


def format_fields(assignments: Iterable[str]) -> dict[str, str]:
    """Return valid arguments by their places, such as backup.every, in YAML's form; not what the definition says."""
    assignments = tuple(assignments)
    fields = {}
    for place in assigned_places(assignments):
        node = _parse_assignments(assignments)
        for name in place:
            node = next(value for key, value in node.value if key.value == name)
        if place[0] not in FROM_DEFINITION:
            is_emptied = f"{'.'.join(place)}=null" in {*EMPTIED}.intersection(assignments)
            fields[".".join(place)] = "" if is_emptied else format_node(node)
    return fields


def _parse_assignments(assignments: Iterable[str]) -> yaml.MappingNode:
    document = yaml.MappingNode("tag:yaml.org,2002:map", [], EMPTY_MARK, EMPTY_MARK)
    for assignment in assignments:
        _add_assignment(document, assignment)
    return document


def _as_values(guest: Record) -> dict[str, Any]:
    """Return a guest as the reader returns it, which is what ``build_record`` and the validation take."""
    values = dict(zip(guest._fields, guest._values()))
    return {name: _as_values(value) if isinstance(value, Record) else value for name, value in values.items()}


def _scalar(text: str) -> yaml.ScalarNode:
    return yaml.ScalarNode("tag:yaml.org,2002:str", text, EMPTY_MARK, EMPTY_MARK)


def _add_assignment(document: yaml.MappingNode, assignment: str) -> None:
    """Add ``field=value`` or ``group.field=value`` to a document; a list may be written a,b."""
    place, equals, text = assignment.partition("=")
    if not equals or not place:
        raise UserError(f"not a field: {assignment} (expected field=value, such as priority=20)")
    if reason := FIXED.get(place.partition(".")[0]):
        raise UserError(about(place, f"cannot be given here: {reason} (leave it out)"))
    *groups, name = place.split(".")
    group = document
    fields: tuple[Field, ...] = GUEST
    for part in groups:
        inner = next((value for key, value in group.value if key.value == part), None)
        if not isinstance(inner, yaml.MappingNode):
            inner = yaml.MappingNode(document.tag, [], EMPTY_MARK, EMPTY_MARK)
            group.value.append((_scalar(part), inner))
        fields = next((field.inner for field in fields if field.name == part), ())
        group = inner
    try:
        value = yaml.compose(text, Loader=yaml.SafeLoader) or _scalar("")
    except yaml.YAMLError:
        # A text with signs of YAML is itself: nobody quotes twice for a shell.
        value = _scalar(text)
    is_list = any(field.name == name and field.shape == "values" for field in fields)
    if is_list and isinstance(value, yaml.ScalarNode):
        items = [_scalar(item.strip()) for item in text.split(",") if item.strip()]
        value = yaml.SequenceNode("tag:yaml.org,2002:seq", items, EMPTY_MARK, EMPTY_MARK)
    group.value.append((_scalar(name), value))


def _contradictions(description: ClusterDescription, guest: dict[str, Any]) -> Iterable[str]:
    """Yield what speaks against the guest beside everything else that is described."""
    others = [_as_values(other) for other in description.guests if other.name != guest["name"]]
    values = {**plain(description), "guests": [*others, guest]}
    place = f"guests[{len(others)}]."
    for where, problem in validation.find_errors(values):
        if where.startswith(place):
            yield f"{where[len(place) :]}: {problem}"


def split_arguments(
    name: str, assignments: Iterable[str], own: Collection[str]
) -> tuple[dict[str, str], tuple[str, ...]]:
    """Return the values of a command's ``own`` fields, and the arguments that are fields of cluster.yaml."""
    try:
        parsers.xml_id(name)
    except ValueError:
        raise UserError(
            about(name, "not a guest's name (expected a letter or _, then letters, digits, ., _, -)")
        ) from None
    values: dict[str, str] = {}
    fields = []
    for assignment in join_units(assignments):
        field, equals, value = assignment.partition("=")
        value = "true" if not equals and field in ("secure-boot", "tpm") else value
        if field == "password" and "password-file" in own:
            problem = "password: not accepted, as every user can read the arguments of a command"
            raise UserError(about(name, f"{problem} (give password-file=FILE, or password-file=- to type it)"))
        if field not in own and field.partition(".")[0] not in OF_CLUSTER_YAML:
            raise no_such("field", field, (*own, *OF_CLUSTER_YAML), option=name)
        if not value:
            raise UserError(about(name, f"{field}: no value (expected {field}={EXPECTED.get(field, 'value')})"))
        if field in values:
            raise UserError(about(name, f"{field}: given twice, {values[field]} and {value} (expected once)"))
        # A shell leaves the ~ after a name with a dash.
        values[field] = os.path.expanduser(value) if field in PATHS else value
        fields += [] if field in own else [assignment]
    return values, tuple(fields)
