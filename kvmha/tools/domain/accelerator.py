"""Whether KVM runs a guest, or QEMU emulates its processor."""

from __future__ import annotations

from kvmha.tools.domain import parse_tree

DEVICE = "/dev/kvm"
"""A host has it once the kernel's module has found virtualisation switched on."""

EMULATED = "is emulated: many times slower than under KVM, also on a node that has KVM"


def is_emulated(xml: str) -> bool:
    """Tell whether a definition does without KVM. Raises DomainXmlError."""
    return parse_tree(xml).get("type") == "qemu"
