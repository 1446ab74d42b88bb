"""The election by which Pacemaker answers cibadmin's change of the nodes or the status, from 2.1.7 on.

Each controller then writes its history anew from its memory: the last failure, the last other action, and the recurring
monitors (do_cib_updated, build_active_RAs). tests/lab/test_silence.py holds the real one to that.
"""

from __future__ import annotations

import copy

from tests.sim.tools.cib import format_element, remove


class Elections(list):
    """The commands of a node that have caused one."""

    def __init__(self, _node):
        super().__init__()


def list_elections(world):
    """Return node and command for each election that a change of the CIB has caused."""
    return [f"{name}: {command}" for name, node in world.nodes.items() for command in node.part(Elections)]


def answer_change(process, partition, before):
    """Hold an election if a program has changed what causes one; ``before`` is the root until then."""
    root = partition.cib.root
    sections = ("configuration/nodes", "status")
    is_same = all(format_element(root.find(path)) == format_element(before.find(path)) for path in sections)
    if is_same or process.argv[0] != "cibadmin":
        return
    command = " ".join(process.origin.argv)
    process.node.part(Elections).append(command)
    process.world.note(f"{process.node.name}: an election, caused by {command}")
    for member in partition.members:
        state = partition.cib.node_state(member.node.name)
        remove(state.iterfind("lrm"))
        state.extend(map(copy.deepcopy, before.iterfind(f"status/node_state[@uname='{member.node.name}']/lrm")))
        for history in state.findall("lrm/lrm_resources/lrm_resource"):
            keep_remembered(history)
    partition.cib.touch()


def keep_remembered(history):
    """Remove the entries of a resource that its controller does not remember. Running actions are left as they are."""
    if history.xpath("lrm_rsc_op[@interval='0'][@call-id='-1']"):
        return
    failed_calls = history.xpath("lrm_rsc_op[contains(@id, '_last_failure_')]/@call-id")
    others = [entry for entry in history if entry.get("call-id") not in failed_calls]
    actions = [entry for entry in others if entry.get("interval") == "0" and is_as_expected(entry)]
    last = max(map(read_call, actions), default=0)
    remove(entry for entry in others if 0 < read_call(entry) < last or is_cleared_probe(entry))


def read_call(entry):
    return int(entry.get("call-id"))


def is_as_expected(entry):
    return entry.get("transition-key").split(":")[2] == entry.get("rc-code")


def is_cleared_probe(entry):
    return entry.get("operation_key").endswith("_monitor_0") and not is_as_expected(entry)
