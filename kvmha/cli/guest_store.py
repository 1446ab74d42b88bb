"""Store a change of a guest in the cluster, once nothing speaks against it."""

from __future__ import annotations

import copy
import functools
import sys

from kvmha import decision_journal
from kvmha.cli import cluster_admission, node_objections
from kvmha.cluster import description_text
from kvmha.cluster.apply_plan import ApplyPlan
from kvmha.errors import UserError
from kvmha.gather import cluster_source, stopped_resources
from kvmha.guests import conflicts, definition, limits, old_configurations, resource_change, safety
from kvmha.guests.old_configurations import History
from kvmha.tools import cib, crm_resource
from kvmha.tools.guest_definitions import StoredDefinition

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterable, Iterator, Sequence
    from typing import Any as Element

    from kvmha.cluster.fields import ClusterDescription
    from kvmha.guests.change import GuestChange
    from kvmha.host import Host
    from kvmha.tools.crm_mon import ClusterStatus

START_TIMEOUT_S = 600.0
"""Seconds for the cluster to start a guest: its own timeout may be long."""

REFRESH_TIMEOUT_S = 60.0


class GuestStore:
    """The cluster as one command has found it. Raises UserError if it cannot be changed now."""

    def __init__(self, args: argparse.Namespace, host: Host, root: Element) -> None:
        self._host, self._root, self._is_overridden = host, root, args.override
        self.status = safety.query_status(host)
        safety.refuse_without_majority(host, self.status)
        self.say = functools.partial(print, file=sys.stderr if args.json else sys.stdout, flush=True)
        self.described, unread = read_description(host, root)
        for message in unread:
            self.say(message)

    def check(self, planned: GuestChange, *, command: str, objections: Iterable[str] = ()) -> bool:
        """Tell whether there is anything to change. Raises UserError if something is against it.

        ``objections`` are those that the command has found itself.
        """
        changed = copy.deepcopy(self._root)
        unstored = planned.apply(changed)
        if unstored and planned.previous is not None:
            raise UserError(f"{unstored}; nothing was changed")
        before, after = cib.format_tree(self._root), cib.format_tree(changed)
        if before == after:
            return False
        safety.refuse_too_large(self._host, cib.parse(before), after)
        self.refuse((*objections, *self._find_objections(planned, before, after, command)), command=command)
        if unstored:
            self.say(unstored)
        return True

    def refuse(self, objections: Sequence[str], *, command: str) -> None:
        """Raise UserError for objections; with --override they go to the log."""
        if objections and not self._is_overridden:
            raise UserError("\n".join((*objections, "nothing was changed (--override continues)")))
        for objection in objections:
            decision_journal.log_warning(f"{command} --override, despite: {objection}")

    def apply(self, planned: GuestChange, *, command: str, objections: Iterable[str] = ()) -> bool:
        """Make a change, and tell whether there was any. Raises UserError if something is against it."""
        name = planned.name
        if not self.check(planned, command=command, objections=objections):
            return False
        previous = planned.previous or StoredDefinition(xml="")
        # What an earlier definition had already is no news.
        notes = [note for note in planned.notes if note.rpartition(" ")[2] not in previous.xml]
        if notes:
            self.say(f"{name}: added to its definition: {', '.join(notes)}")
        known = definition.find_readable_secrets(previous.xml) if previous.xml else ()
        for part in set(definition.find_readable_secrets(planned.stored.xml)) - set(known):
            self.say(f"{name}: <{part}> can be read by root and the group haclient on every node")
        for kind in sorted(previous.passwords.keys() - planned.stored.passwords.keys()):
            self.say(f"{name}: {kind} without its password from its next start on (passwd of <graphics> sets one)")
        if planned.stored != previous:
            self.say_limits(name, planned.stored.xml, previous.xml)
        cib.apply_edit(self._host, planned.apply)
        if self.described is not None and (planned.fields or planned.previous is None):
            self.say(f"for guests in your cluster.yaml: {description_text.format_guest(name, planned.fields)}")
        return True

    def say_limits(self, name: str, xml: str, before: str = "") -> None:
        """Say what kvmha cannot do with a guest of this definition, and could with the one before."""
        known = set(limits.find_limits(self._host, before)) if before else set()
        for limit in limits.find_limits(self._host, xml):
            if limit not in known:
                self.say(f"{name}: {limit}")

    def wait_for_start(self, name: str) -> tuple[str, str]:
        """Wait until the cluster is idle; return where a guest runs, and why it does not run if it should.

        Of one that was down, earlier failures are forgotten, so that it is tried again.
        """
        before = self.status.resource(name)
        if before is not None and not before.nodes:
            crm_resource.refresh(self._host, name, timeout=REFRESH_TIMEOUT_S)
        stopped = stopped_resources.wait_for_stopped(self._host, timeout=START_TIMEOUT_S)
        seen = safety.query_status(self._host).resource(name)
        node = seen.nodes[0] if seen is not None and seen.nodes else ""
        return node, next((resource.said for resource in stopped if resource.name == name), "")

    def history(self, name: str) -> History:
        """Return the earlier definitions of a guest, from all nodes."""
        return open_history(self._host, self._root, self.status, name)

    def query(self) -> Element:
        """Return the configuration as it is now."""
        return cib.parse_tree(cib.query(self._host))

    def _find_objections(self, planned: GuestChange, before: str, after: str, command: str) -> Iterator[str]:
        """Yield what speaks against a change and can be overridden. Raises UserError for anything else."""
        name = planned.name
        if planned.previous is not None:
            yield from (
                f"{name}: {disk}: {old} lacks what the guest has written to {now} since"
                for disk, old, now in self.history(name).find_left_disks(
                    planned.definition.name, planned.previous, planned.stored.xml
                )
            )
        yield from conflicts.find_objections(self._host, before, after, warn=self.say, name=name)
        resource = cib.parse(after).resource(name)
        yield from node_objections.find_objections(
            self._host, name, planned.definition, resource.params if resource is not None else {},
            here=safety.own_node(self._host, self.status),
            nodes=safety.list_online(self.status, planned.guest.nodes), unreachable=set(),
            is_changed=planned.stored != planned.previous or cib.parse(before).resource(name) is None,
        )  # fmt: skip
        comparison = resource_change.compare(planned.before, planned.after)
        plan = ApplyPlan(comparison=comparison, is_there=True, disturbed=(), refused=(), before=before, result=after)
        yield from cluster_admission.find_objections(
            self._host, plan, name=name, is_overridden=self._is_overridden, command=command
        )
        yield from safety.find_disturbed(self._host, name, before, after)


def read_description(host: Host, root: Element) -> tuple[ClusterDescription | None, tuple[str, ...]]:
    """Return the cluster's description, that of this node or the one applied last, and what cannot be used."""
    described, unread = cluster_source.read_node_description(host, root)
    if described is not None:
        return described, unread
    applied, problems = cluster_source.read_applied_description(cib.parse(cib.format_tree(root)))
    return applied, (*unread, *problems)


def open_history(host: Host, root: Element, status: ClusterStatus, name: str) -> History:
    """Return the earlier definitions of a guest, also of one that was removed; nodes that do not answer are named."""
    uris = old_configurations.find_uris(host, root, status, name)
    return History(host, uris, functools.partial(print, file=sys.stderr))
