"""The description that was applied last, kept in the cluster's configuration, where every node has it.

It is the text of cluster.yaml as it was written, packed, with ``...`` in place of its passwords.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from kvmha.cluster.description import cluster_yaml, description_text, guest_entries
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.errors import UserError
from kvmha.policy.cluster.secret_names import HIDDEN, has_secret_address, is_secret
from kvmha.record import plain
from kvmha.store.blocks import DESCRIPTION
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Element, own_properties

HAS_SITE = "kvmha-has-site"
HAS_POOLS = "kvmha-has-pools"
LACKS = "kvmha-lacks-"
"""Properties beside it, by which handlers/has-work tells whether a timer has anything to do."""

TIMED_SECTIONS = ("backup", "site", "snapshots")

SOURCE = "the description applied last"
"""What messages call it."""


NAMING_OTHERS = ("prefers", "nodes", *description_text.NAMING_GUESTS)


def read(live: cib.Cib) -> ClusterDescription | None:
    """Return the description; None if nothing was applied yet. Raises UserError if it cannot be read."""
    text = read_text(live)
    return None if text is None else cluster_yaml.parse(text, SOURCE, keeps_all=True, was_parsed=True)


def read_text(live: cib.Cib) -> str | None:
    """Return the description as it was written; None if nothing was applied yet. Raises UserError if it is damaged."""
    packed = own_properties.read(live, DESCRIPTION).get(DESCRIPTION.place)
    return None if packed is None else DESCRIPTION.parse(packed, lambda content: str(content["text"]), subject=SOURCE)


def read_current(live: cib.Cib) -> str | None:
    """Return that text with what kvmha's commands have changed and not written into it. Raises UserError."""
    text = read_text(live)
    if text is None:
        return None
    try:
        current = guest_entries.update(text, live)
    except UserError:
        return text
    return current if current == text or _is_valid(current) else text


def _is_valid(text: str) -> bool:
    try:
        cluster_yaml.parse(text, SOURCE, keeps_all=True, was_parsed=True)
    except UserError:
        return False
    return True


def write(root: Element, text: str) -> None:
    """Write the text of a valid cluster.yaml into a configuration, without its passwords."""
    packed = DESCRIPTION.render({"text": description_text.hide_secrets(text)})
    own_properties.write(root, DESCRIPTION, {DESCRIPTION.place: packed, **dict.fromkeys(_list_marks(text), "true")})


def _list_marks(text: str) -> list[str]:
    """Return the properties that tell the timers what a text has, and what it is known to lack."""
    try:
        described = cluster_yaml.parse(text, SOURCE, keeps_all=True, was_parsed=True)
    except UserError:
        return [HAS_SITE]
    marks = [LACKS + section for section in TIMED_SECTIONS if getattr(described, section) is None]
    if described.site is not None:
        marks.append(HAS_SITE)
    if described.pools:
        marks.append(HAS_POOLS)
    return marks


def replace(root: Element, text: str) -> None:
    """Write such a text, with the entries of the guests that it lacks and the cluster keeps.

    Those that kvmha's commands have removed or renamed, and that apply has not created again, stay away.
    """
    live = cib.read_records(root)
    try:
        before = read_current(live)
    except UserError:
        before = None
    if before is None:
        write(root, text)
        return
    earlier = description_text.list_entries(before)
    described = description_text.read_guests(text)
    others = {name: fields for name, fields in earlier.items() if name not in described}
    whole = description_text.add_guests(text, others)
    gone = {name for name in earlier.keys() ^ described.keys() if live.resource(name) is None}
    for name in sorted(earlier.keys() & described.keys()):
        fields = (
            field for field in description_text.NAMING_GUESTS if gone.intersection(described[name].get(field, ()))
        )
        if lists := {field: earlier[name].get(field, "") for field in fields}:
            whole = description_text.set_guest_fields(whole, name, lists, {})
    for name in sorted(gone):
        whole = description_text.remove_guest(whole, name)
    if _is_valid(whole):
        write(root, whole)
        return
    # Such as for a node that has left.
    write(root, text)
    for name, entry in others.items():
        if name not in gone and set_guest_fields(root, name, entry, {}):
            set_guest_fields(root, name, {key: entry[key] for key in entry if key not in NAMING_OTHERS}, {})


def bring_up_to_date(root: Element) -> None:
    """Store the text of ``read_current``."""
    _edit(root, lambda text: guest_entries.update(text, cib.read_records(root)))


def set_guest_fields(root: Element, name: str, fields: Mapping[str, str], sizes: Mapping[str, str]) -> str:
    """Set fields of a guest in the description that the cluster keeps; return why they are not there, or nothing."""
    return _edit(root, lambda text: description_text.set_guest_fields(text, name, fields, sizes))


def remove_guest(root: Element, name: str) -> None:
    """Remove a guest from the description that the cluster keeps."""
    _edit(root, lambda text: description_text.remove_guest(text, name))


def rename_guest(root: Element, old: str, new: str) -> str:
    """Rename a guest in the description that the cluster keeps, if it has one; return why not, or nothing."""
    if not own_properties.read(root, DESCRIPTION):
        return ""
    return _edit(root, lambda text: description_text.rename_guest(text, old, new))


def _edit(root: Element, change: Callable[[str], str]) -> str:
    """Change the text; return why it stays as it is, or nothing."""
    try:
        before = read_text(cib.read_records(root))
        if before is None:
            return "no cluster.yaml was applied to this cluster"
        cluster_yaml.parse(before, SOURCE, keeps_all=True, was_parsed=True)
        after = change(before)
        if after != before:
            cluster_yaml.parse(after, SOURCE, keeps_all=True, is_applied=True)
            write(root, after)
    except UserError as error:
        return str(error).splitlines()[0]
    return ""


def is_same(first: ClusterDescription, second: ClusterDescription) -> bool:
    """Tell whether two descriptions say the same, but for passwords."""
    return bool(_without_secrets(plain(first)) == _without_secrets(plain(second)))


def _without_secrets(value: Any) -> Any:
    if isinstance(value, dict):
        # The addresses of services and repositories are kept whole.
        return {
            name: HIDDEN
            if isinstance(inner, str) and is_secret(name)
            else inner
            if name in ("probe", "repository", "offsite")
            else _without_secrets(inner)
            for name, inner in value.items()
        }
    if isinstance(value, (list, tuple)):
        return [_without_secrets(inner) for inner in value]
    return HIDDEN if isinstance(value, str) and has_secret_address(value) else value
