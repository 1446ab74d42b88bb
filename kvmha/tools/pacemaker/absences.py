"""The records of guests' switches to a second site: a property for each guest, by its UUID, else its name.

Agents read them too, so this module needs no library.
"""

from __future__ import annotations

import contextlib

from kvmha.policy.sites.site_switch import Absence
from kvmha.store.blocks import ABSENCES
from kvmha.tools.pacemaker.block_query import query_block

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from kvmha.host import Host


def parse_absence(properties: Mapping[str, str], uuid: str) -> Absence:
    """Return a guest's record from the properties of the block. Raises ValueError."""
    return ABSENCES.find(properties, Absence, uuid) or Absence()


def parse_all(properties: Mapping[str, str]) -> dict[str, Absence]:
    """Return the records that can be read, by UUID; the latest switch is last."""
    records = {}
    for key in ABSENCES.list_texts(properties):
        with contextlib.suppress(ValueError):
            records[key] = parse_absence(properties, key)
    return dict(sorted(records.items(), key=lambda item: item[1].turn))


def query_absence(host: Host, uuid: str, *, timeout: float) -> Absence:
    """Return a guest's record in this node's copy of the configuration. Raises CommandError, ValueError."""
    return parse_absence(query_block(host, ABSENCES, timeout=timeout), uuid)
