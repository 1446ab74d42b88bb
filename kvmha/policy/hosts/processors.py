"""The processors of nodes and guests: whether a guest keeps its own on another node, and what all nodes have.

Invariant: models and features are libvirt's names, and libvirt says which features a model has.
"""

from __future__ import annotations

from kvmha.policy.values.formats import format_first
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

# The types of a domain.
KVM = "kvm"
EMULATED = "qemu"

CUSTOM = "custom"
HOST_MODEL = "host-model"
PASSTHROUGH = "host-passthrough"
MAXIMUM = "maximum"

UNCHECKED_MODES = (PASSTHROUGH, MAXIMUM)
"""The guest has whatever its present host has, also after a migration, which neither libvirt nor QEMU checks."""

NEVER_MIGRATES = "invtsc"
"""A host-model lists it, and only a guest that asks for it gets it."""

OF_UPDATES = (
    "amd-psfd", "amd-ssbd", "amd-stibp", "arch-capabilities", "bhi-ctrl", "fb-clear", "flush-l1d", "ibpb",
    "ibpb-brtype", "ibrs", "ibrs-all", "md-clear", "rfds-clear", "sbpb", "skip-l1dfl-vmentry", "spec-ctrl", "ssbd",
    "stibp", "tsx-ctrl", "verw-clear", "virt-ssbd",
)  # fmt: skip
"""What a newer microcode, kernel or QEMU adds against faults of speculation; and so it does names such as gds-no."""

MOST_NAMES = 8


class Cpu(Record):
    """The element ``<cpu>`` of a definition, without its topology."""

    mode: str = CUSTOM
    model: str = ""
    vendor: str = ""
    required: tuple[str, ...] = ()
    disabled: tuple[str, ...] = ()


class NodeProcessor(Record):
    """What the libvirt of a node can give a guest."""

    kind: str
    """KVM or EMULATED."""
    libvirt_version: int
    host_model: Cpu
    features: tuple[str, ...]
    """All those of its host-model."""
    models: tuple[str, ...] = ()
    """Those whose names it knows; it may lack features of them."""
    machines: tuple[str, ...] = ()
    """The newest machine type of each chipset."""
    model_features: Mapping[str, tuple[str, ...]] = {}
    """The features of the models that it was asked for and knows."""
    of_host_only: tuple[str, ...] | None = None
    """What the real processor has besides, such as monitor. None if that is not known."""


class CpuComparison(Record):
    """What would change of a running guest's processor on another node."""

    lacks: tuple[str, ...] = ()
    """Features; also ``the model NAME`` and ``the vendor NAME``."""
    adds: tuple[str, ...] = ()
    """Features that would appear in a guest with one of the UNCHECKED_MODES."""
    other_vendor: str = ""
    """The target's, if the guest runs on a processor of another one."""
    is_updated: bool = False
    """The target has the same model, and ``adds`` only what an update of its host brings."""


def list_features(cpu: Cpu, of_model: Iterable[str]) -> set[str]:
    """Return the features of a named processor whose model has these."""
    return {*of_model, *cpu.required}.difference(cpu.disabled)


def list_comparable(first: NodeProcessor, second: NodeProcessor) -> tuple[set[str], set[str]]:
    """Return the features of two nodes; without the parts of nested virtualisation if one libvirt cannot name them."""
    one = set(first.features)
    other = set(second.features)
    if first.libvirt_version != second.libvirt_version and "vmx" in one & other:
        parts = [{name for name in each if name.startswith("vmx-")} for each in (one, other)]
        if not all(parts):
            return one - parts[0], other - parts[1]
    return one, other


def compare(guest: Cpu, source: NodeProcessor, target: NodeProcessor) -> CpuComparison:
    """Return what changes for a guest; the source has been asked for its model.

    Only what the source has counts: a running guest also has features that QEMU derives from its topology or its
    model, such as ht and topoext, and that no host-model lists.
    """
    here, there = list_comparable(source, target)
    is_named = guest.mode == CUSTOM
    is_unchecked = guest.mode in UNCHECKED_MODES
    used = (
        here & list_features(guest, source.model_features.get(guest.model, ())) if is_named else here - {NEVER_MIGRATES}
    )
    ours = source.host_model.vendor
    theirs = target.host_model.vendor
    other_vendor = theirs if ours != theirs and source.kind == KVM else ""
    lacks = [f"the vendor {ours}"] if other_vendor and (guest.vendor or not is_named) else []
    if is_named and guest.model in set(source.models) - set(target.models):
        lacks.append(f"the model {guest.model}")
    adds = tuple(sorted(there - here - {NEVER_MIGRATES})) if is_unchecked else ()
    is_same = source.host_model.model == target.host_model.model
    is_updated = is_same and bool(adds) and all(name in OF_UPDATES or name.endswith("-no") for name in adds)
    lacks += sorted(used - there)
    return CpuComparison(lacks=tuple(lacks), adds=adds, other_vendor=other_vendor, is_updated=is_updated)


def format_features(features: Iterable[str]) -> str:
    """Return the first names for a message, and the number of the others."""
    return format_first(features, MOST_NAMES)
