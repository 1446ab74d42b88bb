"""A first cluster.yaml from a running cluster, tried as kvmha cluster apply --dry-run tries it.

A resource that the description would restart, or for which it is not valid, is left out and named: apply keeps it.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Iterator, Mapping

import yaml

from kvmha.cluster.description import cluster_yaml, description_text, stored_description
from kvmha.cluster.description.configuration import settings
from kvmha.cluster.description.configuration.parts import Setting
from kvmha.cluster.description.fields import CLUSTER, ClusterDescription
from kvmha.cluster.description.resource_ids import drbd_device_id
from kvmha.cluster.facts import facts_from_files
from kvmha.cluster.state.cluster_source import read_text_file
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError, cannot_write
from kvmha.features.apply import apply_description, apply_plan, apply_steps
from kvmha.features.apply.apply_plan import ApplyPlan
from kvmha.features.apply.running_nodes import Values, as_options, describe_nodes
from kvmha.features.apply.running_resources import describe_resources, find_obstacle
from kvmha.host import Host
from kvmha.policy.cluster.secret_names import hide_addresses
from kvmha.policy.protection.node_points import RESTART_MARK
from kvmha.record import Record
from kvmha.remedy import about, advise
from kvmha.store.files import FIREWALL_RULES
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import configuration_items as kinds
from kvmha.tools.pacemaker.cib import difference as differences

SOURCE = "cluster.yaml"

HEAD = "# Written from the running cluster by kvmha cluster describe.\n"

RESOURCE_PLACE = re.compile(r"(drbd|guests|floating_ips|alerts)\[(\d+)\]")

PASSING_PROPERTIES = ("maintenance-mode", "stop-all-resources", RESTART_MARK)


class FirstDescription(Record):
    """A cluster.yaml, and how far it is right."""

    text: str
    """With the passwords."""
    not_described: tuple[str, ...] = ()
    """What the cluster has beyond it, and apply keeps."""
    additions: tuple[str, ...] = ()
    """The items to which apply would add what the templates set."""
    errors: tuple[str, ...] = ()
    """Why apply would refuse it."""

    @property
    def shown_text(self) -> str:
        """The text with ... in place of its passwords."""
        return description_text.hide_for_readers(self.text)


def describe_cluster(host: Host) -> FirstDescription:
    """Return the description of this node's cluster. Raises UserError, CommandError."""
    saved = LiveCluster(host).text
    live = cib.parse(saved)
    facts = facts_from_files(conf=read_text_file(host, corosync_conf.PATH), cib=saved)
    assert facts.ring is not None
    if stored_description.read_text(live) is not None:
        # Whatever a second one lacked, apply would remove.
        raise UserError(
            "the cluster has a description",
            advise("kvmha cluster show", "prints it") + ", with ... in place of passwords",
        )
    frame = {"cluster": facts.ring.cluster, **describe_nodes(host, facts, facts.ring, live)}
    frame["hosts"] = {} if FIREWALL_RULES.exists(host) else {"firewall": False}
    left_out: dict[str, str] = {}
    while True:
        values = frame | describe_resources(host, live, frame["nodes"], left_out)
        described, obstacles = _try_values(host, live, values, left_out)
        if obstacles.keys() <= left_out.keys():
            return described
        left_out |= obstacles


def write_description(host: Host, path: str, described: FirstDescription, *, is_dry_run: bool) -> None:
    """Write a new file that only its owner can read. Raises UserError."""
    if host.exists(path) or host.link(path):
        raise UserError(about(path, "exists already (name a new file)"))
    try:
        if not is_dry_run:
            host.write(path, described.text, 0o600)
    except OSError as error:
        raise cannot_write(path, error) from None


def _try_values(
    host: Host, live: cib.Cib, values: Values, left_out: Mapping[str, str]
) -> tuple[FirstDescription, dict[str, str]]:
    """Return the description of these values, and the resources that stand in its way, with the reasons."""
    try:
        text = _format(values | _describe_settings(live, None))
        text = _format(
            values | _describe_settings(live, cluster_yaml.parse_complete(host, text, SOURCE, is_applied=True))
        )
        wanted = apply_plan.render_wanted(cluster_yaml.parse_complete(host, text, SOURCE, is_applied=True))
    except cluster_yaml.DescriptionError as error:
        obstacles = {}
        for mistake in error.mistakes:
            if place := RESOURCE_PLACE.match(mistake.subject):
                name = values[place[1]][int(place[2])]["name"]
                obstacles[drbd_device_id(name) if place[1] == "drbd" else name] = mistake.said
        errors = tuple(map(str, error.mistakes))
        return FirstDescription(text=text, errors=errors), obstacles
    plan = apply_description.plan_wanted(host, wanted, ())
    not_described = tuple(_list_not_described(plan, live, left_out))
    remarks = "".join(f"#   {' '.join(line.split())}\n" for line in not_described)
    refusal = apply_steps.why_refused(plan, allows_restart=False)
    described = FirstDescription(
        text=text + (f"\n# Not described, and kept by kvmha cluster apply:\n{remarks}" if remarks else ""),
        not_described=not_described,
        additions=tuple(difference.item.title for difference in plan.to_do()),
        errors=(*apply_description.list_check_errors(wanted), *filter(None, (refusal,))),
    )
    changed = {difference.item.id for difference in plan.to_do()}
    disturbed = {change.subject.partition(":")[0]: change for change in plan.disturbed}
    # What only follows another resource stays, if that one explains it.
    culprits = [name for name in disturbed if name in changed] or list(disturbed)
    reasons = {name: f"apply would {disturbed[name].action} it: {disturbed[name].reason}" for name in culprits}
    return described, reasons


def _describe_settings(live: cib.Cib, described: ClusterDescription | None) -> Values:
    """Return the properties and defaults that differ from those of the templates; without a description, all."""
    taken = {name for field in CLUSTER if field.name == "properties" for name, _why in field.taken}
    properties = {name: value for name, value in live.properties.items() if name not in {*taken, *PASSING_PROPERTIES}}
    if described is None:
        return {"properties": as_options(properties), "resource_defaults": as_options(live.resource_defaults)}
    bare = described.replace(properties={}, resource_defaults={})
    usual = settings.properties(bare)
    if any(setting.name == "placement-strategy" for setting in usual):
        properties.setdefault("placement-strategy", "default")
    return {
        "properties": _without_usual(properties, usual),
        "resource_defaults": _without_usual(live.resource_defaults, settings.resource_defaults(bare)),
    }


def _without_usual(values: Mapping[str, str], usual: tuple[Setting, ...]) -> Values:
    same = {each.name for each in usual if kinds.is_same_value(each.name, each.value, values.get(each.name, ""))}
    return as_options({name: value for name, value in values.items() if name not in same})


def _format(values: Values) -> str:
    """Return the text, with its fields in the order of the manual."""
    dump = functools.partial(yaml.safe_dump, sort_keys=False, allow_unicode=True, width=120)
    parts = (
        dump({field.name: values[field.name]}, default_flow_style=False if field.name == "cluster" else None)
        for field in CLUSTER
        if values.get(field.name)
    )
    return HEAD + "".join(parts)


def _list_not_described(plan: ApplyPlan, live: cib.Cib, left_out: Mapping[str, str]) -> Iterator[str]:
    """Yield what the cluster has and the description does not say, without any values."""
    for difference in plan.comparison.by_hand():
        item = difference.item
        if difference.act == differences.CHANGE:
            yield f"{item.title}: {', '.join(hide_addresses(change.field) for change in difference.kept)}"
            continue
        resource = live.resource(item.id)
        reason = left_out.get(item.id) or (find_obstacle(resource) if resource is not None else "")
        if item.kind == kinds.FENCE_DEVICE:
            reason = "cluster.yaml has a device for each node; delete this one after kvmha fence prove"
        yield f"{item.title} ({reason})" if reason else item.title
    yield from plan.comparison.unread
