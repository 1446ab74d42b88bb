"""kvmha cluster apply leaves no guest down: not on the way, not for leave to restart, and not unsaid at its end."""

from __future__ import annotations

import json

import pytest

from kvmha.tools.pacemaker import cib
from tests.kills import Killed
from tests.unit.apply.test_apply_steps import (
    NOTHING,
    RESTART,
    ClusterInMemory,
    made,
    no_checks,
    password,
    when_new,
)

__all__ = ["made", "no_checks", "password"]

STOP = RESTART.replace('"restart"', '"stop"').replace("resource definition change", "node availability")


def test_a_guest_that_would_stay_down_is_refused_although_restarts_are_allowed(made, capsys):
    made.describe("web1.xml", "new.xml")
    made.simulated = when_new(STOP)
    assert made.kvmha("apply", "--allow-restart") == 2
    err = capsys.readouterr().err
    assert "web1: would stop and not start again: node availability" in err
    assert "--allow-restart does not permit that" in err
    assert "if that may be" not in err
    assert made.changes == 0


def test_what_is_no_longer_described_may_stop_for_good(made):
    made.describe("  - {name: web1, config: /etc/web1.xml, prefers: n1, options: "
                  "{migration_transport: tcp, migration_speed: 50}}\n", "").describe(", follows: web1", "")  # fmt: skip
    made.simulated = lambda given: NOTHING if 'id="web1"' in given else STOP
    assert made.kvmha("apply") == 2
    assert made.kvmha("apply", "--allow-restart") == 0


def test_what_does_not_run_in_the_end_is_said(made, capsys):
    made.describe("floating_ips:", "  - {name: web3, config: /etc/web3.xml}\nfloating_ips:")
    made.broken = {"web3"}
    assert made.kvmha("apply") == 1
    out, err = capsys.readouterr()
    assert "kvmha: web3: not running: Pacemaker starts it on no node" in err
    assert "waiting for all resources to start" in out
    assert made.kvmha("apply", "--json") == 1
    assert [each["name"] for each in json.loads(capsys.readouterr().out)["down"]] == ["web3"]
    made.broken = set()
    assert made.kvmha("apply") == 0


@pytest.mark.parametrize("sizes", ["memory: 4096", "vcpu: 8", "memory: 4096, vcpu: 8"])
def test_nodes_offer_what_shell_agents_write_from_the_moment_on_from_which_placement_counts(sizes):
    text = ClusterInMemory().text.replace("addresses:", f"{sizes}, addresses:")
    steps = ClusterInMemory(text)
    assert steps.kvmha("apply") == 0
    counted = 0
    for step in range(1, steps.changes + 1):
        host = ClusterInMemory(text)
        host.dies_after = step
        with pytest.raises(Killed):
            host.kvmha("apply")
        live = cib.parse(cib.format_tree(host.root)) if host.root is not None else None
        if live is not None and "placement-strategy" in live.properties:
            counted += 1
            for node in live.nodes:
                assert {name: int(node.utilization[name]) > 0 for name in ("cpu", "hv_memory", "host_memory")}
            assert [node.name for node in live.nodes] == ["n1", "n2"]
    assert counted
