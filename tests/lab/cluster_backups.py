"""Backups that the lab's cluster knows of: the settings of one guest, and the password on every node."""

from __future__ import annotations

import contextlib
import time

KEY = "/etc/kvmha/backup.key"

DESCRIPTION = """\
cluster: {{cluster}}
nodes:
{nodes}
guests:
{guests}
backup: {{{{{settings}}}}}
"""

STORE = """\
import sys
from kvmha.store import blocks
from kvmha.cluster.description import stored_description
from kvmha.host import Host
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import own_properties
text = sys.stdin.read()
def edit(root):
    if text:
        stored_description.write(root, text.format(cluster=sys.argv[1]))
    else:
        own_properties.write(root, blocks.DESCRIPTION, {})
        own_properties.write(root, blocks.BACKUPS, {})
cib.apply_edit(Host(), edit)
"""


def closed_window():
    """Return a window for backups that opens in twelve hours, for a test that has stopped another timer than theirs."""
    hour = time.gmtime().tm_hour + 12
    return f"'{hour % 24:02}:00-{(hour + 1) % 24:02}:00'"


@contextlib.contextmanager
def backups_of(cluster, guest, node, *, snapshots="", probe="", more="", **settings):
    """Have one guest of the cluster backed up, as the section backup of cluster.yaml says; change it on that node.

    The test makes the backups and ``snapshots`` itself. ``more`` has further sections of cluster.yaml.
    """
    others = [other.name for other in cluster.plan.guests if other.name != guest]
    nodes = [
        f"  - {{{{name: {name}, addresses: [192.0.2.{number}], fencing: {{{{agent: fence_ipmilan}}}}}}}}"
        for number, name in enumerate(cluster.nodes, 1)
    ]
    guests = [f"  - {{{{name: {name}, config: /etc/kvmha/guests/{name}.xml, backup: {{{{every: never}}}}}}}}"
              for name in others]  # fmt: skip
    if probe:
        guests.append(
            f"  - {{{{name: {guest}, config: /etc/kvmha/guests/{guest}.xml, service: {{{{probe: '{probe}'}}}}}}}}"
        )
    if snapshots:
        settings["window"] = closed_window()
    fields = ", ".join(f"{name}: {value}" for name, value in settings.items())
    for name in cluster.nodes:
        cluster.run(name, "install", "-m", "600", "/dev/stdin", KEY, given="password\n")
    text = DESCRIPTION.format(nodes="\n".join(nodes), guests="\n".join(guests) or "  []", settings=fields)
    text += f"snapshots: {{{{{snapshots}}}}}\n" if snapshots else ""
    text += more.replace("{", "{{").replace("}", "}}")
    with cluster.lab.without_timer("kvmha-snapshot.timer" if snapshots else "kvmha-backup.timer"):
        cluster.run(node, "/usr/bin/python3", "-c", STORE, cluster.plan.name, given=text)
        try:
            yield
        finally:
            cluster.run(node, "/usr/bin/python3", "-c", STORE)
            for name in cluster.nodes:
                cluster.run(name, "rm", "-f", KEY)


def restart_guest(cluster, guest, node):
    """Kill the guest's QEMU, and wait until the cluster has started another from its definition."""
    before = cluster.qemu_pids(node, guest)
    cluster.run(node, "kill", "-KILL", *before)
    cluster.wait("the guest is started anew", lambda: set(cluster.qemu_pids(node, guest)) - set(before), limit=90)
    cluster.wait("the cluster is well", cluster.is_well)
