"""The secrets that a cluster has, for a cluster.yaml with ``...`` in their places, as kvmha cluster show prints it.

Invariant: a hidden value gets only the secret of the same thing. Where that is not sure it is refused.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from kvmha.cluster.description import stored_description
from kvmha.cluster.description.resource_ids import drbd_device_id, fence_device_id
from kvmha.errors import UserError
from kvmha.features.apply import apply_plan
from kvmha.host import Host
from kvmha.policy.cluster.secret_names import HIDDEN, has_secret_address
from kvmha.record import plain
from kvmha.store.files import NOTIFY
from kvmha.tools import nut
from kvmha.tools.alert_conf import Recipients
from kvmha.tools.pacemaker import cib

Values = Mapping[str, Any]
Groups = Iterator[tuple[str, Values]]
"""The place of a group in cluster.yaml, and what the cluster has for its fields."""


def find_kept(host: Host, values: Values) -> dict[str, str]:
    """Return what the cluster and this node have for the reader's values, by place. Raises UserError."""
    groups = [*_find_in_host_files(host, values)]
    kept = {}
    if text := apply_plan.read_live_cib(host):
        live = cib.parse(text)
        groups += [*_find_parameters(live, values), *_find_probes(live, values)]
        kept = dict(_find_recipients(live, values))
    return kept | {f"{place}.{name}": value for place, group in groups for name, value in group.items() if value}


def _find_parameters(live: cib.Cib, values: Values) -> Groups:
    params = {each.id: each.params for each in live.primitives()}
    yield "properties", live.properties
    yield "resource_defaults", live.resource_defaults
    for section, find_id in (("guests", str), ("floating_ips", str), ("drbd", drbd_device_id)):
        for number, entry in enumerate(values[section]):
            yield f"{section}[{number}].options", params.get(find_id(entry["name"]), {})
    for number, alert in enumerate(values["alerts"]):
        yield from ((f"alerts[{number}].options", each.params) for each in live.alerts if each.id == alert["name"])
    for position, node in enumerate(values["nodes"]):
        for number, device in enumerate(node["fencing"]):
            resource = live.resource(fence_device_id(node["name"], number, device["name"]))
            if resource is not None and resource.agent.endswith(f":{device['agent']}"):
                yield f"nodes[{position}].fencing[{number}].options", resource.params
                if len(node["fencing"]) == 1:
                    yield f"nodes[{position}].fencing.options", resource.params


def _find_probes(live: cib.Cib, values: Values) -> Groups:
    stored = stored_description.read(live)
    if stored is None:
        return
    services = {guest.name: guest.service for guest in stored.guests}
    for number, guest in enumerate(values["guests"]):
        if service := services.get(guest["name"]):
            yield f"guests[{number}].service", {"probe": service.probe}
        elif resource := live.resource(guest["name"]):
            yield f"guests[{number}].service", {"probe": resource.params.get("service_probe")}
    if stored.site:
        yield "site.services", stored.site.services


def _find_recipients(live: cib.Cib, values: Values) -> Iterator[tuple[str, str]]:
    for number, alert in enumerate(values["alerts"]):
        kept = [each.value for old in live.alerts if old.id == alert["name"] for each in old.recipients]
        for position, old_position in _match_addresses(alert["recipients"], kept).items():
            yield f"alerts[{number}].recipients[{position}]", kept[old_position]


def _find_in_host_files(host: Host, values: Values) -> Groups:
    yield "power.login", {"password": nut.read_password(host)}
    recipients = None
    with contextlib.suppress(UserError):
        recipients = NOTIFY.read(host, Recipients) if values["notify"] else None
    if recipients is None:
        return
    if recipients.smtp:
        yield "notify.smtp", {"password": recipients.smtp.password}
    written = [hook["url"] or hook["url_file"] or "" for hook in values["notify"]["webhooks"]]
    kept = [hook.url or hook.url_file or "" for hook in recipients.webhooks]
    for position, old_position in _match_addresses(written, kept).items():
        yield f"notify.webhooks[{position}]", plain(recipients.webhooks[old_position])


def _match_addresses(written: Sequence[str], kept: Sequence[str]) -> dict[int, int]:
    """Return for positions in the first list those in the second; for hidden addresses only if they are as many."""
    same = {number: kept.index(each) for number, each in enumerate(written) if kept.count(each) == 1}
    hidden = [number for number, each in enumerate(written) if each == HIDDEN]
    secret = [number for number, each in enumerate(kept) if has_secret_address(each) and each not in written]
    return same | (dict(zip(hidden, secret)) if len(hidden) == len(secret) else {})
