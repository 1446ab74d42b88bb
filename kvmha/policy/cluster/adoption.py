"""The mark of a resource whose agent or definition is being replaced, and the command that ends that."""

from __future__ import annotations

from kvmha.remedy import advise

ADOPTING = "kvmha-adopt"
"""The meta attribute that marks a resource as being adopted, and the end of that block's id."""

TO_KVMHA = "forth"
TO_SHELL = "back"


def advise_continuation(resource: str, direction: str) -> str:
    """Return what ends the maintenance of an interrupted run. pcs does not reach its block, and would prove nothing."""
    commands = {TO_KVMHA: f"kvmha adopt {resource}", TO_SHELL: f"kvmha adopt {resource} --back"}
    reason = "continues it" if direction in commands else "continues it; add its --config, if it had one"
    command = commands.get(direction, f"kvmha guest add {resource}")
    return advise(command, reason, condition="if the change of its agent or definition was interrupted:")
