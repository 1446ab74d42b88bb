"""The records of guests' switches to a second site: a property for each guest, by its UUID, else its name.

Agents read them too, so this module needs no library.
"""

from __future__ import annotations

import contextlib
from xml.etree import ElementTree

from kvmha.policy.site_records import parse_record
from kvmha.policy.site_switch import Absence

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from kvmha.host import Host

BLOCK = "kvmha-absences"
PREFIX = "kvmha-absence-"

NO_SUCH_OBJECT = 105
"""The exit code of cibadmin for an XPath that nothing matches."""


def parse_absence(properties: Mapping[str, str], uuid: str) -> Absence:
    """Return a guest's record from the properties of the block. Raises ValueError."""
    name = PREFIX + uuid
    return parse_record(Absence, name, properties[name]) if name in properties else Absence()


def parse_all(properties: Mapping[str, str]) -> dict[str, Absence]:
    """Return the records that can be read, by UUID; the latest switch is last."""
    records = {}
    for key in (name.removeprefix(PREFIX) for name in properties if name.startswith(PREFIX)):
        with contextlib.suppress(ValueError):
            records[key] = parse_absence(properties, key)
    return dict(sorted(records.items(), key=lambda item: item[1].turn))


def query_absence(host: Host, uuid: str, *, timeout: float) -> Absence:
    """Return a guest's record in this node's copy of the configuration. Raises CommandError, ValueError."""
    path = f"//cluster_property_set[@id='{BLOCK}']"
    done = host.run("cibadmin", "--query", "--xpath", path, timeout=timeout, ok=(0, NO_SUCH_OBJECT))
    try:
        pairs = () if done.rc else ElementTree.fromstring(done.out).iter("nvpair")
    except ElementTree.ParseError as error:
        raise ValueError(f"cibadmin printed no XML: {error}") from None
    return parse_absence({pair.get("name", ""): pair.get("value", "") for pair in pairs}, uuid)
