"""One processor and one machine type for the guests of a cluster: what all nodes have, or what somebody names."""

from __future__ import annotations

import re

from kvmha.policy.hosts.processors import (
    CUSTOM,
    EMULATED,
    HOST_MODEL,
    NEVER_MIGRATES,
    PASSTHROUGH,
    UNCHECKED_MODES,
    Cpu,
    format_features,
    list_comparable,
    list_features,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping

    from kvmha.policy.hosts.processors import NodeProcessor

CLUSTER = "cluster"
"""In place of a name: what cluster.yaml names, or else what all nodes have."""

EXPECTED_CPU = (
    "a model of libvirt such as Skylake-Server, or x86-64-v2, -v2-AES, -v3 or -v4, and then features as in "
    "EPYC,+ibpb,-xsaves; host-model; host-passthrough; or cluster"
)
EXPECTED_MACHINE = "q35 or pc, a version such as pc-q35-7.2, or cluster"

_V2 = ("pni", "popcnt", "sse4.1", "sse4.2", "ssse3")
_V3 = (*_V2, "aes", "abm", "avx", "avx2", "bmi1", "bmi2", "f16c", "fma", "movbe", "xsave")
LEVELS = {
    "x86-64-v2": _V2,
    "x86-64-v2-AES": (*_V2, "aes"),
    "x86-64-v3": _V3,
    "x86-64-v4": (*_V3, "avx512bw", "avx512cd", "avx512dq", "avx512f", "avx512vl"),
}
"""Proxmox's processors for hosts of any vendor: qemu64 with these features (its CPUConfig.pm)."""

# QEMU emulates the later levels slowly, and today's systems need this one.
GENERIC = "qemu64"
EMULATED_LEVEL = "x86-64-v2-AES"

# Linux uses this instruction wherever it sees aes. A real processor runs it unasked; an emulated one raises an oops.
WITH_AES = "pclmuldq"

DERIVED = ("cmp_legacy", "ht", "topoext")
"""QEMU gives a guest these for its topology, and no host-model lists them."""

NAME = r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}"


def parse_cpu_name(text: str) -> Cpu | None:
    """Return the processor of a text as EXPECTED_CPU has it; None for CLUSTER. Raises ValueError."""
    if text == CLUSTER:
        return None
    if text in (HOST_MODEL, PASSTHROUGH):
        return Cpu(mode=text)
    model, *changes = text.split(",")
    if not re.fullmatch(rf"{NAME}(,[+-]{NAME})*", text) or model in (CLUSTER, HOST_MODEL, PASSTHROUGH):
        raise ValueError(text)
    is_on = dict.fromkeys(LEVELS.get(model, ()), True)
    model = GENERIC if model in LEVELS else model
    # libvirt's qemu64 has AMD's nested virtualisation, and would start on no Intel.
    is_on |= {"svm": False} if model == GENERIC else {}
    is_on |= {change[1:]: change[0] == "+" for change in changes}
    return Cpu(
        model=model,
        required=tuple(name for name in is_on if is_on[name]),
        disabled=tuple(name for name in is_on if not is_on[name]),
    )


def parse_machine_name(text: str) -> str:
    """Return a text as EXPECTED_MACHINE has it. Raises ValueError."""
    if not re.fullmatch(rf"q35|pc|pc-(q35|i440fx)-{NAME}|{CLUSTER}", text):
        raise ValueError(text)
    return text


def is_generic(cpu: Cpu) -> bool:
    """Tell whether a processor is one of QEMU's own, which no vendor has made."""
    return cpu.model in (GENERIC, "kvm64")


def describe_cpu(cpu: Cpu) -> str:
    """Return the name of a processor for a message."""
    names = (*LEVELS, f"{EMULATED_LEVEL},+{WITH_AES}")
    level = next((name for name in names if parse_cpu_name(name) == cpu), "")
    return level or cpu.model or cpu.mode


# ------------------------------------------------------------------ what all nodes have


def needs_baseline(nodes: Collection[NodeProcessor]) -> bool:
    """Tell whether the nodes differ, and libvirt can compute their common model."""
    return not _needs_generic(nodes) and len({node.host_model for node in nodes}) > 1


def _needs_generic(nodes: Collection[NodeProcessor]) -> bool:
    return len({node.host_model.vendor for node in nodes}) > 1 or any(node.kind == EMULATED for node in nodes)


def choose_cpu(nodes: Collection[NodeProcessor], baseline: Cpu | None = None) -> Cpu:
    """Return a processor that each of these nodes, one at least, can give a guest.

    It is libvirt's ``baseline`` of them; without one that all can read, the host-model of the poorest. Invariant: it
    has only names that the oldest libvirt knows.
    """
    common = set.intersection(*(set(node.features) for node in nodes)) - {NEVER_MIGRATES}
    if _needs_generic(nodes):
        return _choose_generic(common, is_emulated=any(node.kind == EMULATED for node in nodes))
    version = min(node.libvirt_version for node in nodes)
    oldest = [node for node in nodes if node.libvirt_version == version]
    if baseline is None or len(oldest) < len(nodes) or any(baseline.model not in node.models for node in nodes):
        baseline = min(oldest, key=lambda node: (len(node.features), node.host_model.model)).host_model
    # QEMU's model may have more than libvirt's, and would give that to a guest that starts on the richer node.
    partial = {name for node in oldest for name in node.features} - common
    disabled = (set(baseline.disabled) - common) | partial
    return baseline.replace(
        required=tuple(sorted(common.intersection(baseline.required))),
        disabled=tuple(sorted(disabled - {NEVER_MIGRATES})),
    )


def _choose_generic(common: Collection[str], *, is_emulated: bool) -> Cpu:
    levels = list(LEVELS)[: list(LEVELS).index(EMULATED_LEVEL) + 1] if is_emulated else list(LEVELS)
    fitting = [name for name in levels if all(feature in common for feature in LEVELS[name])]
    name = fitting[-1] if fitting else GENERIC
    if is_emulated and name == EMULATED_LEVEL and WITH_AES in common:
        name += f",+{WITH_AES}"
    cpu = parse_cpu_name(name)
    assert cpu is not None, "it has a name"
    return cpu


def find_chipset(machine: str) -> str:
    """Return q35 or pc for a machine type of theirs; nothing for any other."""
    return "q35" if "q35" in machine else "pc" if machine in ("", "pc") or machine.startswith("pc-") else ""


def choose_machine(chipset: str, nodes: Iterable[NodeProcessor]) -> str:
    """Return the newest machine type of a chipset that all nodes have; nothing if none has the chipset."""
    newest = (name for node in nodes for name in node.machines if find_chipset(name) == chipset)
    return min(newest, key=_split_version, default="")


def is_too_new(machine: str, node: NodeProcessor) -> bool:
    """Tell whether a machine type came after a node's QEMU."""
    newest = choose_machine(find_chipset(machine), (node,))
    return bool(newest) and _split_version(machine)[0] > _split_version(newest)[0]


def _split_version(machine: str) -> tuple[list[int], str]:
    return [int(number) for number in re.findall(r"[0-9]+", "".join(machine.split("-", 2)[2:]))], machine


# ------------------------------------------------------------------ what a node lacks


def find_lacks(cpu: Cpu, of_model: Collection[str], node: NodeProcessor) -> tuple[str, ...]:
    """Return what a node lacks of a processor that somebody has named, whose model has these features."""
    if cpu.mode != CUSTOM:
        return ("KVM",) if cpu.mode == PASSTHROUGH and node.kind == EMULATED else ()
    if cpu.model not in node.models:
        return (f"the model {cpu.model}",)
    # QEMU leaves nested virtualisation out of a model unless it is asked for.
    plain = [name for name in of_model if name != "svm" and not name.startswith("vmx")]
    return tuple(sorted(list_features(cpu, set(plain).difference(node.of_host_only or ())).difference(node.features)))


def find_start_obstacles(cpu: Cpu, node: NodeProcessor) -> tuple[str, ...]:
    """Return the lacks for which libvirt refuses to start a guest under KVM with a named processor.

    It compares with the real processor too, and QEMU then leaves out what it cannot give. Where that one is not known,
    only the features count that the guest names itself.
    """
    if cpu.model not in node.models:
        return (f"the model {cpu.model}",) if node.models else ()
    if node.of_host_only is None:
        lacks = set(cpu.required).difference(node.features, DERIVED)
    else:
        wanted = list_features(cpu, node.model_features.get(cpu.model, ()))
        lacks = wanted.difference(node.features, node.of_host_only)
    # An older libvirt has no names for the parts of nested virtualisation.
    return tuple(sorted(name for name in lacks if not name.startswith("vmx-")))


def find_differences(cpu: Cpu, nodes: Mapping[str, NodeProcessor]) -> dict[str, tuple[str, ...]]:
    """Return by node what it lacks of the processor that a guest gets on another one."""
    of_model = {name for node in nodes.values() for name in node.model_features.get(cpu.model, ())}
    named = list_features(cpu, of_model) if cpu.mode == CUSTOM else None
    differences = {}
    for name, node in sorted(nodes.items()):
        lacks: set[str] = set()
        vendors = set()
        for other in nodes.values():
            there, here = list_comparable(other, node)
            lacks |= (there - {NEVER_MIGRATES} if named is None else there & named) - here
            if other.host_model.vendor != node.host_model.vendor and other.kind != EMULATED:
                vendors |= (
                    {other.host_model.vendor} if named is None or cpu.vendor == other.host_model.vendor else set()
                )
        is_unknown = cpu.model not in node.models and any(cpu.model in other.models for other in nodes.values())
        first = [f"the vendor {vendor}" for vendor in sorted(vendors)] + (
            [f"the model {cpu.model}"] if is_unknown else []
        )
        if first or lacks:
            differences[name] = (*first, *sorted(lacks))
    return differences


def describe_lacks(lacks: Mapping[str, Iterable[str]]) -> str:
    """Return what nodes lack, for a message."""
    return "; ".join(f"{node} lacks {format_features(names)}" for node, names in lacks.items())


def describe_harm(cpu: Cpu) -> str:
    """Return what a guest with this processor cannot do on unequal nodes."""
    if cpu.mode in UNCHECKED_MODES:
        return f"cannot migrate live with {cpu.mode} between unequal nodes"
    if cpu.mode == HOST_MODEL:
        return f"cannot migrate live with {cpu.mode} from a richer node to a poorer one"
    return f"cannot run on every node with its processor {describe_cpu(cpu)}"
