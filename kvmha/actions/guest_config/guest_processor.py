"""Give a guest the processor and the machine type of its cluster, or those that its command names."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping, Sequence

from kvmha.actions.admission import libvirt_access
from kvmha.actions.guest_config import change, guest_fields, live_description
from kvmha.actions.guest_config.guest_store import GuestStore
from kvmha.actions.guest_config.machine_fields import not_valid
from kvmha.cluster.description.configuration.resources import guest_params
from kvmha.cluster.description.fields import ClusterDescription, Guest, NewGuests
from kvmha.cluster.state import node_processors
from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.nodes import own_name
from kvmha.policy.hosts import cluster_processor
from kvmha.policy.hosts.cluster_processor import CLUSTER, describe_cpu, describe_lacks, find_chipset
from kvmha.policy.hosts.processors import Cpu
from kvmha.remedy import about, advise, with_remedy
from kvmha.tools.domain import find_attribute, parse_tree
from kvmha.tools.domain.accelerator import is_emulated
from kvmha.tools.domain.processor import set_cpu, set_machine

FIELDS = ("cpu", "machine")

OF_NEW_GUEST = dict.fromkeys(FIELDS, CLUSTER)


def list_kvm_objections(store: GuestStore, name: str, xml: str) -> list[str]:
    """Return what speaks against a definition that this node has made without KVM."""
    if not is_emulated(xml):
        return []
    problem = f"would be emulated, and many times slower on every node, as {own_name(store.host)} has no KVM"
    return [f"{name}: {problem} (switch on VT-x or AMD-V in its firmware, or use another node)"]


def refuse_bad_values(name: str, values: Mapping[str, str]) -> None:
    """Raise UserError for a cpu or a machine among these values that is not valid."""
    for field, parse in zip(FIELDS, (cluster_processor.parse_cpu_name, cluster_processor.parse_machine_name)):
        try:
            parse(values.get(field, CLUSTER))
        except ValueError:
            raise not_valid(name, field, values[field]) from None


def set_values(store: GuestStore, name: str, xml: str, values: Mapping[str, str], fields: Sequence[str]) -> str:
    """Return a definition with the cpu and the machine that are among these values. Raises UserError.

    ``fields`` are the guest's arguments that cluster.yaml has.
    """
    if not values.keys() & set(FIELDS):
        return xml
    refuse_bad_values(name, values)
    nodes = GuestNodes(store, name, parse_tree(xml).get("type", ""), fields)
    if CLUSTER in values.values() and not nodes.are_known:
        raise UserError(about(name, "no node reports its processor (name a model, such as cpu=x86-64-v2-AES)"))
    return nodes.set_values(xml, values)


def fit_new_guest(store: GuestStore, name: str, xml: str, values: Mapping[str, str], fields: Sequence[str]) -> str:
    """Return the same for a new guest, which gets the cluster's where it has no value. Raises UserError."""
    return GuestNodes(store, name, parse_tree(xml).get("type", ""), fields).set_values(xml, {**OF_NEW_GUEST, **values})


def choose_chipset(store: GuestStore, values: Mapping[str, str]) -> str:
    """Return the chipset that a new guest's values or cluster.yaml name; nothing leaves it to the guest's system."""
    described = store.described.new_guests if store.described is not None else None
    names = (values.get("machine"), described.machine if described is not None else None)
    return next((find_chipset(name) for name in names if name and name != CLUSTER), "")


def list_allowed(store: GuestStore, name: str, fields: Sequence[str]) -> tuple[str, ...]:
    """Return the nodes that a guest with these fields is limited to; none for all. Raises UserError."""
    return _describe_placed(store, name, fields)[1].nodes


def _describe_placed(store: GuestStore, name: str, fields: Sequence[str]) -> tuple[ClusterDescription, Guest]:
    cluster = change.describe_cluster(store.host, store.live.records, store.described, name)
    known = next((guest for guest in cluster.guests if guest.name == name), None)
    placing = [field for field in fields if field.partition("=")[0].partition(".")[0] in ("nodes", "options")]
    return cluster, guest_fields.parse_guest(cluster, known or live_description.make_guest(name), placing)


class GuestNodes:
    """The nodes that may run a guest of that type, each with its processor. One that is away counts as it last was."""

    def __init__(self, store: GuestStore, name: str, kind: str, fields: Sequence[str]) -> None:
        self._store = store
        self._name = name
        self._kind = kind
        host = store.host
        cluster, guest = _describe_placed(store, name, fields)
        resource = store.live.records.resource(name)
        params = resource.params if resource is not None else guest_params(guest, cluster)
        self._named = cluster.new_guests or NewGuests()
        online = store.live.list_online(guest.nodes)
        uris = {node: libvirt_access.node_uri(host, params, node) for node in online}
        self._nodes, silent = node_processors.query_nodes(host, uris, kind)
        self._own = self._nodes.get(store.live.here)
        others = guest.nodes or [node.name for node in cluster.nodes]
        silent |= {node: "it is not online" for node in others if node not in online}
        last = node_processors.read_last(host, sorted(silent)) if silent else {}
        for node, reason in silent.items():
            if node in last and last[node].kind == kind:
                self._nodes[node] = last[node]
            else:
                remedy = "run " + advise("kvmha cluster check --live") + " once it is back"
                store.warn_once(
                    with_remedy(f"{name}: may not run on {node}, whose processor is not known: {reason}", remedy)
                )

    @property
    def are_known(self) -> bool:
        """Whether any has told its processor. libvirt has no models for those of ARM."""
        return bool(self._nodes)

    def set_values(self, xml: str, values: Mapping[str, str]) -> str:
        """Return a definition with the valid cpu and machine that are among these values. Raises UserError."""
        if "cpu" in values and (cpu := self.choose_cpu(values["cpu"])) is not None:
            xml = set_cpu(xml, cpu)
        if "machine" in values:
            present = find_attribute(parse_tree(xml), "os/type", "machine")
            xml = set_machine(xml, self._choose_machine(values["machine"], present))
        return xml

    def choose_cpu(self, text: str) -> Cpu | None:
        """Return the processor of a valid name; None if the cluster's is not known. Raises UserError."""
        place, text = ("cpu", text) if text != CLUSTER else ("new_guests.cpu of cluster.yaml", self._named.cpu or text)
        cpu = cluster_processor.parse_cpu_name(text)
        if cpu is None:
            return self._compute_cpu() if self._nodes else None
        lacks = self.find_lacks(cpu)
        if lacks and all(cpu.model and cpu.model not in node.models for node in self._nodes.values()):
            raise UserError(
                about(self._name, f"{place}: no such model: {cpu.model}"),
                advise("virsh cpu-models x86_64", "lists them"),
            )
        # What it requires is among the lacks.
        if self._own is not None:
            for feature in cpu.disabled:
                if not node_processors.connect(self._store.host).knows_feature(feature):
                    raise UserError(
                        about(self._name, f"{place}: no such feature: {feature} (use libvirt's name, such as aes)")
                    )
        if lacks:
            remedy = f"all nodes have {describe_cpu(self._compute_cpu())}, which is the default"
            self._store.refuse([f"{self._name}: {place}: {text}: {describe_lacks(lacks)} ({remedy})"])
        return cpu

    def find_lacks(self, cpu: Cpu) -> dict[str, tuple[str, ...]]:
        """Return by node what it lacks of a named processor."""
        of_model: Sequence[str] = ()
        if cpu.model and self._own is not None and cpu.model in self._own.models:
            with contextlib.suppress(CommandError):
                of_model = node_processors.connect(self._store.host).list_model_features(cpu.model)
        lacks = {name: cluster_processor.find_lacks(cpu, of_model, node) for name, node in sorted(self._nodes.items())}
        return {name: names for name, names in lacks.items() if names}

    def _compute_cpu(self) -> Cpu:
        nodes = list(self._nodes.values())
        baseline = None
        if self._own is not None and cluster_processor.needs_baseline(nodes):
            # It fails on the names of a later libvirt.
            with contextlib.suppress(CommandError):
                baseline = node_processors.connect(self._store.host).baseline(self._kind, [n.host_model for n in nodes])
        return cluster_processor.choose_cpu(nodes, baseline)

    def _choose_machine(self, text: str, present: str) -> str:
        """Return the versioned machine type of a valid name, in place of ``present``. Raises UserError."""
        chipset = find_chipset(present)
        if text != CLUSTER and find_chipset(text) != chipset:
            problem = f"{text} is another chipset than the guest's {present}, and has other devices"
            raise UserError(
                about(self._name, f"machine: {problem} (expected {chipset or present}, or a version of it)")
            )
        if text not in (CLUSTER, chipset):
            return text
        named = self._named.machine or CLUSTER
        if named not in (CLUSTER, chipset) and find_chipset(named) == chipset:
            return named
        return cluster_processor.choose_machine(chipset, self._nodes.values()) or present

    def has_machine(self, machine: str) -> bool:
        """Tell whether no node's QEMU is too old for a machine type."""
        return not any(cluster_processor.is_too_new(machine, node) for node in self._nodes.values())
