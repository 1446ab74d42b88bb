"""Write into a CIB what a transition graph leaves there if all its actions succeed.

crm_simulate --simulate does the same, and copies the whole CIB for each action: seconds with some hundred guests.
"""

from __future__ import annotations

import hashlib
from xml.etree.ElementTree import Element, SubElement, fromstring, tostring

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

RECORDED = ("start", "stop", "monitor", "promote", "demote", "migrate_to", "migrate_from")

NOT_IN_DIGEST = ("id", "crm_feature_set", "op-digest", "on_node", "on_node_uuid", "pcmk_external_ip")
"""Nor are meta attributes, but for the timeout of what recurs (pcmk__filter_op_for_digest)."""

CONTROLLER = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx"
"""Who has asked for an action, as crm_simulate writes it."""

# xml.sax.saxutils has this too, and loads half of urllib with it.
ENTITIES = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;"})


def play(text: str, graph: str, *, now: float) -> str | None:
    """Return a CIB after a graph; None if that has anything but plain actions on members, or cannot come to its end."""
    root = fromstring(text)
    actions = _order_actions(fromstring(graph))
    histories = {state.get("uname"): _History(state) for state in root.iterfind("status/node_state")}
    if actions is None or root.find("status/node_state[@remote_node]") is not None:
        return None
    for action in actions:
        operation = action.get("operation")
        history = histories.get(action.get("on_node"))
        values = next((each.attrib for each in action.iter("attributes")), {})
        primitive = action.find("primitive")
        if action.tag == "pseudo_event" or operation in ("notify", "cancel"):
            continue
        if history is None:
            return None
        if operation == "stonith" and values.get("CRM_meta_stonith_action") != "on":
            history.fence()
        elif primitive is not None and operation in RECORDED and primitive.get("type") != "remote":
            history.record(primitive, action.attrib, values, now)
        else:
            return None
    return tostring(root, encoding="unicode")


def _order_actions(graph: Element) -> list[Element] | None:
    """Return the actions, each after those that it waits for; None if one waits for ever."""
    waiting = [
        (action, {trigger.get("id") for trigger in synapse.iterfind("inputs/trigger/*")})
        for synapse in graph.iter("synapse")
        for action in synapse.iterfind("action_set/*")
    ]
    done: dict[str | None, Element] = {}
    while waiting:
        before = len(done)
        for action, inputs in waiting:
            if all(name in done for name in inputs):
                done[action.get("id")] = action
        if len(done) == before:
            return None
        waiting = [pair for pair in waiting if pair[0].get("id") not in done]
    return list(done.values())


class _History:
    """What the status section has of one node."""

    def __init__(self, state: Element) -> None:
        self._state = state
        self._resources = {resource.get("id"): resource for resource in state.iter("lrm_resource")}

    def fence(self) -> None:
        self._state.attrib.update({"in_ccm": "false", "crmd": "offline", "join": "down", "expected": "down"})
        self._state[:] = []
        self._resources.clear()

    def record(self, primitive: Element, action: Mapping[str, str], values: Mapping[str, str], now: float) -> None:
        resource = self._resource(primitive)
        operation = action["operation"]
        interval = action["operation_key"].rpartition("_")[2]
        code = values.get("CRM_meta_op_target_rc", "0")
        key = f"{resource.get('id')}_{operation}_{interval}"
        transition = f"{action.get('id')}:-1:{code}:{CONTROLLER}"
        entry_id = f"{resource.get('id')}_last_0" if interval == "0" else key
        call = max((int(entry.get("call-id", "0")) for entry in resource), default=0) + 1
        resource[:] = [entry for entry in resource if entry.get("id") != entry_id]
        entry = SubElement(resource, "lrm_rsc_op", id=entry_id, operation_key=key, operation=operation)
        entry.attrib.update(
            {
                "crm_feature_set": values.get("crm_feature_set", ""),
                "transition-key": transition,
                "transition-magic": f"0:{code};{transition}",
                "call-id": str(call),
                "rc-code": code,
                "op-status": "0",
                "interval": interval,
                "last-rc-change": str(int(now)),
                "exec-time": "0",
                "queue-time": "0",
                "op-digest": _digest(values, is_recurring=interval != "0"),
            }
        )
        for name in ("migrate_source", "migrate_target"):
            if f"CRM_meta_{name}" in values:
                entry.set(name, values[f"CRM_meta_{name}"])

    def _resource(self, primitive: Element) -> Element:
        name = primitive.get("id")
        if name not in self._resources:
            lrm = _child(self._state, "lrm", id=self._state.get("id", ""))
            known = {key: value for key, value in primitive.attrib.items() if key != "long-id"}
            self._resources[name] = SubElement(_child(lrm, "lrm_resources"), "lrm_resource", known)
        return self._resources[name]


def _child(parent: Element, tag: str, **values: str) -> Element:
    found = parent.find(tag)
    return SubElement(parent, tag, values) if found is None else found


def _digest(values: Mapping[str, str], *, is_recurring: bool) -> str:
    """Return what tells the scheduler that an action ran with today's parameters; all releases make the same."""
    kept = {
        name: text for name, text in values.items() if not name.startswith("CRM_meta") and name not in NOT_IN_DIGEST
    }
    if is_recurring and "CRM_meta_timeout" in values:
        kept["CRM_meta_timeout"] = values["CRM_meta_timeout"]
    pairs = "".join(f' {name}="{kept[name].translate(ENTITIES)}"' for name in sorted(kept))
    return hashlib.md5(f" <parameters{pairs}/>\n".encode(), usedforsecurity=False).hexdigest()
