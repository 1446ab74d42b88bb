"""The guests' definitions that the cluster keeps: all of them in one packed property of Pacemaker's configuration.

Every node has them on its disk, a node that joins gets them before anything starts there, and a definition changes in
one transaction with the guest's resource.

Agents read them too, so this module needs no library.
"""

from __future__ import annotations

from kvmha.record import Record, plain
from kvmha.remedy import advise, with_remedy
from kvmha.store.blocks import DEFINITIONS, PASSWORDS
from kvmha.store.row import NewerFormat, Unreadable
from kvmha.tools.pacemaker.block_query import query_block

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Any

    from kvmha.host import Host


AGENT = "VirtualDomain"
"""How the author of a change begins that an agent made: disks had moved while the guest ran."""


class DefinitionsError(Exception):
    """The stored definitions cannot be read; the message says why. They must then not be written over."""


class DamagedError(DefinitionsError):
    """No version of kvmha can read them."""


class StoredDefinition(Record):
    """A guest's definition, and its last change."""

    xml: str
    """As the administrator wrote it, without passwords."""
    revision: int = 1
    changed_at: float = 0.0
    """Seconds since the epoch."""
    changed_by: str = ""
    changed_on: str = ""
    """The node on which it was changed."""
    passwords: Mapping[str, str] = {}
    """The passwords of its displays, by type: vnc, spice."""


def to_properties(definitions: Mapping[str, StoredDefinition]) -> dict[str, str]:
    """Return the properties that hold these definitions, by name of the guest's domain."""
    guests = {
        name: {key: value for key, value in plain(definition).items() if key != "passwords"}
        for name, definition in definitions.items()
    }
    passwords = {
        PASSWORDS.name_of(name): PASSWORDS.render(dict(definition.passwords))
        for name, definition in sorted(definitions.items())
        if definition.passwords
    }
    return {DEFINITIONS.place: DEFINITIONS.render({"guests": guests}), **passwords}


def from_properties(properties: Mapping[str, str]) -> dict[str, StoredDefinition]:
    """Return the definitions by name of the guest's domain; none without the property. Raises DefinitionsError."""

    def decode(content: Mapping[str, Any]) -> dict[str, StoredDefinition]:
        return {
            name: StoredDefinition(
                **{key: value for key, value in values.items() if key in StoredDefinition._fields},
                passwords=PASSWORDS.find(properties, dict, name) or {},
            )
            for name, values in content["guests"].items()
        }

    try:
        return DEFINITIONS.find(properties, decode) or {}
    except NewerFormat as error:
        raise DefinitionsError(error.problem) from None
    except Unreadable:
        remedy = advise("kvmha guest undo --all", "restores it")
        raise DamagedError(with_remedy(f"the property {DEFINITIONS.place} is damaged", remedy)) from None


def query(host: Host, *, timeout: float) -> dict[str, StoredDefinition]:
    """Return the definitions that this node's copy of the configuration has. Raises CommandError, DefinitionsError."""
    try:
        return from_properties(query_block(host, DEFINITIONS, timeout=timeout))
    except ValueError as error:
        raise DefinitionsError(str(error)) from None
