"""A process whose arguments cannot be read, as when ps hangs, on real daemons."""

from __future__ import annotations

import pytest

pytestmark = pytest.mark.covers("kvmha/resources/virtual_domain/", "kvmha/tools/qemu/")

PIPE = "/run/stuck"


def read_pid(cluster, node, guest):
    """Return the process that libvirt has noted: pgrep would hang."""
    return cluster.run(node, "cat", f"/run/libvirt/qemu/{guest}.pid").out.strip()


def test_a_stuck_qemu_costs_no_other_guest_anything(cluster):
    stuck, other = cluster.plan.guests[:2]
    node = stuck.prefers
    boot_id = cluster.wait("the other guest answers", lambda: cluster.boot_id(other.name))
    pid = read_pid(cluster, node, stuck.name)
    arguments = f"/proc/{pid}/cmdline"
    cluster.run(node, "mkfifo", PIPE)
    try:
        cluster.run(node, "mount", "--bind", PIPE, arguments)
        assert cluster.run(node, "timeout", "1", "cat", arguments, ok=None).rc == 124

        # Its arrival, and the stop after it has left, each look at all processes of the node.
        cluster.move(other.name, node)
        cluster.move(other.name, other.prefers)
        assert cluster.wait("the other guest answers", lambda: cluster.boot_id(other.name)) == boot_id
        reason = f"{stuck.name} is stuck"
        cluster.wait(reason, lambda: reason in cluster.run(node, "kvmha", "status", "--json", ok=None).out)
        assert read_pid(cluster, node, stuck.name) == pid

        cluster.run(node, "kvmha", "guest", "restart", stuck.name, "--force", timeout=300)
        assert cluster.settled()[stuck.name] == (node,)
        assert read_pid(cluster, node, stuck.name) != pid
        assert cluster.list_failed() == []
    finally:
        # The mount goes with the process.
        cluster.run(node, "umount", "--lazy", arguments, ok=None)
        cluster.run(node, "rm", "--force", PIPE)
