"""Claims in Pacemaker's private attributes, and the tasks of all nodes."""

from __future__ import annotations

import json

import pytest

pytestmark = pytest.mark.covers("kvmha/actions/command_frame/")

HOLDER = """\
import time
from kvmha.host import Host
from kvmha.actions.command_frame.frame import operate

with operate(Host(), "disk move", "web1", "a \\"b' <c>"):
    time.sleep(300)
"""

ATTRIBUTE = ("attrd_updater", "--query", "--all", "--name", "kvmha-claims")

MIGRATE = ("kvmha", "migrate", "web1", "n9")
"""Refused in any case: by a claim, or else for its node."""


def test_a_claim_is_seen_on_all_nodes_and_ends_with_its_process(cluster):
    def list_results():
        found = json.loads(cluster.run("n3", "kvmha", "tasks", "--guest", "web1", "--json").out)["tasks"]
        return [task["result"] for task in found if task["verb"] == "disk move"][:1]

    assert cluster.run("n1", *ATTRIBUTE[:-1], "kvmha-no-such", ok=None).rc == 78
    epoch = cluster.settle_epoch()
    cluster.run("n2", "systemd-run", "--quiet", "--collect", "--unit=kvmha-test-claim", "python3", "-c", HOLDER)
    try:
        cluster.wait("it has the claim", lambda: "disk move" in cluster.run("n1", *ATTRIBUTE, ok=None).out)
        for node in ("n1", "n2"):
            assert (
                "web1: another command works on it: disk move by root on n2" in cluster.run(node, *MIGRATE, ok=(2,)).err
            )
        assert "disk move by root on n2" in cluster.run("n3", "kvmha", "status", "--json", ok=None).out
        assert list_results() == ["running"]
        assert "kvmha-claims" not in cluster.run("n1", "cibadmin", "--query").out
    finally:
        cluster.run("n2", "systemctl", "kill", "--signal=KILL", "kvmha-test-claim")
    cluster.wait("its claim has ended", lambda: "no such node" in cluster.run("n1", *MIGRATE, ok=(2,)).err)
    cluster.run("n2", "systemctl", "start", "kvmha-claims.service")
    cluster.wait("the cluster has forgotten it", lambda: "disk move" not in cluster.run("n1", *ATTRIBUTE, ok=None).out)
    assert (list_results(), cluster.read_epoch()) == (["killed"], epoch)
