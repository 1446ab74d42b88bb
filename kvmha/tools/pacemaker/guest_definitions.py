"""The guests' definitions that the cluster keeps: all of them in one packed property of Pacemaker's configuration.

Every node has them on its disk, a node that joins gets them before anything starts there, and a definition changes in
one transaction with the guest's resource. They are packed together because a message between Pacemaker's daemons is
limited to 128 KiB before 3.0.1: packed one by one, some 120 guests would exceed it.

Agents read them too, so this module needs no library.
"""

from __future__ import annotations

from kvmha.record import Record, plain
from kvmha.remedy import advise, with_remedy

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from kvmha.host import Host

PROPERTY = "kvmha-guests"
"""The property, and the id of its block: a block of its own, so that pcs and crmsh leave it alone."""

PASSWORD_PREFIX = "passwd-"
"""Before a guest's name: the property with its VNC and SPICE passwords. Cluster reports mask properties of such names,
and cannot look into packed ones."""

AGENT = "VirtualDomain"
"""How the author of a change begins that an agent made: disks had moved while the guest ran."""

FORMAT = 1

NO_SUCH_OBJECT = 105
"""The exit code of cibadmin for an XPath that nothing matches (CRM_EX_NOSUCH in Pacemaker's results.h)."""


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
    import base64
    import json
    import zlib

    guests = {
        name: {key: value for key, value in plain(definition).items() if key != "passwords"}
        for name, definition in definitions.items()
    }
    text = json.dumps({"format": FORMAT, "guests": guests}, separators=(",", ":"), sort_keys=True)
    passwords = {
        f"{PASSWORD_PREFIX}{name}": json.dumps(dict(definition.passwords), separators=(",", ":"), sort_keys=True)
        for name, definition in sorted(definitions.items())
        if definition.passwords
    }
    return {PROPERTY: base64.b64encode(zlib.compress(text.encode(), 9)).decode(), **passwords}


def from_properties(properties: Mapping[str, str]) -> dict[str, StoredDefinition]:
    """Return the definitions by name of the guest's domain; none without the property. Raises DefinitionsError."""
    if PROPERTY not in properties:
        return {}
    import base64
    import json
    import zlib

    try:
        content = json.loads(zlib.decompress(base64.b64decode(properties[PROPERTY], validate=True)))
        if content["format"] > FORMAT:
            raise DefinitionsError("written by a newer kvmha (upgrade kvmha on this node)")
        return {
            name: StoredDefinition(
                **{key: value for key, value in values.items() if key in StoredDefinition._fields},
                passwords=json.loads(properties.get(f"{PASSWORD_PREFIX}{name}", "{}")),
            )
            for name, values in content["guests"].items()
        }
    except (ValueError, KeyError, TypeError, AttributeError, zlib.error):
        raise DamagedError(
            with_remedy(f"the property {PROPERTY} is damaged", advise("kvmha guest undo --all", "restores it"))
        ) from None


def query(host: Host, *, timeout: float) -> dict[str, StoredDefinition]:
    """Return the definitions that this node's copy of the configuration has. Raises CommandError, DefinitionsError."""
    path = f"//cluster_property_set[@id='{PROPERTY}']"
    done = host.run("cibadmin", "--query", "--xpath", path, timeout=timeout, ok=(0, NO_SUCH_OBJECT))
    return from_properties(_parse_block(done.out)) if done.rc == 0 else {}


def _parse_block(xml: str) -> dict[str, str]:
    """Return the names and values of a block of properties."""
    from xml.parsers import expat

    values: dict[str, str] = {}

    def start(tag: str, attributes: dict[str, str]) -> None:
        if tag == "nvpair":
            values[attributes.get("name", "")] = attributes.get("value", "")

    parser = expat.ParserCreate()
    parser.StartElementHandler = start
    try:
        parser.Parse(xml, True)
    except expat.ExpatError as error:
        raise DefinitionsError(f"cibadmin printed no XML: {error}") from None
    return values
