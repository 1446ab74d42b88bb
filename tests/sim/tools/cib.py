"""The CIB of the nodes that are members together: its versions, and its status section as the controller writes it."""

from __future__ import annotations

import copyreg
import hashlib
import re

from lxml import etree

from kvmha.tools.pacemaker import cib as product_cib

FEATURES = "3.16.1"
FOLDER = "/var/lib/pacemaker/cib"

# The status of an operation (enum pcmk_exec_status).
PENDING = -1
DONE = 0
TIMED_OUT = 2
ERROR = 4

copyreg.pickle(etree._Element, lambda element: (parse, (etree.tostring(element),)))


def parse(text):
    return etree.fromstring(text, etree.XMLParser(remove_blank_text=True))


def format_element(element):
    return etree.tostring(element, encoding="unicode", pretty_print=True, with_tail=False)


def without_version(text):
    """Return a CIB with the same version as any other, so that equal states are equal texts."""
    return re.sub(r' (admin_epoch|epoch|num_updates)="\d+"', r' \1="1"', text, count=3)


def child(parent, tag, **attributes):
    """Return the child with this tag and these attributes, made if there is none."""
    found = (
        each for each in parent.iterchildren(tag) if all(each.get(key) == value for key, value in attributes.items())
    )
    element = next(found, None)
    return etree.SubElement(parent, tag, attributes) if element is None else element


def remove(elements):
    for element in list(elements):
        element.getparent().remove(element)


def digest(parameters):
    """Return the digest by which the scheduler sees a changed definition (calculate_operation_digest)."""
    text = etree.tostring(etree.Element("parameters", dict(sorted(parameters.items()))), encoding="unicode")
    return hashlib.md5(f" {text}\n".encode()).hexdigest()


class Cib:
    def __init__(self, text):
        self.root = product_cib.parse_tree(text)
        self._texts = {}

    @property
    def version(self):
        return tuple(int(self.root.get(name, "0")) for name in product_cib.VERSION_ATTRIBUTES)

    def touch(self, *, configuration=False):
        """Count a change."""
        _admin, epoch, updates = self.version
        self.root.set("epoch", str(epoch + configuration))
        self.root.set("num_updates", str(0 if configuration else updates + 1))
        self._texts = {}

    def replace(self, root):
        self.root = root
        self._texts = {}

    @property
    def text(self):
        if "whole" not in self._texts:
            self._texts["whole"] = format_element(self.root)
        return self._texts["whole"]

    @property
    def text_on_disk(self):
        """The configuration as a node stores it: without the status and the coordinator."""
        if "disk" not in self._texts:
            start, _, rest = self.text[: self.text.rindex("<status")].partition("\n")
            start = re.sub(r' dc-uuid="[^"]*"', "", re.sub(r' num_updates="\d+"', ' num_updates="0"', start))
            self._texts["disk"] = f"{start}\n{rest}<status/>\n</cib>\n"
        return self._texts["disk"]

    @property
    def text_to_read(self):
        """The text for programs that only read it. It lacks the counters, so that equal states are equal texts, and
        the schema, which was checked when it was written."""
        if "read" not in self._texts:
            start, _, rest = self.text.partition("\n")
            start = without_version(start)
            self._texts["read"] = re.sub(r'validate-with="[^"]*"', 'validate-with="none"', start) + rest
        return self._texts["read"]

    def find_property(self, name, default=""):
        pair = self.root.find(f"configuration/crm_config//nvpair[@name='{name}']")
        return default if pair is None else pair.get("value")

    def node_state(self, name):
        node = self.root.find(f"configuration/nodes/node[@uname='{name}']")
        return child(self.root.find("status"), "node_state", id=node.get("id"), uname=name)

    def set_membership(self, name, **attributes):
        self.node_state(name).attrib.update(attributes)
        self.touch()

    # -------------------------------------------------------------- attributes

    def attributes(self, node):
        pairs = self.root.iterfind(f"status/node_state[@uname='{node}']/transient_attributes/*/nvpair")
        return {pair.get("name"): pair.get("value") for pair in pairs}

    def set_attribute(self, node, name, value):
        """Set a transient attribute, or remove it for None; tell whether that was a change."""
        if self.attributes(node).get(name) == value:
            return False
        state = self.node_state(node)
        own = state.get("id")
        block = child(child(state, "transient_attributes", id=own), "instance_attributes", id=f"status-{own}")
        pair = child(block, "nvpair", id=f"status-{own}-{name.replace('#', '.')}", name=name)
        remove([pair]) if value is None else pair.set("value", value)
        self.touch()
        return True

    def clear_failures(self, node, resource):
        for name in self.attributes(node):
            if re.match(rf"(fail-count|last-failure)-{re.escape(resource)}#", name):
                self.set_attribute(node, name, None)

    # ----------------------------------------------------------------- history

    def find_history(self, node, resource):
        return self.root.find(f"status/node_state[@uname='{node}']/lrm/lrm_resources/lrm_resource[@id='{resource}']")

    def forget(self, node, resource, entry=""):
        """Remove what a node has recorded of a resource, or one entry of it."""
        history = self.find_history(node, resource)
        if history is not None:
            remove(history.iterfind(f"lrm_rsc_op[@id='{entry}']") if entry else [history])
            self.touch()

    def record(self, action, result, restarts_for):
        """Write the result of an action (pcmk__create_history_xml); ``restarts_for`` are the parameters that the agent
        cannot reload, or None."""
        state = self.node_state(action.node)
        resources = child(child(state, "lrm", id=state.get("id")), "lrm_resources")
        history = child(resources, "lrm_resource", id=action.resource)
        history.attrib.update(action.agent)
        task = action.task
        if task.startswith("reload"):
            task = "start" if result.status == DONE else "monitor"
        key = f"{action.resource}_{task}_{action.interval_ms}"
        last = f"{action.resource}_last_0"
        has_failed = result.status != PENDING and (result.status != DONE or result.rc != action.target_rc)
        is_migration = task in ("migrate_to", "migrate_from")
        names = [key if is_migration or action.interval_ms else last]
        if has_failed and not is_migration:
            names = [f"{action.resource}_last_failure_0", *([] if action.interval_ms else [last])]
        transition = f"1:1:{action.target_rc}:00000000-0000-0000-0000-000000000000"
        parameters = action.parameters | ({"CRM_meta_timeout": action.meta["timeout"]} if action.interval_ms else {})
        values = {
            "operation_key": key, "operation": task, "crm_feature_set": FEATURES, "transition-key": transition,
            "transition-magic": f"{result.status}:{result.rc};{transition}",
            "exit-reason": result.reason if has_failed and not is_migration else "", "on_node": action.node,
            "call-id": result.call, "rc-code": result.rc, "op-status": result.status, "interval": action.interval_ms,
            "last-rc-change": int(result.at), "exec-time": round(result.took * 1000), "queue-time": 0,
            "op-digest": digest(parameters),
            **{name: action.meta[name] for name in ("migrate_source", "migrate_target") if is_migration},
        }  # fmt: skip
        if task == "stop":
            _date_back_pending_monitors(history)
        for name in names:
            entry = child(history, "lrm_rsc_op", id=name)
            entry.attrib.update({name: str(value) for name, value in values.items()})
        if restarts_for is not None and not action.interval_ms and task not in ("stop", "demote"):
            entry.set("op-force-restart", f" {' '.join(restarts_for)} ")
            entry.set(
                "op-restart-digest", digest({name: parameters[name] for name in restarts_for if name in parameters})
            )
        self.touch()


def _date_back_pending_monitors(history):
    """A monitor whose first run has failed stays pending. The scheduler orders such entries by their transition."""
    for entry in history.xpath(f"lrm_rsc_op[@op-status={PENDING}][@interval!=0]"):
        for name in ("transition-key", "transition-magic"):
            entry.set(name, entry.get(name).replace("1:1:", "1:0:"))
