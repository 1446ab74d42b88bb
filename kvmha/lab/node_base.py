"""What the nodes of a lab boot from, recorded once by ``up``.

To switch a node on later, the BMC needs only the folder of the lab.
"""

from __future__ import annotations

import json

from kvmha.host import Host
from kvmha.lab.plan import LabPlan
from kvmha.record import Record, plain
from kvmha.store.decoding import from_plain


class NodeBase(Record):
    """What nodes stand on: the folders below their own, the uppermost first, and whether their guests can use KVM.

    ``kernel`` is the program of a kernel of their own, if they have one.
    """

    layers: tuple[str, ...]
    kvm: bool
    kernel: str = ""


def write_node_base(host: Host, plan: LabPlan, base: NodeBase) -> None:
    """Write down what the nodes of a lab are started from."""
    host.write(f"{plan.folder}/ground.json", json.dumps(plain(base)))


def read_node_base(host: Host, plan: LabPlan) -> NodeBase:
    """Return what the nodes of a lab are started from. Raises OSError."""
    return from_plain(NodeBase, json.loads(host.read(f"{plan.folder}/ground.json")))
