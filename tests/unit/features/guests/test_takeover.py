"""kvmha guest add for a guest that the cluster runs already, and the way back: the plan, and the refusals."""

from __future__ import annotations

import json

import pytest

from kvmha.actions.admission.author import Author
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.guests import takeover
from kvmha.tools.pacemaker import cib
from tests.unit.features.guests.commands import UUID, XML, files_of, kept_domain, refuses, run, stored
from tests.unit.fixed_cib import (
    OFFLINE,
)

DB1 = XML.replace("web1", "db1").replace(f"  <uuid>{UUID}</uuid>\n", "")
LIVE = XML.replace("web1", "db1")


def accept_parameters(argv):
    assert "--validate" in argv, f"nobody scripted {argv}"


@pytest.fixture
def cluster(guest_cluster, libvirts):
    """The guest db1 runs from a file."""
    guest_cluster.files |= {"/etc/db1.xml": DB1.encode(), "/srv/db1.qcow2": b"QFI"}
    guest_cluster.answers["crm_resource"] = accept_parameters
    libvirts["n1"].keep(kept_domain(LIVE, name="db1", is_persistent=False))
    return guest_cluster


@pytest.fixture
def taken(cluster):
    """The CIB is the one that guest add db1 plans."""
    live = cib.query_document(cluster)
    author = Author(name="root", node="n1", at=1.0)
    planned = takeover.plan_takeover(LiveCluster(cluster, live), live.records.resource("db1"), author)
    cluster.root = takeover.predict_takeover(live, planned).copy_tree()
    return cluster


def test_the_cluster_gets_the_machine_that_runs_and_its_size(taken):
    resource = taken.configuration.resource("db1")
    assert resource.params == {"domain": "db1", "definition": "cluster", "migration_transport": "tcp"}
    assert resource.utilization == {"hv_memory": "1024"}
    # Its next start is the same machine.
    assert f"<uuid>{UUID}</uuid>" in stored(taken)["db1"].xml


def test_a_file_of_another_node_that_is_not_utf_8_is_refused(cluster, capsys, libvirts):
    libvirts["n2"].own_files["/etc/db1.xml"] = DB1.replace("/srv/", "/srv/b\u00fcro/").encode("cp1252")
    cluster.set_status({"db1": "n2"})
    assert run(cluster, "add", "db1") == 2
    assert "/etc/db1.xml on n2:7: not UTF-8" in capsys.readouterr().err


def test_a_node_that_does_not_get_the_file_needs_override(taken, capsys, libvirts):
    """It may have an older one of that name."""
    taken.set_status({"db1": "n1"}, {"n2": OFFLINE})
    error = "/etc/kvmha/db1.xml: not written on n2: offline\nthe cluster keeps the definition (--override continues)"
    assert error in refuses(taken, capsys, "add", "db1", "--config", "/etc/kvmha/db1.xml")
    assert libvirts["n2"].calls == []


@pytest.mark.parametrize("fields", [(), ("priority=5",)])
def test_a_dry_run_moves_no_definition_and_prints_one_object(cluster, capsys, fields):
    before = files_of(cluster)
    assert run(cluster, "add", "db1", *fields, "--dry-run", "--json") == 0
    assert json.loads(capsys.readouterr().out).items() >= {"result": "changed", "dry_run": True}.items()
    assert run(cluster, "add", "db1", "priority=high", "--dry-run") == 2
    assert files_of(cluster) == before


@pytest.mark.usefixtures("taken")
def test_a_dry_run_writes_no_file_on_any_node(cluster, capsys, libvirts):
    before = files_of(cluster)
    assert run(cluster, "add", "db1", "--config", "/etc/kvmha/db1.xml", "--dry-run") == 0
    assert "/etc/kvmha/db1.xml: would be written on n1, n2\n" in capsys.readouterr().out
    libvirts["n2"].is_silent = True
    assert run(cluster, "add", "db1", "--config", "/etc/kvmha/db1.xml", "--dry-run") == 2
    assert (files_of(cluster), libvirts["n2"].calls) == (before, [])
