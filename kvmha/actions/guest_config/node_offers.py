"""Fit a new guest to what all of its nodes offer: Hyper-V's features, and the addresses for its room."""

from __future__ import annotations

import functools
from collections.abc import Mapping, Sequence

from kvmha.actions.admission import libvirt_access
from kvmha.actions.guest_config.guest_store import GuestStore
from kvmha.tools import libvirt
from kvmha.tools.domain import hyperv, new_machine, parse_tree, sizes
from kvmha.tools.domain.disks import parse_disks
from kvmha.tools.libvirt.capabilities import Capabilities, Offer

TIMEOUT_S = 30.0


def fit_to_nodes(store: GuestStore, name: str, xml: str, fields: Sequence[str], *, is_windows: bool) -> str:
    """Return the definition of a new guest that has these fields of cluster.yaml. Raises UserError."""
    is_kvm = parse_tree(xml).get("type") == "kvm"
    if not is_kvm or (not is_windows and sizes.is_addressable(xml, sizes.FEWEST_BITS)):
        return xml
    offers = _query_offers(store, name, xml, fields)
    for offer in offers.values():
        xml = sizes.with_addressable_room(xml, offer.address_bits or sizes.MODEL_BITS)
    return _with_hyperv(store, name, xml, offers) if is_windows else xml


def _with_hyperv(store: GuestStore, name: str, xml: str, offers: Mapping[str, Offer]) -> str:
    by_node = {node: hyperv.OLDEST if offer.hyperv is None else offer.hyperv for node, offer in offers.items()}
    for node, offered in by_node.items():
        usable = hyperv.choose_features(hyperv.FEATURES, offered)
        if lacking := [feature for feature in hyperv.FEATURES if feature not in usable]:
            store.warn_once(f"{name}: without Hyper-V's {', '.join(lacking)}, which {node} does not offer")
    return hyperv.with_features(xml, set.intersection(*map(set, by_node.values() or [hyperv.OLDEST])))


def _query_offers(store: GuestStore, name: str, xml: str, fields: Sequence[str]) -> dict[str, Offer]:
    """Return the offers of the nodes that may run the guest; warn of those that give none."""
    host = store.host
    bare = new_machine.with_storage(xml, dict.fromkeys(disk.target for disk in parse_disks(xml)))
    planned = store.plan_addition(bare, fields, source=name)
    params = planned.render_params()

    def query(uri: str) -> Offer:
        libvirt.import_binding()
        return Capabilities(host, uri, lambda: TIMEOUT_S).query_offer()

    online = store.live.list_online(planned.guest.nodes)
    calls = [functools.partial(query, libvirt_access.node_uri(host, params, node)) for node in online]
    answers = dict(zip(online, host.call_in_parallel(calls, what="libvirt", timeout=TIMEOUT_S)))
    for node in planned.guest.nodes or [each.name for each in planned.after.nodes]:
        if not isinstance(answer := answers.get(node, "it is not online"), Offer):
            store.warn_once(f"{name}: might not start on {node}, whose features could not be checked: {answer}")
    return {node: answer for node, answer in answers.items() if isinstance(answer, Offer)}
