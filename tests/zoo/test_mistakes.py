"""What people do wrong with their guests, against a real libvirt and QEMU: each is refused or named in time.

No guest has the name of a lab's: the agent finds guests among all processes of the machine, and would stop that one.
"""

from __future__ import annotations

import json

import pytest

from kvmha.actions.backup_store import cluster_files
from kvmha.cluster.description import cluster_yaml
from kvmha.cluster.state.cluster import gather_definitions
from kvmha.errors import UserError
from kvmha.features.guests import new_disk, new_guest
from kvmha.storage import layers
from kvmha.tools.domain import disk_sources
from kvmha.tools.domain.disks import Disk, Image
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import guest_definitions
from kvmha.tools.qemu import qemu_nbd
from tests.lab.small_guests import definition
from tests.zoo.animals import ANIMALS, FOLDER
from tests.zoo.keeper import Keeper
from tests.zoo.one_node import DESCRIPTION

pytestmark = pytest.mark.covers(
    "kvmha/actions/backup_store/",
    "kvmha/actions/guest_config/",
    "kvmha/actions/guest_data/",
    "kvmha/features/backup/",
    "kvmha/features/guests/",
    "kvmha/features/restore/",
    "kvmha/features/snapshots/",
    "kvmha/firmware/",
    "kvmha/resources/virtual_domain/",
    "kvmha/tools/",
    "kvmha/tools/network/",
)

BY_NAME = {animal.name: animal for animal in ANIMALS}


def kvmha(node, *argv, code=0):
    done = node.kvmha(argv)
    assert done.rc == code, done.out + done.err
    return done.out + done.err


def write(node, xml):
    (node.folder / "shop7.xml").write_text(xml)
    return f"{FOLDER}/shop7.xml"


@pytest.fixture
def xml(node):
    """The definition of shop7, with a new disk. The guest is removed afterwards."""
    node.sh("qemu-img convert -O qcow2 boot.raw shop7.qcow2")
    yield definition("shop7", f"{FOLDER}/shop7.qcow2")
    node.kvmha(("guest", "remove", "shop7", "--confirm", "shop7"))


@pytest.fixture
def added(node, xml):
    kvmha(node, "guest", "add", write(node, xml), "options.force_stop=true")
    return xml


def missing(node):
    """Return what this node would report to the others about its only guest."""
    (facts,) = gather_definitions(node, cib.format_tree(node.pacemaker.root), judges=True)
    return facts.definitions[0].missing


@pytest.mark.parametrize(
    ("old", "new", "error"),
    [
        ("<os>", "<vcpu>2</vcpu><cpu><topology sockets='1' cores='1' threads='1'/></cpu><os>", "CPU topology doesn't"),
        ("<devices>", "<devices><interface type='brigde'/>", "brigde"),
        ("machine='pc'", "machine='pc-i440fx-99.9'", "pc-i440fx-99.9"),
    ],
)
def test_what_libvirt_refuses_is_not_stored(node, added, old, new, error):
    said = kvmha(node, "guest", "edit", "shop7", write(node, added.replace(old, new)), "--override", code=2)
    assert "shop7: libvirt refuses its definition" in said
    assert error in said
    assert json.loads(kvmha(node, "guest", "show", "shop7", "--json"))["revision"] == 1


def test_the_memory_is_what_libvirt_gives_to_qemu(node, xml):
    more = "<q:commandline xmlns:q='http://libvirt.org/schemas/domain/qemu/1.0'><q:arg value='-m'/><q:arg value='1G'/>"
    said = kvmha(
        node, "guest", "add", write(node, xml.replace("</domain>", f"{more}</q:commandline></domain>")), code=2
    )
    assert "shop7: libvirt gives it 1024 MiB, and the cluster would count 32" in said


def test_libvirt_survives_the_question_about_a_virtual_function(node, xml):
    card = (
        "<interface type='hostdev'><source><address type='pci' bus='0xfe' slot='1' function='0'/></source></interface>"
    )
    said = kvmha(node, "guest", "add", write(node, xml.replace("<devices>", f"<devices>{card}")), code=2)
    assert "n1 has no file /sys/bus/pci/devices/0000:fe:01.0" in said
    assert "not checked" not in said


@pytest.mark.parametrize(
    ("device", "lack"),
    [
        ("<disk type='volume'><source pool='p' volume='v'/><target dev='hdc'/></disk>", "storage pool p"),
        ("<interface type='network'><source network='lan'/></interface>", "network lan"),
        ("<interface type='bridge'><source bridge='br7'/></interface>", "bridge br7"),
        (
            f"<disk><source file='{FOLDER}/boot.raw'/><target dev='vdb'/><encryption format='luks'>"
            "<secret type='passphrase' usage='/a'/></encryption></disk>", "secret for /a",
        ),
    ],
)  # fmt: skip
def test_what_a_start_needs_is_named_when_it_is_stored_and_from_then_on(node, added, device, lack):
    path = write(node, added.replace("<devices>", f"<devices>{device}"))
    assert f"shop7: n1 has no {lack}" in kvmha(node, "guest", "edit", "shop7", path, code=2)
    kvmha(node, "guest", "edit", "shop7", path, "--override")
    assert missing(node) == (lack,)


def test_a_volume_that_was_deleted_and_a_secret_without_its_value_are_missed(node, added):
    node.sh(f"mkdir isos; truncate -s 1M isos/a.iso; virsh -q pool-create-as isos dir --target {FOLDER}/isos")
    drive = "<disk type='volume' device='cdrom'><source pool='isos' volume='a.iso'/><target dev='hdc'/></disk>"
    kvmha(node, "guest", "edit", "shop7", write(node, added.replace("<devices>", f"<devices>{drive}")))
    assert missing(node) == ()
    node.sh("rm isos/a.iso")
    assert missing(node) == (f"{FOLDER}/isos/a.iso",)

    uuid = node.sh("echo \"<secret private='yes'/>\" | virsh secret-define /dev/stdin").split()[1]
    key = f"<encryption format='luks'><secret type='passphrase' uuid='{uuid}'/></encryption><target"
    path = write(node, added.replace("<target", key))
    assert "does not have a value" in kvmha(node, "guest", "edit", "shop7", path, code=2)
    kvmha(node, "guest", "edit", "shop7", path, "--override")
    assert "does not have a value" in missing(node)[0]


def test_snapshots_are_not_forgotten_without_a_word(node, xml):
    node.sh(f"virsh -q define {write(node, xml)}; virsh -q snapshot-create-as shop7 before-upgrade")
    assert "libvirt on n1 will forget its snapshots before-upgrade" in kvmha(node, "guest", "add", "shop7", code=2)
    assert "before-upgrade" in node.sh("virsh snapshot-list shop7")
    assert "keeps its own" not in kvmha(node, "guest", "add", "shop7", "options.force_stop=true", "--override")
    assert "before-upgrade" in node.sh("qemu-img snapshot -U -l shop7.qcow2")


def test_a_disk_that_was_attached_is_reported_and_taken_without_dropping_what_waits(node, added):
    kvmha(node, "guest", "set", "shop7", "memory=64")
    node.sh(f"truncate -s 1M hot.img; virsh -q attach-disk shop7 {FOLDER}/hot.img vdc")
    assert "the definition has no vdc: a restart would detach it" in node.pacemaker.call_agent(
        "shop7", "monitor", code=190
    )
    assert kvmha(node, "guest", "take", "shop7", code=2).splitlines()[:3] == [
        "    memory: 64 MiB -> 32 MiB",
        f"    disk vdc: added ({FOLDER}/hot.img)",
        "kvmha: shop7: memory: a change waits for its next start, and would be dropped (make your change with kvmha "
        "guest edit shop7 instead)",
    ]
    kvmha(node, "guest", "undo", "shop7")
    kvmha(node, "guest", "take", "shop7")
    node.pacemaker.call_agent("shop7", "monitor")
    assert f"disk vdc: added ({FOLDER}/hot.img)\nrevision" in kvmha(node, "guest", "log", "shop7")


@pytest.mark.slow(rare="an external snapshot by virsh of an encrypted disk")
def test_an_encrypted_guest_starts_again_after_an_external_snapshot(node):
    keeper = Keeper(node, BY_NAME["luks"])
    try:
        keeper.run("add")
        node.sh(f"virsh -q snapshot-create-as luks --disk-only --no-metadata --diskspec vda,file={FOLDER}/top.qcow2")
        # As the monitor does, which cannot write to the played cluster.
        kept = guest_definitions.read(node.pacemaker.root)["luks"]
        moved = disk_sources.move_disks(kept.xml, node.sh("virsh dumpxml luks"), ["vda"])
        guest_definitions.write(node.pacemaker.root, {"luks": kept.replace(xml=moved)})
        keeper.write()
        node.stop("luks")
        keeper.backup()
        node.start("luks")
    finally:
        node.kvmha(("guest", "remove", "luks", "--confirm", "luks"))
        node.sh("rm -f top.qcow2")


@pytest.mark.slow(rare="a backup of an encrypted disk as an older kvmha made it")
def test_encrypted_bytes_of_an_older_backup_are_not_written_through_the_key(node, monkeypatch):
    keeper = Keeper(node, BY_NAME["luks"])
    try:
        keeper.run("add")
        node.stop("luks")
        with monkeypatch.context() as old:
            reach = layers.reach
            old.setattr(
                layers, "reach", lambda host, disk, **how: reach(host, layers.plain_disk(host, disk.path), **how)
            )
            old.setattr(cluster_files, "FACTS_VERSION", 1)
            kvmha(node, "backup", "run", "luks")
        before = (node.folder / "luks.img").read_bytes()
        assert "has the encrypted bytes of vda" in kvmha(node, "backup", "restore", "luks", "--confirm", "luks", code=2)
        assert (node.folder / "luks.img").read_bytes() == before
    finally:
        node.kvmha(("guest", "remove", "luks", "--confirm", "luks"))


def test_a_raw_disk_is_as_large_as_its_file_whatever_its_guest_has_written(node):
    node.sh("qemu-img create -q -f qcow2 liar.img 4M; truncate -s 32M liar.img")
    with layers.reach(node, Disk(image=Image(path=f"{FOLDER}/liar.img")), write=False) as access:  # noqa: SIM117
        with qemu_nbd.serve_image(node, access) as (_uri, size):
            assert size == 32 << 20


def test_a_header_that_another_guest_has_written_does_not_keep_a_guest_from_its_start(node, added):
    node.sh("qemu-img create -q -u -f qcow2 -F qcow2 -b shop7.qcow2 other.img 8M; truncate -s 1M other.img")
    (node.folder / "other.xml").write_text(definition("other", f"{FOLDER}/other.img"))
    try:
        kvmha(node, "guest", "add", f"{FOLDER}/other.xml", "options.force_stop=true")
        node.stop("other")
        node.stop("shop7")
        node.sh("qemu-io -c 'write -q 0 512' other.img; touch -d +1hour other.img")
        node.start("shop7")
    finally:
        node.kvmha(("guest", "remove", "other", "--confirm", "other"))
        node.sh("rm other.img")


def create(node, image, disk="new.raw"):
    new = new_guest.parse(
        "new", ("memory=64", "vcpu=1", "network=none", f"image={FOLDER}/{image}", f"disk={FOLDER}/{disk}")
    )
    described = cluster_yaml.parse(DESCRIPTION, "cluster.yaml")
    live = cib.format_tree(node.pacemaker.root)
    found = new_disk.find_disk(node, new, described, live, is_overwritten=True)
    with new_disk.reserve(node, found):
        new_disk.fill(node, found, new.image)
    return node.folder / disk


@pytest.mark.parametrize(
    "options",
    [
        f"-f qcow2 -F raw -b {FOLDER}/passphrase",
        f"-f qcow2 -o data_file={FOLDER}/data.raw",
        "-f vmdk -o subformat=monolithicFlat",
    ],
)
def test_an_image_that_names_another_file_is_refused(node, options):
    node.sh(f"qemu-img create -q {options} download 4M")
    with pytest.raises(UserError, match="download keeps part of its data in"):
        create(node, "download")


def test_a_new_disk_is_for_its_owner_alone(node):
    node.sh("install -m 644 /dev/null old.raw")
    for name in ("new.raw", "old.raw"):
        path = create(node, "boot.raw", name)
        assert (path.stat().st_mode & 0o777, path.read_bytes()) == (0o600, (node.folder / "boot.raw").read_bytes())
