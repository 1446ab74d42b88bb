"""The constraints that rank a node lower for a guest while the guest's network is cut there.

They give a score to all other nodes. A negative one would keep the guest stopped where that node is the last.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from kvmha.policy.cut_networks import SCORE
from kvmha.tools.pacemaker.cib import Element, editor

PREFIX = "kvmha-network-"

WEAK = re.compile(r"-[0-9]{1,5}")
"""Scores of colocations that pass on less than a tenth of SCORE, which a guest's stickiness outweighs."""


def write(root: Element, avoided: Mapping[str, tuple[str, ...]], *, untouched: Collection[str] = ()) -> None:
    """Have a configuration avoid exactly these nodes, by guest; the ``untouched`` guests keep what they have."""
    left_out = _find_repelling(root).union(untouched)
    wanted = {guest: nodes for guest, nodes in avoided.items() if nodes and guest not in left_out}
    for location in root.findall("configuration/constraints/rsc_location"):
        if location.get("id", "").startswith(PREFIX) and location.get("rsc") not in untouched:
            guest = location.get("rsc", "")
            nodes = tuple(each.get("value", "") for each in location.iter("expression"))
            if wanted.get(guest) == nodes:
                del wanted[guest]
            else:
                editor.remove(location)
    for guest, nodes in wanted.items():
        name = editor.unused_id(root, f"{PREFIX}{guest}")
        location = root.makeelement("rsc_location", {"id": name, "rsc": guest})
        rule = root.makeelement("rule", {"id": f"{name}.rule", "score": str(SCORE), "boolean-op": "and"})
        for number, node in enumerate(nodes):
            test = {"attribute": "#uname", "operation": "ne", "value": node, "type": "string"}
            rule.append(root.makeelement("expression", {"id": f"{name}.node{number}", **test}))
        location.append(rule)
        editor.find_or_add_section(root, "constraints").append(location)


def _find_repelling(root: Element) -> set[str]:
    """Return the guests whose scores Pacemaker takes off those of another one, which would leave its node for that."""
    names: list[str] = []
    for each in root.iterfind("configuration/constraints/rsc_colocation"):
        scores = (part.get("score", "") for part in each.iter())
        if any(score.startswith("-") and not WEAK.fullmatch(score) for score in scores):
            names += [each.get("rsc", ""), *(reference.get("id", "") for reference in each.iter("resource_ref"))]
    resources = (element for name in filter(None, names) if (element := editor.find_element(root, name)) is not None)
    return {primitive.get("id", "") for resource in resources for primitive in resource.iter("primitive")}
