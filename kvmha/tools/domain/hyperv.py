"""Hyper-V's features for Windows, which without them uses emulated timers and interrupts (QEMU's hyperv.rst)."""

from __future__ import annotations

from collections.abc import Collection

from kvmha.tools.domain.editor import (
    DomainEditor,
    make,
    prepend,
    remove,
)

FEATURES = (
    "relaxed",
    "vapic",
    "spinlocks",
    "vpindex",
    "runtime",
    "synic",
    "stimer",
    "reset",
    "frequencies",
    "tlbflush",
    "ipi",
)
"""What Proxmox or virt-install 5 gives Windows on any processor, and what migrates."""

OLDEST = ("relaxed", "vapic", "spinlocks")
"""What a node is taken to offer whose libvirt, before 9.0, does not tell."""

CLOCK = "relaxed"
"""libvirt does not tell whether a node has Hyper-V's clock. A KVM that has this feature has the clock too."""

NEEDS = {
    "synic": ("vpindex",),
    "stimer": ("vpindex", "synic", CLOCK),
    "tlbflush": ("vpindex",),
    "ipi": ("vpindex",),
    "evmcs": ("vapic",),
}


def choose_features(wanted: Collection[str], offered: Collection[str]) -> list[str]:
    """Return those of the wanted features with which QEMU starts on a node."""
    return [name for name in wanted if all(each in offered for each in (name, *NEEDS.get(name, ())))]


def with_features(xml: str, offered: Collection[str]) -> str:
    """Return a new guest's definition with those of FEATURES, and of its own, that are offered; and with the clock."""
    editor = DomainEditor(xml)
    own = [each.tag for each in editor.find("features/hyperv/*")]
    features = [
        make(name, state="on", **({"retries": "8191"} if name == "spinlocks" else {}))
        for name in choose_features(dict.fromkeys((*FEATURES, *own)), offered)
    ]
    timers = [each for each in editor.find("clock/timer") if each.get("name") in ("hpet", "hypervclock")]
    remove(*editor.find("features/hyperv"), *timers)
    if features:
        prepend(editor.find("features")[0], make("hyperv", *features))
    clocks = [make("timer", name="hypervclock", present="yes")] if CLOCK in offered else []
    prepend(editor.find("clock")[0], make("timer", name="hpet", present="no"), *clocks)
    return editor.xml
