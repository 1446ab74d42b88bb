"""The holds that rank a node lower for a guest while the guest's network is cut there.

They give a score to all other nodes. A negative one would keep the guest stopped where that node is the last.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from kvmha.policy.cluster.holds import CUT_NETWORK
from kvmha.tools.pacemaker.cib import Element, editor, holds

WEAK = re.compile(r"-[0-9]{1,5}")
"""Scores of colocations that pass on less than a tenth of a hold's, which a guest's stickiness outweighs."""


def write(root: Element, avoided: Mapping[str, tuple[str, ...]], *, untouched: Collection[str] = ()) -> None:
    """Have a configuration avoid exactly these nodes, by guest; the ``untouched`` guests keep what they have."""
    left_out = _find_repelling(root).union(untouched)
    wanted = {guest: nodes for guest, nodes in avoided.items() if nodes and guest not in left_out}
    old = [hold for hold in holds.read(root, CUT_NETWORK) if hold.resource not in untouched]
    kept = {hold.resource for hold in old if wanted.get(hold.resource) == hold.avoided}
    holds.remove(root, [hold for hold in old if hold.resource not in kept])
    for guest, nodes in wanted.items():
        if guest not in kept:
            holds.add(root, holds.CibHold(kind=CUT_NETWORK, resource=guest, avoided=nodes))


def _find_repelling(root: Element) -> set[str]:
    """Return the guests whose scores Pacemaker takes off those of another one, which would leave its node for that."""
    names: list[str] = []
    for each in root.iterfind("configuration/constraints/rsc_colocation"):
        scores = (part.get("score", "") for part in each.iter())
        if any(score.startswith("-") and not WEAK.fullmatch(score) for score in scores):
            names += [each.get("rsc", ""), *(reference.get("id", "") for reference in each.iter("resource_ref"))]
    resources = (element for name in filter(None, names) if (element := editor.find_element(root, name)) is not None)
    return {primitive.get("id", "") for resource in resources for primitive in resource.iter("primitive")}
