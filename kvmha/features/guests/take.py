"""Keep what virsh has changed: libvirt's definition of a guest becomes the cluster's."""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.actions.admission import libvirt_access
from kvmha.actions.guest_config import change, libvirt_domains
from kvmha.actions.guest_config.guest_store import ChangeOptions, claim_guests
from kvmha.errors import UserError
from kvmha.features.guests.undo import list_revisions
from kvmha.features.guests.update_definition import Update, store_definition
from kvmha.host import Host
from kvmha.policy.cluster.claims import CONTROL
from kvmha.remedy import about, advise, with_remedy
from kvmha.tools.domain import differences
from kvmha.tools.libvirt.definitions import KeptDomain


def take_definition(host: Host, name: str, options: ChangeOptions) -> Update:
    """Make what libvirt has the cluster's definition: what virsh edit left, or else what the guest runs with.

    The node where it runs comes first: on others an old domain may be left.
    """
    with claim_guests(host, options, name, kind=CONTROL) as (operation, store):
        live = store.live
        kept = change.read_kept_definition(live.document, name)
        params = change.find_guest(live.records, name).params
        seen = live.status.resource(name)
        nodes = dict.fromkeys((*(seen.nodes if seen is not None else ()), live.here))
        domains = [(node, domain) for node in nodes if (domain := _find_domain(host, params, node)) is not None]
        if not domains:
            raise UserError(about(name, f"libvirt has no such domain on {', '.join(nodes)}"))
        node, domain = next((each for each in domains if each[1].is_persistent), domains[0])
        source = f"libvirt on {node}"
        lines = differences.describe_differences(kept.xml, domain.xml)
        if not domain.is_persistent and not lines:
            # libvirt's own text of a definition is longer, and says the same.
            return store_definition(operation, store, name, change.read_kept_text(live.document, name), source=source)
        # A dry run reports the differences with the change.
        if not options.is_dry_run:
            for line in lines:
                options.report(f"    {line}")
        earlier = [each.xml for each in list_revisions(live, name, options.warn)[1:]] if kept.revision > 1 else []
        remedy = "make your change with " + advise(f"kvmha guest edit {name}") + " instead"
        objections = [
            with_remedy(f"{name}: {part}: a change waits for its next start, and would be dropped", remedy)
            for part in differences.find_dropped(kept.xml, earlier, domain.xml)
        ]
        if domain.is_persistent and domain.snapshots:
            objections.append(libvirt_domains.snapshots_error(domain, node))
        update = store_definition(operation, store, name, domain.xml, source=source, objections=objections)
        if not operation.proceed():
            return update
        rest = libvirt_domains.release_domain(host, domain, libvirt_access.node_uri(host, params, node))
        if rest:
            options.warn(f"{name}: {source} keeps its own definition: " + rest)
        return update


def _find_domain(host: Host, params: Mapping[str, str], node: str) -> KeptDomain | None:
    return libvirt_access.domains_at(host, libvirt_access.node_uri(host, params, node)).kept_domain(params["domain"])
