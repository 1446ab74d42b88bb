"""The fields of a guest in a backup: those of cluster.yaml, or what its resource tells of them."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping

from kvmha.actions.guest_config.guest_fields import FIXED, FROM_DEFINITION
from kvmha.cluster.description import primary_role
from kvmha.cluster.description.configuration.settings import PRIORITY
from kvmha.cluster.description.fields.resources import GUEST
from kvmha.cluster.description.live_fields import read_fields
from kvmha.cluster.description.yaml_reader import Field
from kvmha.errors import UserError
from kvmha.policy.timing.operations import STOP_FLOOR, STOP_RESERVE_S, STOP_SLACK_S
from kvmha.record import Record
from kvmha.resources.virtual_domain.params import PARAMS
from kvmha.tools.domain.editor import without_declaration
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import target_role

OF_THE_CLUSTER = ("migration_transport", "migration_tls", "migration_network_suffix")
"""Parameters that a guest's resource has from the section ``migration``."""

PLAIN_WORD = re.compile(r"[\w/][\w.,:/-]*(?<!:)", re.ASCII)


class StoredResource(Record):
    """What a guest's resource and its constraints say."""

    fields: Mapping[str, object] = {}
    banned: tuple[str, ...] = ()
    is_stopped: bool = False


def parse_resource(content: bytes, name: str) -> StoredResource:
    """Return what resource.xml says of a guest; nothing if it cannot be parsed."""
    part = without_declaration(content.decode(errors="replace"))
    try:
        live = cib.parse(f"<cib>{part}</cib>")
    except UserError:
        return StoredResource()
    resource = live.resource(name)
    if resource is None:
        return StoredResource()
    found = read_fields(live, resource)
    resource = live.effective(resource)
    options = {key: value for key, value in resource.params.items() if key not in OF_THE_CLUSTER}
    stop = live.operation(resource, "stop")
    stop_s = (cib.parse_timeout_ms(stop.timeout) or 0) // 1000 if stop is not None else 0
    fields = {
        # One that is no plain number is kept, so that the restore names it.
        "priority": None if found.priority == PRIORITY else resource.meta.get("priority"),
        "prefers": found.prefers,
        "apart_from": list(found.apart_from),
        "never_with": list(found.never_with),
        "after": list(found.after),
        "migrate": found.migrate,
        "shutdown_time": stop_s - int(STOP_RESERVE_S + STOP_SLACK_S) if stop_s > STOP_FLOOR else None,
        "options": options,
    }
    return StoredResource(
        fields=fields,
        is_stopped=target_role.is_stopped(live, resource),
        banned=found.left_out,
    )


def format_fields(values: Mapping[str, object]) -> tuple[dict[str, str], list[str]]:
    """Return the valid ones of a guest's fields by their places, such as backup.every; and the places of the others."""
    fields = {}
    unknown = []
    wanted = {name: value for name, value in values.items() if name not in (*FIXED, *FROM_DEFINITION)}
    for place, text in _format_group(wanted, GUEST):
        if place == f"options.{primary_role.PARAMETER}":
            # They are the origin's disks, which the new guest would promote. Its own follow from its definition.
            continue
        if text is None:
            unknown.append(json.dumps(place[:60]))
        else:
            fields[place] = text
    return fields, unknown


def _format_group(values: Mapping[str, object], group: tuple[Field, ...]) -> Iterator[tuple[str, str | None]]:
    for name, value in values.items():
        field = next((each for each in group if each.name == name), None)
        if value in (None, []) or (field is not None and value == field.default):
            continue
        if field is not None and field.shape == "fields" and isinstance(value, dict):
            yield from ((f"{name}.{inner}", text) for inner, text in _format_group(value, field.inner))
        elif field is not None and field.shape == "options" and isinstance(value, dict):
            for key, text in value.items():
                is_valid = isinstance(text, str) and text.isprintable() and any(key == each.name for each in PARAMS)
                yield f"{name}.{key}", text if is_valid else None
        else:
            yield name, None if field is None else _format_value(field, value)


def _format_value(field: Field, value: object) -> str | None:
    if field.shape == "flag":
        return str(value).lower() if isinstance(value, bool) else None
    items = value if field.shape == "values" and isinstance(value, list) else [value]
    if field.shape not in ("value", "values") or not all(type(item) in (int, str) for item in items):
        return None
    try:
        for item in items:
            field.parse(str(item))
    except ValueError:
        return None
    return ",".join(map(str, items))


def format_assignments(fields: Mapping[str, str]) -> tuple[str, ...]:
    """Return fields as ``guest add`` takes them."""
    return tuple(
        f"{place}={text if PLAIN_WORD.fullmatch(text) else json.dumps(text, ensure_ascii=False)}"
        for place, text in fields.items()
    )


def parse_assignments(assignments: tuple[str, ...]) -> dict[str, str]:
    """Return the fields that ``format_assignments`` was given."""
    pairs = (assignment.partition("=")[::2] for assignment in assignments)
    return {place: json.loads(text) if text.startswith('"') else text for place, text in pairs}
