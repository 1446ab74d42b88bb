"""Definitions beside cluster.yaml: brought with the guest, kept where changed by hand, gone with the guest."""

from __future__ import annotations

from kvmha.tools.pacemaker.cib import guest_definitions
from tests.sim import clusters, invariants
from tests.sim.described import APPLY, WEB1, WEB2, applied, by_hand, describe, described_hosts, live, unchanged
from tests.sim.files import Files
from tests.sim.guests import STOP
from tests.sim.pair import edit_cib
from tests.sim.tools import images

XML = (
    "<domain type='kvm'><name>db1</name><memory unit='MiB'>256</memory><vcpu>2</vcpu>"
    "<os><type machine='pc-q35-7.2'>hvm</type></os><devices><graphics type='vnc' passwd='Sesam'/></devices></domain>"
)
DB1 = "  - {name: db1, definition: guests/db1.xml, prefers: n2}\n"

LOCAL_DISK = "/var/lib/db.qcow2"


def put(world, xml=XML, *, name="db1", devices=""):
    text = xml.replace(">db1<", f">{name}<").replace("<devices>", f"<devices>{devices}")
    world.nodes["n1"].files.put(f"/root/guests/{name}.xml", text)


def add(world, xml=XML, *, name="db1", devices=""):
    """Describe one more guest, with its definition."""
    describe(world, WEB2, WEB2 + DB1.replace("db1", name))
    put(world, xml, name=name, devices=devices)


def disk(path):
    return clusters.DISK.format(image_format="qcow2", path=path, target="vda")


@clusters.stored
def with_definition():
    world = applied()
    add(world)
    world.kvmha("n1", APPLY, rc=0)
    world.settle()
    return world


def stored(world):
    return guest_definitions.read(live(world).root)


def edit(world, old, new):
    """Change the definition as kvmha guest edit does."""
    definition = stored(world)["db1"]
    assert old in definition.xml
    changed = {"db1": definition.replace(xml=definition.xml.replace(old, new))}
    edit_cib(world, lambda root: guest_definitions.write(root, changed))


def test_a_definition_comes_with_its_guest_and_follows_its_file_unless_it_was_edited():
    world = with_definition()
    definition = stored(world)["db1"]
    resource = live(world).records.resource("db1")
    assert (definition.passwords, definition.revision, definition.changed_on) == ({"vnc": "Sesam"}, 1, "n1")
    assert (resource.params["domain"], resource.params["definition"]) == ("db1", "cluster")
    assert resource.utilization == {"hv_memory": "256", "cpu": "2"}
    assert "no differences" in unchanged(world, APPLY, rc=0)
    uuid = next(each.uuid for each in invariants.find_qemus(world) if each.name == "db1")
    put(world, XML.replace("256", "512"))
    assert "db1: definition changes (applies from its next start on)\n" in world.kvmha("n1", APPLY, rc=0).out
    definition = stored(world)["db1"]
    assert (definition.revision, uuid in definition.xml, ">512</memory>" in definition.xml) == (2, True, True)
    assert live(world).records.resource("db1").utilization["hv_memory"] == "512"
    edit(world, "pc-q35-7.2", "pc-q35-7.1")
    assert "db1: definition changed in the cluster, kept (" in world.kvmha("n1", APPLY, rc=0).out
    assert "pc-q35-7.1" in stored(world)["db1"].xml
    world.kvmha("n1", f"{APPLY} --overwrite db1", rc=0)
    assert "pc-q35-7.2" in stored(world)["db1"].xml


def test_no_guest_gets_another_uuid_because_the_cluster_is_stopped_here():
    world = with_definition()
    before = stored(world)
    by_hand(world, "n1", "systemctl stop pacemaker corosync")
    message = "the cluster is stopped on n1, so its guests' definitions cannot be read (start the cluster here"
    assert message in unchanged(world, APPLY, rc=2)
    by_hand(world, "n1", "systemctl start corosync pacemaker")
    world.kvmha("n1", APPLY, rc=0)
    assert stored(world) == before


def test_a_definition_leaves_with_its_guest_unless_it_was_edited():
    for is_edited in (False, True):
        world = with_definition()
        if is_edited:
            edit(world, ">256<", ">512<")
        describe(world, DB1, "")
        world.guests.allow("db1", STOP)
        world.kvmha("n1", f"{APPLY} --allow-restart", rc=0)
        assert (live(world).records.resource("db1"), list(stored(world))) == (None, ["db1"] * is_edited)


def test_no_cluster_is_made_for_a_guest_without_its_files_or_without_a_definition():
    world = described_hosts()
    add(world, devices=disk(LOCAL_DISK))
    assert f"db1: n1 has no file {LOCAL_DISK}" in unchanged(world, APPLY, rc=2)
    describe(world, WEB1, "  - {name: web1}\n")
    message = "web1: the cluster has no definition to start from (kvmha guest add FILE, or"
    assert message in unchanged(world, APPLY, rc=2)


def test_two_guests_with_one_uuid_are_refused():
    world = with_definition()
    add(world, stored(world)["db1"].xml, name="db2")
    assert "/root/guests/db2.xml: has the UUID of db1" in unchanged(world, APPLY, rc=2)


def test_a_definition_whose_files_or_secrets_a_node_lacks_needs_override():
    world = applied()
    images.create(world.nodes["n2"], LOCAL_DISK, "qcow2", 16 << 20)
    ceph = "<disk type='network'><source protocol='rbd' name='a'><auth><secret type='ceph' uuid='6f1c'/></auth>"
    add(world, devices=f"{ceph}</source><target dev='vdb'/></disk>")
    assert "db1: n2 has no secret 6f1c (virsh secret-define and secret-set-value there)" in unchanged(
        world, APPLY, rc=2
    )
    put(world, devices=disk(LOCAL_DISK))
    message = f"db1: n1 has no file {LOCAL_DISK}\n"
    told = unchanged(world, APPLY, rc=2)
    assert message in told
    assert told.endswith("\n--override applies it anyway\nnothing was changed\n")
    assert f"would be refused: {message}" in unchanged(world, f"{APPLY} --dry-run", rc=1)
    world.kvmha("n1", f"{APPLY} --override", rc=0)
    assert invariants.find_places(world)["db1"] == "n2"


def test_a_storage_that_hangs_is_named_and_not_waited_for(monkeypatch):
    world = applied()
    walk = Files._walk

    def hanging(files, path, follow=True):
        if path == LOCAL_DISK:
            world.sleep(3600)
        return walk(files, path, follow)

    monkeypatch.setattr(Files, "_walk", hanging)
    add(world, devices=disk(LOCAL_DISK))
    began = world.clock
    told = unchanged(world, APPLY, rc=2)
    assert "db1: n1 has no answer from its storage within 5 s\n" in told
    assert "db1: not known whether its disks are shared: on n1, storage" in told
    assert world.clock - began < 3600


def test_a_node_that_does_not_answer_is_asked_once():
    world = applied()
    add(world)
    add(world, name="db2")
    world.cut_path("libvirt")
    assert world.kvmha("n1", APPLY, rc=0).err.count("n2: not checked: ") == 1
