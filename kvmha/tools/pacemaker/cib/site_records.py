"""What a cluster that stands by for another knows, in its configuration: a property for each replica."""

from __future__ import annotations

from kvmha.policy.sites import site_records
from kvmha.policy.sites.site import SiteState
from kvmha.store.blocks import REPLICAS
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Element, own_properties


def read(live: cib.Cib) -> SiteState:
    """Return the records. Raises ValueError for one that cannot be read."""
    return site_records.parse_state(own_properties.read(live, REPLICAS))


def write(root: Element, state: SiteState) -> None:
    """Write the records into a configuration, in place of the old ones."""
    own_properties.write(root, REPLICAS, site_records.format_state(state))
