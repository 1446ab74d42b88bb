"""kvmha guest add for a guest that the cluster runs already, and the way back."""

from __future__ import annotations

import json

import pytest

from kvmha.adopt import adopt_plan
from kvmha.guests import takeover
from kvmha.host import CommandError
from kvmha.tools.pacemaker import crm_resource
from kvmha.tools.pacemaker.cib import guest_definitions
from tests.unit.guests.cluster_in_memory import UUID, XML, kept_domain, run, state_of, stored

DB1 = XML.replace("web1", "db1").replace(f"  <uuid>{UUID}</uuid>\n", "")
LIVE = XML.replace("web1", "db1")


@pytest.fixture
def cluster(guest_cluster, libvirts):
    """The guest db1 runs from a file."""
    guest_cluster.files |= {"/etc/db1.xml": DB1.encode(), "/srv/db1.qcow2": b"QFI"}
    guest_cluster.processes = {700: ("/usr/bin/qemu-system-x86_64", "-name", "guest=db1", "-uuid", UUID)}
    guest_cluster.files["/proc/700/stat"] = f"700 (qemu) S {' '.join(['0'] * 18)} 70000 0".encode()
    libvirts["n1"].keep(kept_domain(LIVE, name="db1", is_persistent=False))
    return guest_cluster


def test_the_definition_moves_into_the_cluster_while_the_guest_runs(cluster, capsys):
    assert run(cluster, "add", "db1") == 0
    output = capsys.readouterr().out
    assert "db1: its definition is now in the cluster\ndb1: the same process 700 on n1" in output
    resource = cluster.configuration.resource("db1")
    assert resource.params == {"domain": "db1", "definition": "cluster", "migration_transport": "tcp"}
    assert (resource.utilization, resource.meta) == ({"hv_memory": "1024"}, {})
    # Its next start is the same machine.
    assert f"<uuid>{UUID}</uuid>" in stored(cluster)["db1"].xml
    assert run(cluster, "add", "db1") == 0
    assert capsys.readouterr().out == "db1: unchanged, running on n1\n"


def test_a_guest_that_would_not_run_on_keeps_its_file(cluster, capsys):
    before = cluster.configuration.resource("db1")

    def other_process():
        if cluster.configuration.resource("db1").params.get("definition"):
            cluster.processes = {701: ("/usr/bin/qemu-system-x86_64", "-name", "guest=db1", "-uuid", UUID)}
            cluster.files["/proc/701/stat"] = cluster.files["/proc/700/stat"]

    cluster.on_patch = other_process
    assert run(cluster, "add", "db1") == 1
    assert "kvmha: db1: " in capsys.readouterr().err
    assert cluster.configuration.resource("db1").params == before.params
    assert stored(cluster) == {}


def test_a_definition_that_the_guest_still_needs_is_kept(cluster, capsys, monkeypatch):
    """The cluster fails in the middle, and the file cannot be put back as the parameter."""

    def fail(*_args, **_options):
        raise CommandError(("cibadmin",), "did not answer")

    with monkeypatch.context() as failing:
        failing.setattr(adopt_plan, "restore_agents", fail)
        failing.setattr(crm_resource, "refresh", fail)
        assert run(cluster, "add", "db1") == 1
    assert cluster.configuration.resource("db1").params["definition"] == "cluster"
    kept = stored(cluster)
    guest_definitions.write(cluster.root, {})
    assert run(cluster, "add", "db1") == 2
    assert "db1: the cluster has no definition of it (kvmha guest undo --all takes it back)" in capsys.readouterr().err
    guest_definitions.write(cluster.root, kept)
    assert run(cluster, "add", "db1") == 0
    assert stored(cluster).keys() == {"db1"}


def test_a_file_of_another_node_that_is_not_utf_8_is_refused(cluster, capsys, libvirts):
    libvirts["n2"].own_files["/etc/db1.xml"] = DB1.replace("/srv/", "/srv/b\u00fcro/").encode("cp1252")
    cluster.runs_on = "n2"
    assert run(cluster, "add", "db1") == 2
    assert "/etc/db1.xml on n2:7: not UTF-8" in capsys.readouterr().err


@pytest.fixture
def files_sent(cluster, monkeypatch, libvirts):
    """What the other node is told to do with files."""
    monkeypatch.setattr(takeover.os, "lseek", lambda *_args: 0)
    return libvirts["n2"].calls


def test_the_definition_goes_back_to_files(cluster, capsys, files_sent):
    run(cluster, "add", "db1")
    capsys.readouterr()
    assert run(cluster, "add", "db1", "--config", "/etc/kvmha/db1.xml") == 0
    assert "db1: its definition is now in /etc/kvmha/db1.xml" in capsys.readouterr().out
    assert cluster.configuration.resource("db1").params == {
        "config": "/etc/kvmha/db1.xml",
        "migration_transport": "tcp",
    }
    assert f"<uuid>{UUID}</uuid>".encode() in cluster.files["/etc/kvmha/db1.xml"]
    assert (files_sent, stored(cluster)) == (["remove_file /etc/kvmha/db1.xml", "send_file /etc/kvmha/db1.xml"], {})
    before = cluster.configuration
    assert run(cluster, "add", "db1", "--config", "/etc/kvmha/db1.xml") == 0
    assert (capsys.readouterr().out, cluster.configuration) == ("db1: unchanged\n", before)
    assert run(cluster, "add", "db1", "--config", "/etc/other.xml") == 2
    assert "--config: the cluster does not keep the definition of db1" in capsys.readouterr().err


def test_a_node_that_does_not_get_the_file_needs_override(cluster, capsys, files_sent):
    """It may have an older one of that name."""
    run(cluster, "add", "db1")
    cluster.states["n2"] = (False, False)
    capsys.readouterr()
    assert run(cluster, "add", "db1", "--config", "/etc/kvmha/db1.xml") == 2
    error = "/etc/kvmha/db1.xml: not written on n2: offline\nthe cluster keeps the definition (--override continues)"
    assert error in capsys.readouterr().err
    assert ("db1" in stored(cluster), files_sent) == (True, [])
    assert run(cluster, "add", "db1", "--config", "/etc/kvmha/db1.xml", "--force") == 0
    assert "/etc/kvmha/db1.xml: not written on n2: offline" in capsys.readouterr().err


@pytest.mark.parametrize("fields", [(), ("priority=5",)])
def test_a_dry_run_moves_no_definition_and_either_run_prints_one_object(cluster, capsys, fields):
    before = state_of(cluster)
    assert run(cluster, "add", "db1", *fields, "--dry-run", "--json") == 0
    assert json.loads(capsys.readouterr().out).items() >= {"result": "changed", "dry_run": True}.items()
    assert run(cluster, "add", "db1", "priority=high", "--dry-run") == 2
    assert state_of(cluster) == before
    capsys.readouterr()
    assert run(cluster, "add", "db1", *fields, "--json") == 0
    assert json.loads(capsys.readouterr().out).items() >= {"is_same": True, "dry_run": False}.items()


def test_a_dry_run_writes_no_file_on_any_node(cluster, capsys, libvirts):
    assert run(cluster, "add", "db1") == 0
    before = state_of(cluster)
    assert run(cluster, "add", "db1", "--config", "/etc/kvmha/db1.xml", "--dry-run") == 0
    assert "/etc/kvmha/db1.xml: would be written on n1, n2\n" in capsys.readouterr().out
    libvirts["n2"].is_silent = True
    assert run(cluster, "add", "db1", "--config", "/etc/kvmha/db1.xml", "--dry-run") == 2
    assert (state_of(cluster), libvirts["n2"].calls) == (before, [])
