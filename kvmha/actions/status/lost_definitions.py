"""The line of the status for stored definitions that have gone from the cluster's configuration."""

from __future__ import annotations

from xml.etree.ElementTree import ParseError

from kvmha.policy.protection.records import format_first_three
from kvmha.problem import REDUCED, Problem
from kvmha.remedy import advise
from kvmha.storage import definition_copies
from kvmha.tools.pacemaker.guest_definitions import DefinitionsError


def make_points(cib: str) -> list[Problem]:
    """Return that line, if any have. The rule start-files names the nodes that have no current copy."""
    try:
        missing = definition_copies.parse_configuration(cib).missing
    except (DefinitionsError, ParseError, ValueError):
        # A saved CIB may be edited by hand.
        return []
    if not missing:
        return []
    text = f"{format_first_three(missing)}: no definition in the cluster's configuration; a start needs the node's copy"
    remedy = advise("kvmha guest undo --all", "puts the definitions back")
    return [Problem(code="definitions", level=REDUCED, said=text, remedy=remedy)]
