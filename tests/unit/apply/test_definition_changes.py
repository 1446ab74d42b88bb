"""Definitions beside cluster.yaml: brought with the guest, kept where changed by hand, gone with the guest."""

from __future__ import annotations

import pytest

from kvmha.admission import other_nodes
from kvmha.admission.other_nodes import OtherNode
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import guest_definitions
from tests.fakes import HANGS
from tests.unit.apply.test_apply_steps import ClusterInMemory, no_checks, password  # noqa: F401 (fixtures)
from tests.unit.description.test_guest_sizes import XML as WITH_DRBD
from tests.unit.tools.pacemaker.cib.test_difference import YAML

XML = (
    "<domain type='kvm'><name>web1</name><memory unit='MiB'>256</memory><vcpu>2</vcpu>"
    "<os><type machine='pc-q35-7.2'>hvm</type></os><devices><graphics type='vnc' passwd='Sesam'/></devices></domain>"
)
FILE = "/root/guests/web1.xml"
DESCRIBED = YAML.replace("config: /etc/web1.xml", "definition: guests/web1.xml")


@pytest.fixture
def made(capsys):
    host = ClusterInMemory(DESCRIBED)
    host.files[FILE] = XML.encode()
    assert host.kvmha("apply") == 0
    capsys.readouterr()
    host.changes = 0
    return host


def stored(host):
    return guest_definitions.read(host.root)


def edit(host, old, new):
    """Change the definition as kvmha guest edit does."""
    (definition,) = stored(host).values()
    assert old in definition.xml
    guest_definitions.write(host.root, {"web1": definition.replace(xml=definition.xml.replace(old, new))})


def test_a_definition_comes_with_its_guest_and_is_the_same_the_next_time(made, capsys):
    definition = stored(made)["web1"]
    assert (definition.passwords, definition.revision, definition.changed_on) == ({"vnc": "Sesam"}, 1, "n1")
    assert "<uuid>" in definition.xml
    resource = made.live().resource("web1")
    assert (resource.params["domain"], resource.params["definition"]) == ("web1", "cluster")
    assert resource.utilization == {"hv_memory": "256", "cpu": "2"}
    assert made.kvmha("apply") == 0
    assert "no differences" in capsys.readouterr().out
    assert (made.changes, stored(made)["web1"]) == (0, definition)


def test_no_guest_gets_another_uuid_because_the_cluster_is_stopped_here(made, capsys):
    before = stored(made)
    made.files["/var/lib/pacemaker/cib/cib.xml"] = cib.format_tree(made.root).encode()
    made.is_stopped = True
    assert made.kvmha("apply") == 2
    assert "the cluster keeps definitions of guests, and is stopped on n1 (start it first" in capsys.readouterr().err
    made.is_stopped = False
    assert made.kvmha("apply") == 0
    assert stored(made) == before


def test_a_changed_file_changes_the_definition_and_the_size(made, capsys):
    uuid = stored(made)["web1"].xml.partition("<uuid>")[2][:36]
    made.files[FILE] = XML.replace("256", "512").encode()
    assert made.kvmha("apply") == 0
    assert "    definition: sha256 " in capsys.readouterr().out
    definition = stored(made)["web1"]
    assert (definition.revision, uuid in definition.xml, ">512</memory>" in definition.xml) == (2, True, True)
    assert made.live().resource("web1").utilization["hv_memory"] == "512"


def test_what_was_edited_by_hand_is_kept_until_it_is_overwritten(made, capsys):
    edit(made, "pc-q35-7.2", "pc-q35-8.0")
    assert made.kvmha("apply") == 0
    assert "changed by hand, kept: primitive web1\n    definition: sha256 " in capsys.readouterr().out
    assert "pc-q35-8.0" in stored(made)["web1"].xml
    assert made.kvmha("apply", "--overwrite", "web1") == 0
    assert "pc-q35-7.2" in stored(made)["web1"].xml


def test_a_definition_leaves_with_its_guest_unless_it_was_edited(made):
    made.describe("  - {name: web1, definition: guests/web1.xml, prefers: n1, options: {migration_transport: tcp, "
                  "migration_speed: 50}}\n", "").describe(", follows: web1", "")  # fmt: skip
    before = made.root
    assert made.kvmha("apply", "--allow-restart") == 0
    assert (made.live().resource("web1"), stored(made)) == (None, {})
    made.root = before
    edit(made, "256", "512")
    assert made.kvmha("apply", "--allow-restart") == 0
    assert (made.live().resource("web1"), list(stored(made))) == (None, ["web1"])


def test_a_guest_without_a_definition_anywhere_is_refused_before_anything_is_changed(capsys):
    host = ClusterInMemory(YAML.replace("config: /etc/web1.xml, ", ""))
    assert host.kvmha("apply") == 2
    assert "web1: the cluster has no definition to start from (kvmha guest add FILE, or" in capsys.readouterr().err
    assert host.root is None


def test_a_node_that_would_start_another_definition_is_named_and_nothing_is_changed(made, capsys, monkeypatch):
    """An older agent takes the domain of that name that its libvirt has, however old it is."""
    asked = []

    def query(_host, nodes, params, _needs):
        asked.append((tuple(nodes), params["domain"]))
        return (OtherNode(node="n2", is_outdated=True),)

    monkeypatch.setattr(other_nodes, "query", query)
    made.describe("config: /etc/web2.xml", "definition: guests/web2.xml")
    made.files["/root/guests/web2.xml"] = XML.replace("web1", "web2").encode()
    assert made.kvmha("apply", "--allow-restart") == 2
    assert capsys.readouterr().err.endswith(
        "n2: its kvmha does not know definitions that the cluster keeps (upgrade kvmha on every node first); "
        "nothing was changed\n"
    )
    assert (asked, made.changes) == ([(("n2",), "web2")], 0)
    assert made.kvmha("apply", "--allow-restart", "--dry-run") == 1
    assert "would be refused: n2: its kvmha does not know definitions" in capsys.readouterr().out


def test_a_definition_whose_files_or_secrets_a_node_lacks_need_override(made, capsys, libvirts):
    libvirts["n2"].lacked_objects = ("secret 6f1c",)
    libvirts["n2"].own_files["/srv/web2.qcow2"] = b"QFI"
    disk = "<devices><disk type='file'><source file='/srv/web2.qcow2'/><target dev='vda'/></disk>"
    disk += "<disk type='network'><source protocol='rbd' name='a'><auth><secret type='ceph' uuid='6f1c'/></auth>"
    disk += "</source><target dev='vdb'/></disk>"
    made.describe("config: /etc/web2.xml", "definition: guests/web2.xml")
    made.files["/root/guests/web2.xml"] = XML.replace("web1", "web2").replace("<devices>", disk).encode()
    secret = "web2: n2 has no secret 6f1c (virsh secret-define and secret-set-value there)"
    message = f"web2: n1 has no file /srv/web2.qcow2\n{secret}\n--override applies it anyway"
    assert made.kvmha("apply", "--allow-restart") == 2
    assert f"{message}\nnothing was changed" in capsys.readouterr().err
    assert made.kvmha("apply", "--allow-restart", "--dry-run") == 1
    assert f"would be refused: {message}" in capsys.readouterr().out
    assert made.changes == 0
    assert made.kvmha("apply", "--allow-restart", "--override") == 0
    assert made.live().resource("web2").params["definition"] == "cluster"


def test_a_storage_that_hangs_is_named_and_not_waited_for(made, capsys):
    disk = "<devices><disk type='file'><source file='/srv/web1.qcow2'/><target dev='vda'/></disk>"
    made.files[FILE] = XML.replace("<devices>", disk).encode()
    made.files["/srv/web1.qcow2"] = HANGS
    assert made.kvmha("apply") == 2
    assert "web1: n1 has no answer from its storage within 5 s\n--override applies it" in capsys.readouterr().err
    assert made.changes == 0


def test_a_node_that_does_not_answer_is_asked_once(made, capsys, libvirts):
    libvirts["n2"].is_silent = True
    made.files[FILE] = XML.replace("256", "512").encode()
    made.describe("config: /etc/web2.xml", "definition: guests/web2.xml")
    made.files["/root/guests/web2.xml"] = XML.replace("web1", "web2").encode()
    assert made.kvmha("apply", "--allow-restart") == 0
    assert capsys.readouterr().err.count("n2: not checked: libvirt is not reachable") == 1


def test_a_new_cluster_is_not_made_for_a_guest_whose_files_are_missing(capsys):
    host = ClusterInMemory(DESCRIBED)
    host.files[FILE] = XML.replace("<devices>", "<devices><disk><source file='/srv/a'/></disk>").encode()
    assert host.kvmha("apply") == 2
    assert "web1: n1 has no file /srv/a" in capsys.readouterr().err
    assert host.root is None


def test_two_guests_with_one_uuid_are_refused(made, capsys):
    made.describe("config: /etc/web2.xml", "definition: guests/web2.xml")
    made.files[FILE] = WITH_DRBD.encode()
    made.files["/root/guests/web2.xml"] = WITH_DRBD.replace("web1", "web2").encode()
    assert made.kvmha("apply") == 2
    assert "/root/guests/web2.xml: has the UUID of web1" in capsys.readouterr().err
