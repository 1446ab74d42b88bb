"""Store a change of a guest in the cluster, once nothing speaks against it."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

from kvmha.actions.admission import (
    conflicts,
    definition,
    limits,
    node_objections,
    other_nodes,
    room_check,
    safety,
    same_things,
    unsafe_devices,
)
from kvmha.actions.admission.author import Author
from kvmha.actions.command_frame import guest_watch
from kvmha.actions.command_frame.frame import SAME_COMMAND, Operation, operate
from kvmha.actions.guest_config import change, old_configurations
from kvmha.actions.guest_config.change import GuestChange, find_guest, read_definitions
from kvmha.actions.guest_config.old_configurations import History
from kvmha.cluster.description import description_text, primary_role, stored_description
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.cluster.facts.records import GUEST_AGENTS
from kvmha.cluster.state import cluster_source
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import ObjectionsError, UserError
from kvmha.host import Host
from kvmha.policy.cluster.claims import CHANGE, ClaimKind
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy
from kvmha.storage import left_disks
from kvmha.store import decision_journal
from kvmha.tools.domain.accelerator import DEVICE, EMULATED, is_emulated
from kvmha.tools.domain.completion import list_inherited_notes
from kvmha.tools.pacemaker import cib, crm_resource
from kvmha.tools.pacemaker.cib import Document
from kvmha.tools.pacemaker.guest_definitions import StoredDefinition
from kvmha.tools.qemu import qemu_process

START_TIMEOUT_S = 600.0
"""Seconds for the cluster to start a guest: its own timeout may be long."""

REFRESH_TIMEOUT_S = 60.0

KEPT_FIELDS = frozenset(("memory", "vcpu", "prefers", "priority"))
"""Fields that the resource of a new guest keeps, also when a cluster.yaml without that guest is applied."""


class ChangeOptions(Record):
    """Who changes a guest by which command, and where its lines go."""

    command: str
    """As the journal and the log name it: ``guest add``."""
    author: Author
    report: Callable[[str], None]
    """Gets each step, or in a dry run what would be done."""
    warn: Callable[[str], None]
    is_overridden: bool = False
    is_dry_run: bool = False


class GuestStore:
    """The cluster as one command has found it. Raises UserError if it cannot be changed now."""

    needs_place = False
    """Whether a new guest that would start nowhere is refused, even with --override."""

    def __init__(self, live: LiveCluster, options: ChangeOptions) -> None:
        self.host = live.host
        self.options = options
        self._warned: set[str] = set()
        for message in self.read(live):
            options.report(message)

    def read(self, live: LiveCluster | None = None) -> tuple[str, ...]:
        """Ask the cluster again; return what of its description cannot be used."""
        self.live = live or LiveCluster(self.host).require()
        safety.refuse_without_majority(self.live)
        self.described, unread = read_description(self.host, self.live.document)
        return unread

    def warn_once(self, message: str) -> None:
        """Warn of something that a command may find several times."""
        if message not in self._warned:
            self._warned.add(message)
            self.options.warn(message)

    def describe_load(self) -> object:
        """Return a value that is another one once a node or a guest has changed, or a guest has moved."""
        live = self.live.records
        status = self.live.status
        guests = [(each, status.resource(each.id)) for each in live.primitives() if each.agent in GUEST_AGENTS]
        nodes = [node.replace(attributes={}) for node in status.nodes]
        return guests, nodes, live.nodes, read_definitions(self.live.root)

    def plan_addition(self, xml: str, fields: Collection[str], *, source: str) -> GuestChange:
        """Return ``change.plan_addition`` for this cluster and author. Raises UserError."""
        return change.plan_addition(
            self.host, self.live.document, self.described, xml, fields, source=source, author=self.options.author
        )

    def plan_update(
        self, name: str, xml: str, *, source: str, fields: Collection[str] = (), released: Collection[str] | None = None
    ) -> GuestChange:
        """Return ``change.plan_update`` for this cluster and author. Raises UserError."""
        return change.plan_update(
            self.host,
            self.live.document,
            self.described,
            name,
            xml,
            source=source,
            author=self.options.author,
            assignments=fields,
            released=released,
        )

    def check(
        self,
        planned: GuestChange,
        *,
        objections: Iterable[str] = (),
        future_files: Collection[str] = (),
        is_admitted: bool = False,
    ) -> bool:
        """Tell whether there is anything to change. Raises UserError if something is against it.

        ``objections`` are those that the command has found itself; ``future_files`` are those that it would make.
        The agent, the nodes and the room are not asked again for a guest that ``is_admitted``.
        """
        primary_role.refuse_retired(self.live.records)
        root = self.live.document.copy_tree()
        unstored = planned.apply(root)
        if unstored and planned.previous is not None:
            raise UserError(unstored)
        text = cib.format_tree(root)
        if text == cib.format_tree(self.live.root):
            return False
        after = cib.Document(text, root)
        safety.refuse_too_large(self.host, self.live.records, after.text)
        self.refuse((*objections, *self._find_objections(planned, after, future_files, is_admitted)))
        if unstored:
            self.options.report(unstored)
        if is_emulated(planned.stored.xml) and not (planned.previous and is_emulated(planned.previous.xml)):
            cause = "" if self.host.exists(DEVICE) else f"this host has no {DEVICE}: "
            self.warn_once(
                with_remedy(
                    f"{planned.name}: {EMULATED}", cause + advise("kvmha cluster check --live", "has the remedy")
                )
            )
        return True

    def refuse(self, objections: Sequence[str]) -> None:
        """Raise UserError for objections; with --override they go to the log, and in a dry run to the user."""
        if objections and not self.options.is_overridden:
            raise ObjectionsError(objections, "--override continues")
        for objection in objections:
            if self.options.is_dry_run:
                self.options.report(f"would be overridden: {objection}")
            else:
                decision_journal.log_warning(f"{self.options.command} --override, despite: {objection}")

    def apply(self, planned: GuestChange) -> None:
        """Check a change, and make it. Raises UserError if it is refused."""
        if self.check(planned):
            self.report_definition(planned)
            self.write(planned)

    def write(self, planned: GuestChange) -> None:
        """Make a change that is checked. Raises UserError if the guest has changed since, or its room is gone."""
        apply = self.guard_capacity(planned.name, planned.apply) if planned.resource.differences else planned.apply

        def edit(root: cib.Element) -> cib.Element:
            apply(root)
            return root

        written = self.live.edit(edit)
        is_kept_whole = planned.previous is None and planned.fields.keys() <= KEPT_FIELDS
        if self.described is not None and planned.fields and not is_kept_whole:
            self._report_entries(planned, cib.read_records(written))

    def _report_entries(self, planned: GuestChange, written: cib.Cib) -> None:
        """Report what to paste into cluster.yaml."""
        try:
            text = stored_description.read_current(written)
        except UserError:
            text = None
        entries = description_text.format_entries(description_text.hide_for_readers(text), planned.name) if text else []
        if entries:
            head = "put this under guests in your cluster.yaml, in place of entries with these names:"
            self.options.report("\n  - ".join((head, *entries)))
        else:
            self.options.report(f"{planned.name}: change {', '.join(planned.fields)} in your cluster.yaml too")

    def report_definition(self, planned: GuestChange) -> None:
        """Report what a new definition has got, exposes and loses, as far as the earlier one has not."""
        name = planned.name
        report = self.options.report
        previous = planned.previous or StoredDefinition(xml="")
        inherited = list_inherited_notes(previous.xml) if previous.xml else set()
        notes = [note for note in planned.notes if note not in inherited]
        if notes:
            self.report_notes(name, notes)
        known = definition.find_readable_secrets(previous.xml) if previous.xml else ()
        for part in set(definition.find_readable_secrets(planned.stored.xml)) - set(known):
            report(f"{name}: <{part}> can be read by root and the group haclient on every node")
        for kind in sorted(previous.passwords.keys() - planned.stored.passwords.keys()):
            report(
                f"{name}: its {kind} console has no password from the next start on (passwd= in <graphics> sets one)"
            )
        if planned.still_open and planned.stored != previous:
            report(
                f"{name}: still depends on {', '.join(planned.still_open)} for as long as its QEMU has that disk open"
            )
        if planned.stored != previous:
            self.report_limits(name, planned.stored.xml, previous.xml)

    def report_notes(self, name: str, notes: Sequence[str]) -> None:
        """Report what a definition was completed with."""
        added = "would be added" if self.options.is_dry_run else "added"
        self.options.report(f"{name}: {added} to its definition: {', '.join(notes)}")

    def report_limits(self, name: str, xml: str, before: str = "") -> None:
        """Report what kvmha cannot do with a guest of this definition, and could with the one before."""
        known = set(limits.find_limits(self.host, before)) if before else set()
        for limit in limits.find_limits(self.host, xml):
            if limit not in known:
                self.options.report(f"{name}: {limit}")

    def wait_for_start(self, name: str) -> tuple[str, str]:
        """Wait until the cluster is idle; return where a guest runs, and why it does not run if it should.

        Of one that was down, earlier failures are forgotten, so that it is tried again.
        """
        before = self.live.status.resource(name)
        if before is not None and not before.nodes:
            crm_resource.refresh(self.host, name, timeout=REFRESH_TIMEOUT_S)
        start = guest_watch.wait_for_start(self.host, name, timeout=START_TIMEOUT_S, may_be_stopped=True)
        return start.node, start.error

    def history(self, name: str) -> History:
        """Return the earlier definitions of a guest, from all nodes."""
        return History(self.live, name, self.options.warn)

    def _find_objections(
        self, planned: GuestChange, after: Document, future_files: Collection[str], is_admitted: bool
    ) -> Iterator[str]:
        """Yield what speaks against a change and can be overridden. Raises UserError for anything else."""
        name = planned.name
        before = self.live
        options = self.options
        if planned.previous is not None:
            # A new revision would let the guest start from them.
            marks = left_disks.select(left_disks.find_newer(self.host, planned.previous), planned.stored.xml)
            yield from (mark.describe(name) for mark in marks)
        # A move names a new copy, whose device may have the number of a disk that was left and deleted.
        if planned.previous is not None and not options.author.name.endswith(old_configurations.MOVED):
            yield from (
                about(name, f"{disk}: {old} is out of date: it lacks what the guest has written to {now}")
                for disk, old, now in self.history(name).find_left_disks(
                    planned.definition.name, planned.previous, planned.stored.xml
                )
            )
        in_use = planned.previous if before.records.resource(name) is not None else None
        yield from unsafe_devices.find_objections(name, planned.stored, in_use)
        yield from conflicts.find_objections(self.host, before.text, after.text, warn=options.report, name=name)
        if not is_admitted:
            yield from safety.find_refused_options(self.host, (planned.guest,), before.records, after.records)
            yield from self.find_node_objections(planned, after, future_files)
        if planned.resource.differences and not is_admitted:
            yield from self.find_capacity_objections(name, after, future_files)
        yield from safety.find_disturbed(self.host, name, before.text, after.text)

    def list_running(self, planned: GuestChange) -> list[str]:
        """Return the nodes that run a new guest already. The cluster probes all, also those that it may not use."""
        here = self.live.here
        asked = [node for node in self.live.list_online() if node != here]
        params = find_guest(self.live.document.edited(planned.apply).records, planned.name).params
        new = planned.definition
        others = other_nodes.query(self.host, asked, params, new.xml)
        running = [here] if qemu_process.find_processes(self.host, GuestIdentity(name=new.name, uuid=new.uuid)) else []
        return running + [node.node for node in others if node.domain is not None and node.domain.is_active]

    def find_node_objections(
        self, planned: GuestChange, after: Document, future_files: Collection[str] = ()
    ) -> Iterator[str]:
        """Yield what the nodes have against a changed guest. Raises UserError for what cannot be overridden."""
        name = planned.name
        before = self.live
        options = self.options
        resource = after.records.resource(name)
        yield from node_objections.find_objections(
            self.host,
            name,
            planned.definition,
            resource.params if resource is not None else {},
            here=self.live.here,
            nodes=self.live.list_online(planned.guest.nodes),
            unreachable=set(),
            warn=options.warn,
            future_files=future_files,
            is_changed=planned.stored != planned.previous or before.records.resource(name) is None,
        )
        earlier = next((guest for guest in planned.before.guests if guest.name == name), planned.guest)
        yield from same_things.find_objections(
            self.host,
            name,
            planned.stored.xml,
            after.text,
            here=self.live.here,
            online=self.live.list_online(),
            previous=planned.previous.xml if planned.previous and earlier.nodes == planned.guest.nodes else "",
            # Only a new guest gets a file outside the pools.
            planned=future_files if planned.previous else (),
        )

    def find_capacity_objections(self, name: str, after: Document, future_files: Collection[str]) -> Iterable[str]:
        """Return where a change would leave a guest without a node, now or after the loss of one."""
        planned = self._describe_change(name).replace(after=after.text, future_files=tuple(future_files))
        return room_check.find_objections(self.host, planned)

    def guard_capacity(self, name: str, edit: Callable[[cib.Element], object]) -> Callable[[cib.Element], None]:
        """Return an edit for a guest whose capacity is checked, which refuses if another command has taken that."""
        return room_check.guard_edit(self.host, self._describe_change(name), edit, self.refuse)

    def _describe_change(self, name: str) -> room_check.ConfigurationChange:
        return room_check.ConfigurationChange(
            before=self.live.text,
            after="",
            subject=f"{self.options.command} {name}",
            is_overridden=self.options.is_overridden,
            is_dry_run=self.options.is_dry_run,
            needs_place=self.needs_place,
        )


@contextlib.contextmanager
def claim_guests(
    host: Host,
    options: ChangeOptions,
    *names: str,
    kind: ClaimKind = CHANGE,
    details: str = "",
    remedy: str = SAME_COMMAND,
    order: str = "",
) -> Iterator[tuple[Operation, GuestStore]]:
    """Be the frame of a command on these guests, and give the cluster as it is once they are claimed."""
    with operate(
        host, options.command, *names, kind=kind, details=details, remedy=remedy, is_dry_run=options.is_dry_run
    ) as operation:
        live = LiveCluster(host).require()
        operation.check_unfinished(live.document, order=order)
        yield operation, GuestStore(live, options)
        if operation.has_changed:
            # What a node has changed while it was cut off is dropped when it returns.
            safety.confirm_majority(host)


def read_description(host: Host, live: Document) -> tuple[ClusterDescription | None, tuple[str, ...]]:
    """Return the cluster's description, that of this node or the one applied last, and what cannot be used."""
    described, unread = cluster_source.read_node_description(host, live.root)
    if described is not None:
        return described, unread
    applied, problems = cluster_source.read_applied_description(live.records)
    return applied, (*unread, *problems)
