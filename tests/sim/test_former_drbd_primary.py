"""What kvmha 0.4.0 has stored of a pair whose disks have DRBDPrimary resources.

The files are from the simulation of that release: ``pair("resource")`` after a backup of web1.
"""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from kvmha.cluster.description import cluster_yaml, primary_role, render, stored_description
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import editor
from tests.sim import clusters, invariants, pair
from tests.sim.described import live
from tests.sim.guests import STOP
from tests.sim.programs import PROGRAMS
from tests.sim.refusals import assert_refused
from tests.sim.tools.restic import Snapshot, Sparse, Stored
from tests.sim.verbs.backups import EARLY, REPOSITORY, apply_settings, has_mark, read_disks, run
from tests.sim.verbs.pair import VDA, VDB

RECORDED = Path(__file__).parents[1] / "contract/recorded/kvmha-0.4.0/drbd-primary"

ROLES = (f"primary-{VDA}", f"primary-{VDB}")


def test_its_description_renders_guests_that_hold_their_disks():
    text = (RECORDED / "cluster.yaml").read_text()
    text += "drbd: [{name: r1, minor: 1, disk: /dev/r1, port: 7788}]\nguests: [{name: db1, disks: [r1]}]\n"
    described = cluster_yaml.parse(text, "cluster.yaml")
    wanted = cib.parse(render.render_cib(described))
    assert described.replication.primary == "resource"
    assert (primary_role.list_retired(wanted), primary_role.list_named(wanted.resource("db1"))) == ([], ["r1"])
    assert stored_description.read(cib.parse((RECORDED / "cib.xml").read_text())).pools == described.pools


def load_file(content):
    if isinstance(content, str):
        return Stored(content.encode(), 0)
    return Stored(Sparse(content["size"], tuple((at, bytes.fromhex(data)) for at, data in content["records"])), 0)


def test_its_backup_is_restored_as_a_guest_that_holds_its_disks():
    world = pair.empty_pair()
    clusters.share_folder(world, pair.NODES)
    run(apply_settings(world), f"guest create other memory=512M vcpu=1 disk=8M network=none image={pair.IMAGE}")
    run(world, "backup run other")
    # The backup is of so long after the beginning of a world.
    world.skip_time(900)
    repository = world.nodes["n1"].files.get(f"{REPOSITORY}/config")
    for each in json.loads((RECORDED / "backup.json").read_text()):
        files = {name: load_file(content) for name, content in each["files"].items()}
        repository.add(Snapshot("", each["at_ns"], each["host"], tuple(each["tags"]), files))
    run(world, "backup restore web1 --add --confirm web1", "guest start web1")
    records = live(world).records
    assert primary_role.list_retired(records) == []
    assert (
        tuple(primary_role.list_named(records.resource("web1")))
        == primary_role.list_ties(records)["web1"]
        == (VDA, VDB)
    )
    assert has_mark(read_disks(world, "web1"), EARLY)
    run(world, f"migrate web1 {'n2' if invariants.find_places(world)['web1'] == 'n1' else 'n1'}")


def put_back(root):
    saved = cib.parse_tree((RECORDED / "cib.xml").read_text())
    for section in ("configuration/resources", "configuration/constraints"):
        root.find(section)[:] = list(saved.find(section))


def delete_roles(root):
    """Do as pcs resource delete does."""
    for element in root.findall("configuration/resources/*") + root.findall("configuration/constraints/*"):
        if set(ROLES) & set(element.attrib.values()):
            editor.remove(element)


@pytest.mark.lasting_fault("a configuration with DRBDPrimary resources is put back")
def test_its_configuration_is_named_and_refused_until_it_is_converted_by_hand(monkeypatch):
    monkeypatch.setitem(PROGRAMS, "/usr/lib/ocf/resource.d/kvmha/DRBDPrimary", lambda _process: 5)
    world = pair.pair()
    world.guests.allow("web1", STOP)
    run(world, "guest stop web1")
    pair.edit_cib(world, put_back)
    for line in ("status", "cluster check --live"):
        done = world.kvmha("n1", line)
        assert (done.rc, f"{ROLES[1]}: needs conversion" in " ".join(done.out.split())) == (1, True), done.out
    for line in (
        "cluster apply /root/cluster.yaml --overwrite all",
        "guest set web1 priority=5",
        "disk add web1 8M",
        "disk remove web1 vdb",
        "preflight web1 --to n2",
    ):
        assert_refused(world, line, primary_role.RETIRED)
    run(world, "guest stop web1")
    pair.edit_cib(world, delete_roles)
    run(world, f"guest set web1 disks=[{VDA},{VDB}]", "guest start web1", "migrate web1 n2")
    assert "error:" not in world.kvmha("n1", "cluster check --live").out
