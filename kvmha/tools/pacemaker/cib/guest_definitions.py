"""Read and write the guests' definitions in the XML of a configuration, for ``cib.apply_edit``."""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.store.blocks import DEFINITIONS
from kvmha.tools.pacemaker import cib, guest_definitions
from kvmha.tools.pacemaker.cib import Element, named_disks, own_properties
from kvmha.tools.pacemaker.guest_definitions import DefinitionsError, StoredDefinition


def read(root: Element) -> dict[str, StoredDefinition]:
    """Return the definitions by name of the guest's domain. Raises DefinitionsError."""
    return guest_definitions.from_properties(own_properties.read(root, DEFINITIONS))


def write(root: Element, definitions: Mapping[str, StoredDefinition]) -> None:
    """Write all definitions in place of the old ones.

    Raises DefinitionsError if those are damaged, and UserError for one that names a disk which is being deleted.
    """
    before = read(root)
    own_properties.write(root, DEFINITIONS, guest_definitions.to_properties(definitions) if definitions else {})
    named_disks.keep(root, before, definitions)


def replace(
    host: Host,
    name: str,
    old: StoredDefinition | None,
    new: StoredDefinition,
    *,
    timeout: float,
    lost_records: Mapping[str, Mapping[str, str]] | None = None,
) -> None:
    """Write a guest's definition in the live configuration, in place of the one that it was made from.

    Raises CommandError, and DefinitionsError if that is no longer the current one.
    """

    def edit(root: Element) -> None:
        definitions = read(root)
        if definitions.get(name) != old:
            raise DefinitionsError(f"the definition of {name} was changed at the same time by another command")
        own_properties.put_back(root, lost_records or {})
        write(root, {**definitions, name: new})

    try:
        cib.apply_edit(host, edit, timeout=timeout)
    except UserError as error:
        raise DefinitionsError(str(error)) from None
