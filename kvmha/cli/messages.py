"""What several verbs ask alike: this node's name, and confirmation."""

from __future__ import annotations

import sys
from collections.abc import Iterable

from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.nodes import own_name
from kvmha.remedy import about


def own_node(host: Host, nodes: Iterable[str]) -> str:
    """Return the cluster's name for this host. Raises UserError if it is not one of these nodes."""
    names = tuple(nodes)
    name = own_name(host, names)
    if name not in names:
        raise UserError(about(name, f"this host is not a node of the cluster (nodes: {', '.join(names)})"))
    return name


def check_confirmation(name: str, confirmation: str | None) -> None:
    """Raise UserError where --confirm has another name, or is missing and nobody can be asked."""
    if confirmation is None and not sys.stdin.isatty():
        raise UserError(f"not confirmed: no terminal to ask on (--confirm {name} confirms it)")
    if confirmation is not None and confirmation.strip() != name:
        raise UserError(f"not confirmed: {confirmation.strip() or 'nothing'} is not {name}", is_unchanged=True)


def confirm(name: str, confirmation: str | None, question: str) -> None:
    """Have a person type a name, unless --confirm has it. Raises UserError for another name, or none."""
    check_confirmation(name, confirmation)
    if confirmation is None:
        try:
            typed = input(f"{question}\nType its name to continue: ")
        except EOFError:
            typed = ""
        check_confirmation(name, typed)
