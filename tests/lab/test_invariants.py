"""Each invariant sees its harm on a real cluster. tests/unit/lab/test_lab_invariants.py has the single rules."""

from __future__ import annotations

import pytest

from tests.lab import invariants

pytestmark = pytest.mark.covers("kvmha/lab/")

DROP_IN = "/run/systemd/system/kvmha-power.service.d/noise.conf"

SERVICE = "[Service]\nExecCondition=\nExecStart=\nExecStart=/bin/sh /run/kvmha/noise.sh\n"

NOISE = """\
file=$(mktemp /run/kvmha/noise.XXXXXX)
sed "s,<node ,&description='$file' ," /run/kvmha/noise.xml | cibadmin --replace --scope nodes --xml-pipe
"""
"""Leaves a file, and writes to the CIB in a way that causes an election."""


def test_a_guest_that_ends_behind_the_storys_back_is_missed(cluster):
    node, pid = cluster.lab.story.processes["web2"]
    cluster.lab.observe(node, "kill", "-KILL", pid, timeout=30)
    cluster.wait("it has ended", lambda: pid not in cluster.qemu_pids(node, "web2"))
    with pytest.raises(invariants.Violation, match=f"^Bystanders: web2: lost its process {pid} on n2[^\n]*$"):
        invariants.check_bystanders(cluster.lab)


def test_a_node_that_stays_away_is_no_recovery(cluster):
    lab = cluster.lab
    node = lab.plan.node("n3")
    ask = ("fence_ipmilan", "--ip", node.bmc, "-l", "kvmha", "-p", "kvmha", "--lanplus", "--cipher=3", "-o", "status")
    cluster.run("n1", *ask)
    lab.power("n3", "unplug")
    assert cluster.run("n1", *ask, ok=None).rc == 1, "its controller answers"
    with pytest.raises(invariants.Violation, match=r"(?s)n3: not online.*web3: .* on no node"):
        invariants.check_recovery(lab, limit_s=1)


def test_a_timer_that_never_rests_is_heard(cluster, monkeypatch):
    monkeypatch.setattr(invariants, "TIMER_ROUNDS", 2)
    cluster.run("n1", "sh", "-c", "cibadmin --query --scope nodes > /run/kvmha/noise.xml")
    cluster.lab.write_file("n1", "/run/kvmha/noise.sh", NOISE)
    cluster.lab.write_file("n1", DROP_IN, SERVICE)
    try:
        cluster.run("n1", "systemctl", "daemon-reload")
        with pytest.raises(invariants.Violation, match=r"(?s)was written .*S_ELECTION.*n1: /run/kvmha grows"):
            invariants.check_silence(cluster.lab)
    finally:
        monkeypatch.undo()
        cluster.run("n1", "sh", "-c", f"rm {DROP_IN} && systemctl daemon-reload")
        cluster.run("n1", "systemctl", "stop", "kvmha-power.service")
        cluster.run("n1", "cibadmin", "--replace", "--scope", "nodes", "--xml-file", "/run/kvmha/noise.xml")
        cluster.run("n1", "sh", "-c", "rm /run/kvmha/noise.*")
