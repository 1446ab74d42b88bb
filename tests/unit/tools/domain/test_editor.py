"""An edit keeps comments and indentation, and a definition that is only spelled otherwise is the same."""

from __future__ import annotations

import re
import subprocess
import sys

import pytest

from kvmha.actions.admission import definition
from kvmha.tools.domain import DomainXmlError, editor, error_policy, graphics_passwords, moved_definition, parse_tree
from kvmha.tools.domain.disks import parse_disks
from kvmha.tools.domain.editor import DomainEditor, make
from kvmha.tools.pacemaker.guest_definitions import StoredDefinition
from tests.conftest import CHECKOUT
from tests.fakes import FakeHost

XML = """<!-- the shop's server -->
<domain type='kvm' xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>
  <name>wéb1</name>
  <description><![CDATA[a < b]]></description>
  <devices>
    <!-- the system -->
    <disk type='file'><source file='/srv/a&amp;b.raw'/><!-- first --><target dev='vda'/></disk>
    <sound model='ich9'/>  <!-- for the beeps -->
  </devices>
  <qemu:commandline/>
</domain>
<!-- the end -->
"""
RESPELLED = (
    XML.replace("'", '"').replace('shop"s', "shop's").replace('type="kvm" ', "").replace('0">', '0" type="kvm">')
)


def test_what_no_edit_changes_stays_byte_for_byte():
    edited = DomainEditor(XML)
    edited.set_value("name", "wéb1")
    edited.remove_metadata("urn:none")
    assert edited.xml == XML


def test_comments_and_indentation_stay():
    edited = DomainEditor(XML)
    edited.set_value("title", "<a & b>")
    edited.add_device(make("disk", make("target", dev="vdb")))
    editor.remove(*edited.find("devices/sound"))
    expected = RESPELLED.replace("</name>\n", "</name>\n  <title>&lt;a &amp; b&gt;</title>\n")
    assert edited.xml == expected.replace('<sound model="ich9"/>', '<disk><target dev="vdb"/></disk>')


def test_a_name_space_that_only_lxml_refuses_keeps_no_guest_from_starting():
    xml = XML.replace("<devices>", "<metadata><a:b xmlns:a='my own ü'>1 &amp; 2</a:b></metadata><devices>")
    started = parse_tree(error_policy.with_stop(xml))
    assert started.findtext("metadata/{my own ü}b") == "1 & 2"
    assert [part.attrib for part in started.find("devices/disk")][:2] == [
        {"error_policy": "stop", "rerror_policy": "stop"},
        {"file": "/srv/a&b.raw"},
    ]


@pytest.mark.parametrize("file", sorted((CHECKOUT / "tests/zoo/guests").glob("*.xml")), ids=lambda file: file.stem)
def test_the_readers_take_the_elements_of_an_edit_with_comments_in_them(file):
    xml = re.sub("</(?=disk|source|interface|devices)", "<!-- a note --></", file.read_text())
    xml = xml.replace("</devices>", "<interface type='user'><source/></interface></devices>")
    edited = moved_definition.with_networks(error_policy.with_stop(xml), {"*": "br7"})
    assert [disk.image.label for disk in parse_disks(edited)] == [disk.image.label for disk in parse_disks(xml)]
    assert set(moved_definition.list_networks(edited)) == {"br7"}


def test_a_damaged_definition_is_not_repaired():
    with pytest.raises(DomainXmlError, match="not well-formed"):
        DomainEditor(XML.replace("</devices>", ""))


@pytest.mark.parametrize(
    ("old", "new"),
    [("vda", "vdb"), ("wéb1", "wéb1 "), ("the end", "an end"), ("beeps", "bells"), ("<sound", "<sound a='1'")],
)
def test_another_value_or_comment_is_a_change(old, new):
    assert editor.is_same(XML, RESPELLED.replace("\n  ", "\n\t"))
    assert not editor.is_same(XML, XML.replace(old, new))


def test_a_file_that_0_4_has_completed_is_no_change():
    """Otherwise cluster apply would write a new revision of each guest, and guest add would refuse to be repeated."""
    file = """<domain type='kvm'>
  <name>web1</name>
  <os><type machine='q35'>hvm</type></os>
  <devices>
    <interface type='user'/>
    <graphics type='vnc' passwd='example'/>
  </devices>
</domain>
"""
    stored = """<domain type='kvm'>
  <name>web1</name>
  <uuid>3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01</uuid>
  <os><type machine='pc-q35-7.2'>hvm</type></os>
  <devices>
    <interface type='user'><mac address='52:54:00:00:00:02'/><address type='pci' bus='0x01' slot='0x00'/></interface>
    <graphics type='vnc'/>
    <controller type='pci' index='0' model='pcie-root'/>
  </devices>
</domain>
"""
    assert definition.complete(FakeHost(), graphics_passwords.take_out(file)[0], stored)[0] == stored
    assert definition.is_same(FakeHost(), file, StoredDefinition(xml=stored, passwords={"vnc": "example"}))


def test_what_a_monitor_imports_to_read_loads_no_lxml(checkout):
    names = "starting.boot_once cluster_definition disks.moved_disks stopping.saved_state monitoring.service_check"
    modules = ", ".join(f"kvmha.resources.virtual_domain.{name}" for name in names.split())
    code = f"import sys, {modules}; print('lxml' in sys.modules)"
    assert subprocess.check_output([sys.executable, "-c", code], cwd=checkout, text=True) == "False\n"
