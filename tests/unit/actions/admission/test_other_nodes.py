"""What the other nodes lack for a guest."""

from __future__ import annotations

import pytest

from kvmha.actions.admission import definition, other_nodes
from kvmha.actions.admission.other_nodes import OtherNode
from kvmha.policy.guests.guest import GuestIdentity, GuestState
from kvmha.tools.libvirt import Domain, Folder, LibvirtUnreachable, PersistentDomain
from kvmha.tools.libvirt.start_objects import Verdict
from tests.fakes import FakeHost
from tests.unit.features.guests.commands import XML

DEVICES = """<disk type='file'><source file='/srv/cd.iso' startupPolicy='optional'/><target dev='sda'/></disk>
<disk type='network'><source protocol='rbd' name='a'><auth><secret type='ceph' uuid='6f1c'/></auth></source></disk>
<interface type='bridge'><source bridge='br0'/></interface>
<interface type='bridge'><source bridge='br7'/></interface>"""
NEW = definition.parse(XML.replace("<devices>", f"<devices>{DEVICES}"), "web1")

IDENTITY = GuestIdentity(name="web1", uuid=NEW.uuid)
DOMAIN = Domain(
    identity=IDENTITY, seen=GuestState(state="shut off", reason=""), is_active=False, is_persistent=True
)  # fmt: skip
KEPT = PersistentDomain(identity=IDENTITY, xml=XML, starts_with_host=True, is_saved=False)


class OtherLibvirt:
    """The libvirt of another node."""

    def __init__(self, images=("web1.qcow2",)):
        self.folders = {"/srv": images}
        self.is_silent = False
        self.lacks_machine = ""

    def read_folder(self, path):
        names = self.folders.get(path)
        return None if names is None else Folder(free_bytes=0, names=names)

    def domain(self, _guest):
        if self.is_silent:
            raise LibvirtUnreachable("is not reachable")

    def links(self):
        return ("br0", "lo")

    def find_missing(self, needs, *, starts_resources):
        return tuple(f"secret {secret.label}" for secret in needs.secrets)

    def missing_machine_type(self, _xml):
        return self.lacks_machine

    def judge_definition(self, _xml):
        return Verdict()


@pytest.fixture
def query(monkeypatch):
    def ask(there):
        monkeypatch.setattr(other_nodes.libvirt, "import_binding", lambda: None)
        monkeypatch.setattr(other_nodes.libvirt, "Libvirt", lambda *_args: there)
        (node,) = other_nodes.query(FakeHost(), ["n2"], {"domain": "web1"}, NEW.xml)
        return node

    return ask


def test_files_bridges_and_secrets_are_looked_for(query):
    secret = "secret 6f1c"
    assert query(OtherLibvirt()) == OtherNode(node="n2", missing=("bridge br7", secret))
    assert query(OtherLibvirt(images=())).missing == ("/srv/web1.qcow2", "bridge br7", secret)


def test_a_node_with_an_older_qemu_lacks_the_machine_type(query):
    there = OtherLibvirt()
    there.lacks_machine = "pc-q35-7.2"
    assert query(there).missing[-1] == "machine type pc-q35-7.2"


def test_the_file_stays_without_which_a_node_of_0_4_0_takes_this_one_for_too_old(checkout):
    assert (checkout / "kvmha/tools/pacemaker/guest_definitions.py").is_file()


def test_a_domain_that_starts_with_its_host_is_known(query):
    there = OtherLibvirt()
    assert not query(there).starts_with_host
    there.domain = lambda _guest: DOMAIN
    there.persistent_domain = lambda _guest: KEPT
    assert (query(there).domain, query(there).starts_with_host) == (DOMAIN, True)


def test_a_node_that_does_not_answer_is_not_known(query):
    there = OtherLibvirt()
    there.is_silent = True
    assert query(there) == OtherNode(node="n2", silence="libvirt is not reachable")
