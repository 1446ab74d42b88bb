"""What the cluster's guests are, where they run, and what of their definitions waits for the next start."""

from __future__ import annotations

import functools
from collections.abc import Mapping
from typing import Literal, cast

from kvmha.actions.admission import definition as definitions
from kvmha.actions.admission import libvirt_access
from kvmha.actions.guest_config.blocked_guest import find_source
from kvmha.actions.guest_config.change import find_guest, read_definitions
from kvmha.cluster.facts.records import GUEST_AGENTS
from kvmha.cluster.state.cluster_source import read_text_file
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.guests.run_states import gather_run_states
from kvmha.host import Host
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.policy.guests.run_state import RunState
from kvmha.record import Record
from kvmha.tools import libvirt
from kvmha.tools.domain import graphics_passwords, next_start
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Resource
from kvmha.tools.pacemaker.crm_mon import ClusterStatus
from kvmha.tools.pacemaker.guest_definitions import StoredDefinition

LIBVIRT_TIMEOUT_S = 5.0

NOT_KNOWN = "not known: "

IN_CLUSTER = "cluster"
IN_LIBVIRT = "libvirt"


class GuestOverview(Record):
    """One guest."""

    name: str
    node: str
    """Where it runs; empty if it does not."""
    state: str
    memory_mib: int | None
    vcpus: int | None
    definition: str
    """Where its definition is: cluster, libvirt, or the path of a file."""
    revision: int = 0
    changed_at: float = 0.0
    changed_by: str = ""
    changed_on: str = ""
    waiting: tuple[str, ...] = ()
    """What differs while it runs, and holds from its next start on."""
    run_state: RunState | Literal[""] = ""
    """What it does, in a word of policy.guests.run_state: a guest whose ``state`` is running may be paused, or lost."""
    remark: str = ""


def list_guests(live: LiveCluster, *, only: str = "") -> tuple[GuestOverview, ...]:
    """Return all guests of the cluster by name; with ``only``, libvirt is asked what waits for that one alone.

    Raises UserError if the definitions cannot be read.
    """
    host = live.host
    status = live.status
    stored = read_definitions(live.root)
    primitives = live.records.primitives()
    guests = sorted((each for each in primitives if each.agent in GUEST_AGENTS), key=lambda guest: guest.id)
    states = gather_run_states(live, only=only)
    overviews = [_with_run_state(_overview(guest, stored, status), states) for guest in guests]
    overviews = [one.replace(node=find_source(live.root, status.resource(one.name)) or one.node) for one in overviews]
    calls = {
        guest.id: functools.partial(_waiting_changes, host, guest.params, seen.node, stored[domain_name(guest)])
        for guest, seen in zip(guests, overviews)
        if seen.node and seen.definition == IN_CLUSTER and only in ("", guest.id)
    }
    timeout = LIBVIRT_TIMEOUT_S + 1.0
    answers = host.call_in_parallel(list(calls.values()), what="libvirt", timeout=timeout) if calls else ()
    waiting = {name: _read_answer(answer) for name, answer in zip(calls, answers)}
    return tuple(overview.replace(waiting=waiting.get(overview.name, ())) for overview in overviews)


def query_guest(live: LiveCluster, name: str) -> GuestOverview:
    """Return one guest. Raises UserError."""
    find_guest(live.records, name)
    return next(guest for guest in list_guests(live, only=name) if guest.name == name)


def read_definition(host: Host, live: cib.Document, guest: GuestOverview) -> str:
    """Return a guest's definition without passwords, from wherever it is."""
    if guest.definition == IN_CLUSTER:
        return read_definitions(live.root)[domain_name(find_guest(live.records, guest.name))].xml
    if guest.definition == IN_LIBVIRT:
        return f"<!-- in libvirt: virsh dumpxml --inactive {guest.name} -->"
    return graphics_passwords.take_out(read_text_file(host, guest.definition))[0]


def domain_name(guest: Resource) -> str:
    """Return the name of a guest's domain, by which its definition is stored."""
    return guest.params.get("domain") or guest.id


def _overview(guest: Resource, stored: Mapping[str, StoredDefinition], status: ClusterStatus) -> GuestOverview:
    seen = status.resource(guest.id)
    nodes = seen.nodes if seen is not None else ()
    state = "stopped"
    if seen is not None:
        state = seen.pending.lower() or ("failed" if seen.is_failed else "running" if nodes else "stopped")
    utilization = guest.utilization
    overview = GuestOverview(
        name=guest.id,
        node=nodes[0] if nodes else "",
        state=state,
        memory_mib=_number(utilization.get("hv_memory") or utilization.get("host_memory")),
        vcpus=_number(utilization.get("cpu")),
        definition=guest.params.get("config", IN_LIBVIRT),
    )
    kept = stored.get(domain_name(guest))
    if guest.params.get("definition") != IN_CLUSTER or kept is None:
        return overview
    size = definitions.parse(kept.xml, guest.id)
    return overview.replace(
        definition=IN_CLUSTER,
        memory_mib=size.memory_mib,
        vcpus=size.vcpus,
        revision=kept.revision,
        changed_at=kept.changed_at,
        changed_by=kept.changed_by,
        changed_on=kept.changed_on,
    )


def _with_run_state(guest: GuestOverview, states: Mapping[str, tuple[RunState, str]]) -> GuestOverview:
    state, remark = states.get(guest.name, (cast("RunState", guest.state), ""))
    return guest.replace(run_state=state, remark=remark)


def _number(text: str | None) -> int | None:
    return int(text) if text is not None and text.isdecimal() else None


def list_waiting_interfaces(guest: GuestOverview) -> list[str]:
    """Return what waits for the next start and concerns, or may concern, a network interface."""
    return [line for line in guest.waiting if line.startswith((next_start.INTERFACE, NOT_KNOWN))]


def _read_answer(answer: tuple[str, ...] | BaseException) -> tuple[str, ...]:
    return (f"{NOT_KNOWN}{answer}",) if isinstance(answer, BaseException) else answer


def _waiting_changes(host: Host, params: Mapping[str, str], node: str, kept: StoredDefinition) -> tuple[str, ...]:
    """Return what a running guest has otherwise than in its definition. Raises CommandError."""
    libvirt.import_binding()
    there = libvirt_access.connect(host, libvirt_access.node_uri(host, params, node), timeout=LIBVIRT_TIMEOUT_S)
    guest = GuestIdentity(name=params["domain"])
    now = there.live_definition(guest)
    if not now:
        return ()
    is_edited = kept.revision > 1
    lines = next_start.describe_waiting(now, kept.xml, is_edited=is_edited)
    if is_edited and "<feature " in now and (started := there.migratable_definition(guest)):
        lines += next_start.describe_dropped_features(started, kept.xml)
    return tuple(lines)
