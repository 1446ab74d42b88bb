"""kvmha drbd promote."""

from __future__ import annotations

import io
import json
from pathlib import Path

import pytest

from kvmha.host import CommandTimeout
from kvmha.policy.drbd import peer_data
from kvmha.resources.drbd import local_replica, peer_data_store
from kvmha.store.files import LAST_EQUAL
from kvmha.tools.pacemaker import crm_mon, promotion_constraints
from tests.unit.actions.replication.drbd_node import (
    CONNECT,
    FENCED,
    FORCE,
    alone,
    run,
)


def test_promote_says_what_may_be_lost_and_does_nothing_by_itself(host, capsys):
    alone(host)
    host.write(LAST_EQUAL.path, '{"format": 1, "times": {"r1": {"n2": 400.0}}}')
    assert run(host, "promote", "r1") == 1
    out = capsys.readouterr().out
    assert "n2" in out
    assert "3 min 20 s may be lost" in out
    assert "at least 512 KiB differ" in out
    assert FORCE not in host.ran


def test_accepting_the_loss_is_kept_and_without_a_cluster_it_is_promoted_by_force(host, capsys):
    alone(host)
    host.commands[FORCE] = ""
    assert run(host, "promote", "r1", "--accept-loss", "--confirm", "r1") == 0
    assert host.ran[-1] == FORCE
    assert "n2: does not know of this promotion (if it returns" in capsys.readouterr().out
    assert "peer n2 behind" in host.read("/var/lib/kvmha/drbd/r1")


def test_a_loss_that_is_accepted_while_the_replica_comes_up_counts_for_this_start(host):
    """The agent has begun a new life, and has not looked yet: what is kept is still of the life before."""
    alone(host)
    host.commands[FORCE] = ""
    host.files["/run/kvmha/DRBD/r1"] = b"life=boot/167.661\npeers=n2\npeer=n2\n"
    assert run(host, "promote", "r1", "--accept-loss", "--confirm", "r1") == 0
    known = peer_data_store.read(host, "r1")
    # As the start's own look does a moment later.
    replica = local_replica.LocalReplica(host, "r1").replica
    known = peer_data.update_knowledge(known, replica, life="boot/167.661", now=host.wall_clock())
    assert (known.accepted > 0, known.of("n2").standing) == (True, peer_data.BEHIND)


def test_in_a_cluster_the_constraint_goes_and_the_cluster_promotes(host, capsys):
    alone(host)
    crm = (Path(__file__).parents[3] / "contract/recorded/pacemaker-2.1.5/crm_mon.xml").read_text()
    host.commands[crm_mon.ARGV] = crm
    host.commands[promotion_constraints.query_argv()] = FENCED
    host.commands[promotion_constraints.delete_argv("drbd-fence-r1-n1-n2")] = ""
    host.after(12.0, lambda: setattr(host, "role", "Primary"))
    assert run(host, "promote", "r1", "--accept-loss", "--confirm", "r1") == 0
    assert promotion_constraints.delete_argv("drbd-fence-r1-n1-n2") in host.ran
    assert FORCE not in host.ran
    assert "r1: promoted after 12 s" in capsys.readouterr().out


def test_the_constraint_is_found_by_the_clusters_own_name_of_this_node(host, capsys):
    alone(host)
    host.commands[crm_mon.ARGV] = CLUSTER.replace('name="n1"', 'name="a"').replace('<node name="n2"/>', "")
    mapped = FENCED.replace('value="r1"/>', 'value="r1"/><nvpair id="e" name="node_map" value="n1:a n2:b"/>')
    host.commands[promotion_constraints.query_argv()] = mapped.replace('value="n1"', 'value="a"')
    host.commands[promotion_constraints.delete_argv("drbd-fence-r1-n1-n2")] = ""
    host.after(12.0, lambda: setattr(host, "role", "Primary"))
    assert run(host, "promote", "r1", "--accept-loss", "--confirm", "r1") == 0
    assert "removed the constraint drbd-fence-r1-n1-n2" in capsys.readouterr().out


def test_a_cluster_that_does_not_promote_is_not_waited_for_for_ever(host, capsys):
    alone(host)
    crm = (Path(__file__).parents[3] / "contract/recorded/pacemaker-2.1.5/crm_mon.xml").read_text()
    host.commands[crm_mon.ARGV] = crm
    assert run(host, "promote", "r1", "--accept-loss", "--confirm", "r1", "--wait", "30") == 1
    assert "not promoted after 30 s" in capsys.readouterr().out


@pytest.mark.parametrize("answer", [CommandTimeout(crm_mon.ARGV, "did not end within 20 s"), "starting", (102, "", "")])
def test_a_cluster_that_does_not_answer_is_no_reason_for_force(host, capsys, answer):
    alone(host)
    before = dict(host.files)

    def says():
        if isinstance(answer, Exception):
            raise answer
        return answer

    host.commands[crm_mon.ARGV] = says
    host.processes[77] = ("/usr/sbin/pacemakerd",)
    assert run(host, "promote", "r1", "--accept-loss", "--confirm", "r1") == 2
    assert "not known whether a peer is promoted" in capsys.readouterr().err
    assert FORCE not in host.ran
    assert host.files == before


CLUSTER = """<pacemaker-result><summary><current_dc with_quorum="true"/></summary>
<nodes><node name="n1" online="true" unclean="false"/><node name="n2" online="true" unclean="false"/></nodes>
<resources><resource id="drbd-r1" resource_agent="ocf:kvmha:DRBD" role="Promoted" active="true" failed="false">
<node name="n2"/></resource></resources></pacemaker-result>"""


def test_no_loss_is_accepted_while_the_peer_is_in_use(host, capsys):
    alone(host)
    before = dict(host.files)
    host.commands[crm_mon.ARGV] = CLUSTER
    host.commands[promotion_constraints.query_argv()] = FENCED
    assert run(host, "promote", "r1", "--accept-loss", "--confirm", "r1") == 2
    assert "r1: not changed: n2 is promoted and in use" in capsys.readouterr().err
    assert host.files == before


def test_where_nothing_stands_against_it_nothing_is_accepted(host, capsys):
    host.commands[crm_mon.ARGV] = CLUSTER
    before = dict(host.files)
    assert run(host, "promote", "r1", "--accept-loss", "--confirm", "r1") == 0
    assert "nothing prevents its promotion" in capsys.readouterr().out
    assert host.files == before


def test_a_connection_that_drbd_has_given_up_is_tried_again(host):
    host.parts()
    host.commands[CONNECT] = host.commands[FORCE] = ""
    assert run(host, "promote", "r1", "--accept-loss", "--confirm", "r1") == 0
    assert host.ran.index(CONNECT) < host.ran.index(FORCE)


def test_nothing_is_accepted_without_the_name(host, capsys):
    alone(host)
    before = dict(host.files)
    assert run(host, "promote", "r1", "--accept-loss", "--confirm", "yes") == 2
    assert host.files == before


def test_a_replica_that_is_promoted_is_left_as_it_is(host, capsys):
    host.role = "Primary"
    assert run(host, "promote", "r1", "--accept-loss") == 0
    assert "already promoted on n1" in capsys.readouterr().out


def test_a_dry_run_asks_nothing_and_accepts_nothing(host, capsys):
    alone(host)
    host.commands[promotion_constraints.query_argv()] = FENCED
    before = dict(host.files)
    assert run(host, "promote", "r1", "--accept-loss", "--dry-run", "--json") == 0
    printed = capsys.readouterr()
    result = json.loads(printed.out)
    assert (result["dry_run"], result["promoted"], result["excluded"]) == (True, False, True)
    assert "would remove the constraint drbd-fence-r1-n1-n2" in printed.err
    assert run(host, "promote", "r1", "--accept-loss", "--dry-run", "--confirm", "r2") == 2
    host.commands[crm_mon.ARGV] = CLUSTER
    assert run(host, "promote", "r1", "--accept-loss", "--dry-run") == 2
    assert host.files == before


def test_json_is_one_object_also_when_the_name_is_typed(host, capsys, monkeypatch):
    alone(host)
    host.commands[FORCE] = ""
    monkeypatch.setattr("sys.stdin", io.StringIO("r1\n"))
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    assert run(host, "promote", "r1", "--accept-loss", "--json") == 0
    result = json.loads(capsys.readouterr().out)
    assert (result["dry_run"], result["promoted"]) == (False, True)
