"""Change the text of a cluster.yaml in one place, and leave the rest as it was written, comments and all."""

from __future__ import annotations

import functools
import json
import operator
import re
from collections.abc import Mapping
from typing import Any

import yaml

from kvmha.cluster.description import yaml_editor
from kvmha.cluster.description.fields import CLUSTER, ClusterDescription
from kvmha.cluster.description.yaml_reader import APPLIED, FILE, Reader, Unwritten
from kvmha.policy.cluster.secret_names import HIDDEN, has_secret_address, hide_addresses, hide_logins, is_secret

COMMENTED_WORD = re.compile(r"\w+://(?=\S*@)|([\w-]+)[\"']?[ \t]*([:=]?)[ \t]*")
"""The beginning of a URL with a login, or a word that may name a secret."""

NAMING_GUESTS = ("apart_from", "never_with", "after")

LINE_BREAKS = "\r\n\x85\u2028\u2029"


def hide_for_readers(text: str) -> str:
    """Return the text of a valid cluster.yaml without its passwords, the logins of URLs and the paths of probes."""
    return hide_logins(hide_secrets(text, hides_probes=True))


def hide_secrets(text: str, *, hides_probes: bool = False) -> str:
    """Return the text of a valid cluster.yaml with ``...`` in place of its passwords, in comments as well.

    The cluster's own copy keeps the probes whole: backups and other sites ask them.
    """
    reader = Reader(keeps_all=True, is_applied=True)
    reader.group(yaml.compose(text, Loader=yaml.SafeLoader), CLUSTER, "")
    written = (node for node in reader.secrets.values() if not isinstance(node, Unwritten))
    secrets = {(node.start_mark.index, node.end_mark.index) for node in written}
    probe_ends = {node.end_mark.index for node in reader.probes if hides_probes and has_secret_address(node.value)}
    parts = []
    end = 0
    line = 0
    secret_line = -1
    for token in yaml.scan(text, Loader=yaml.SafeLoader):
        if not isinstance(token, yaml.ScalarToken):
            continue
        start = token.start_mark.index
        next_end = token.end_mark.index
        is_hidden = any(first <= start and next_end <= last for first, last in secrets)
        # A comment beside a password is often about the one before.
        parts.append(_hide_in_comments(text[end:start], is_hidden=is_hidden or line == secret_line))
        value = text[start:next_end]
        # The end of a block of text includes its last line break.
        rest = value[len(value.rstrip()) :]
        if is_hidden:
            value = HIDDEN + rest
        elif next_end in probe_ends:
            value = json.dumps(hide_addresses(token.value)) + rest
        parts.append(value)
        end = next_end
        line = token.end_mark.line
        secret_line = line if is_hidden else secret_line
    return "".join((*parts, _hide_in_comments(text[end:], is_hidden=line == secret_line)))


def with_probes(text: str, described: ClusterDescription) -> str:
    """Return the text of a description with the whole of each probe that is hidden there, or stands in a file."""
    values = yaml_editor.read_values(text)
    probes: dict[tuple[str | int, ...], str] = {
        ("guests", number, "service", "probe"): guest.service.probe
        for number, guest in enumerate(described.guests)
        if guest.service
    }
    if described.site:
        probes |= {("site", "services", name): probe for name, probe in described.site.services.items()}
    for place, probe in probes.items():
        written = functools.reduce(operator.getitem, place, values)
        if isinstance(written, dict):
            path = json.dumps(written[FILE], ensure_ascii=False)
            text = yaml_editor.set_value(text, place, f"{{{FILE}: {path}, {APPLIED}: {json.dumps(probe)}}}")
        elif written != probe:
            text = yaml_editor.set_value(text, place, json.dumps(probe))
    return text


def _hide_in_comments(text: str, *, is_hidden: bool) -> str:
    """Return text between the values of a document with its comments hidden from the first word on that names a secret.

    The comment lines below belong to it. With ``is_hidden`` that holds for the first line as a whole.
    """
    lines: list[str] = []
    for line in text.splitlines(keepends=True):
        code, sign, comment = line.rstrip(LINE_BREAKS).partition("#")
        if not sign or (lines and code.strip()):
            is_hidden = False
        words = () if is_hidden else COMMENTED_WORD.finditer(comment)
        end = next((word.end() for word in words if _is_before_secret(*word.groups())), None)
        if is_hidden and comment.strip():
            comment = f" {HIDDEN}"
        elif end is not None:
            comment = comment[:end] + (HIDDEN if comment[end:] else "")
            is_hidden = True
        lines.append(code + sign + comment + line[len(line.rstrip(LINE_BREAKS)) :])
    return "".join(lines)


def _is_before_secret(name: str | None, sign: str | None) -> bool:
    """Tell whether a secret may follow a match of COMMENTED_WORD; a token alone is corosync's."""
    return name is None or (is_secret(name) and (bool(sign) or name.lower() != "token"))


def format_guest(name: str, fields: Mapping[str, str]) -> str:
    """Return a guest as an entry of ``guests``; the values are in YAML's form, by places such as backup.every."""
    groups: dict[str, list[str]] = {}
    for place, value in (item for item in fields.items() if item[1]):
        field, _, inner = place.partition(".")
        groups.setdefault(field, []).append(f"{inner}: {value}")
    pairs = (f"{field}: {fields.get(field, '{' + ', '.join(inner) + '}')}" for field, inner in groups.items())
    return f"{{{', '.join((f'name: {name}', *pairs))}}}"


def set_guest_fields(text: str, name: str, fields: Mapping[str, str], sizes: Mapping[str, str]) -> str:
    """Return the text of a valid cluster.yaml with these fields of a guest, which is added if it is not described.

    ``sizes`` are fields that follow from its definition: they are changed only where they stand. A field with an
    empty value is removed.
    """
    described = read_guests(text)
    if name in described:
        number = list(described).index(name)
        standing = {field: size for field, size in sizes.items() if described[name].get(field, size) != size}
        # Each new one comes first in its group.
        for place, value in reversed({**fields, **standing}.items()):
            path: list[str | int] = ["guests", number, *place.split(".")]
            text = yaml_editor.set_value(text, path, value) if value else yaml_editor.remove_field(text, path)
        return text
    return add_guests(text, {name: fields})


def add_guests(text: str, added: Mapping[str, Mapping[str, str]]) -> str:
    """Return the text of a valid cluster.yaml with more guests, by their names and fields, before the others."""
    entries = [format_guest(name, fields) for name, fields in added.items()]
    if not entries:
        return text
    guests = yaml_editor.find_node(text, ("guests",))
    if guests is None:
        return f"{text.rstrip()}\nguests:\n" + "".join(f"  - {entry}\n" for entry in entries)
    if not isinstance(guests, yaml.SequenceNode) or not guests.value:
        return yaml_editor.set_value(text, ("guests",), f"[{', '.join(entries)}]")
    first = guests.value[0].start_mark.index
    if guests.flow_style:
        return f"{text[:first]}{', '.join(entries)}, {text[first:]}"
    dash = text.rindex("-", 0, first)
    indent = " " * (dash - text.rindex("\n", 0, dash) - 1)
    return text[:dash] + "".join(f"- {entry}\n{indent}" for entry in entries) + text[dash:]


def remove_guest(text: str, name: str) -> str:
    """Return the text of a valid cluster.yaml without a guest, also in the lists of other guests."""
    described = read_guests(text)
    for number, guest in enumerate(described.values()):
        for field in NAMING_GUESTS:
            if name in (guest.get(field) or ()):
                others = ", ".join(other for other in guest[field] if other != name)
                text = yaml_editor.set_value(text, ("guests", number, field), f"[{others}]")
    if name not in described:
        return text
    number = list(described).index(name)
    text = yaml_editor.unshare(text, ("guests", number))
    guests = yaml_editor.find_node(text, ("guests",))
    assert guests is not None, "nothing above the guest is shared"
    entries = guests.value
    start = entries[number].start_mark.index
    end = yaml_editor.find_end(entries[number])
    if not guests.flow_style:
        # With its dash, up to the end of its last line.
        start = text.rindex("\n", 0, text.rindex("-", 0, start))
        end = (text + "\n").index("\n", end)
    elif number + 1 < len(entries):
        end = entries[number + 1].start_mark.index
    elif number:
        start = yaml_editor.find_end(entries[number - 1])
    return text[:start] + text[end:]


def rename_guest(text: str, old: str, new: str) -> str:
    """Return the text of a valid cluster.yaml with another name for a guest, wherever it is named."""
    for number, (name, guest) in enumerate(read_guests(text).items()):
        if name == old:
            text = yaml_editor.set_value(text, ("guests", number, "name"), new)
        for field in NAMING_GUESTS:
            if old in (guest.get(field) or ()):
                others = ", ".join(new if other == old else other for other in guest[field])
                text = yaml_editor.set_value(text, ("guests", number, field), f"[{others}]")
    for number, address in enumerate(yaml_editor.read_values(text).get("floating_ips") or ()):
        if isinstance(address, dict) and address.get("follows") == old:
            text = yaml_editor.set_value(text, ("floating_ips", number, "follows"), new)
    return text


def list_entries(text: str) -> dict[str, dict[str, str]]:
    """Return the fields of each guest, as ``set_guest_fields`` takes them."""
    guests = yaml_editor.list_fields(yaml.compose(text, Loader=yaml.SafeLoader)).get("guests")
    entries = map(yaml_editor.list_fields, guests.value if isinstance(guests, yaml.SequenceNode) else ())
    return {
        entry["name"].value: {field: yaml_editor.format_node(node) for field, node in entry.items() if field != "name"}
        for entry in entries
    }


def format_entries(text: str, name: str) -> list[str]:
    """Return the whole entry of a guest, and those of all guests without which it is not valid."""
    entries = list_entries(text)
    described = read_guests(text)
    names = [name] if name in entries else []
    # It grows while it is read.
    for each in names:
        named = (other for field in NAMING_GUESTS for other in described[each].get(field) or ())
        names += [other for other in dict.fromkeys(named) if other not in names]
    return [format_guest(each, entries[each]) for each in names]


def read_guests(text: str) -> dict[str, dict[str, Any]]:
    """Return the guests of a valid cluster.yaml by name, with their values as text."""
    guests = yaml_editor.read_values(text).get("guests")
    return {guest["name"]: guest for guest in guests} if isinstance(guests, list) else {}
