"""The verbs of kvmha guest on a fixed CIB: what they refuse, and what they plan. tests/sim has their whole runs."""

from __future__ import annotations

from unittest import mock

from kvmha.actions.guest_config import guest_store
from kvmha.actions.images import examination, formats
from kvmha.cli.main import main
from kvmha.features.guests import remove
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.storage.copier import Piece
from kvmha.store.files import TASKS
from kvmha.tools.guest_images import boot_sectors
from kvmha.tools.libvirt.definitions import KeptDomain
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import guest_definitions

UUID = "3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01"
XML = f"""<domain type='kvm'>
  <name>web1</name>
  <uuid>{UUID}</uuid>
  <memory unit='MiB'>1024</memory>
  <vcpu>2</vcpu>
  <os><type machine='pc-q35-7.2'>hvm</type></os>
  <devices>
    <disk type='file' device='disk'><source file='/srv/web1.qcow2'/><target dev='vda'/></disk>
    <graphics type='vnc' passwd='secret1'/>
  </devices>
</domain>
"""


def run(host, *argv):
    return main(["guest", *argv], host)


def plan(host, verb, *words):
    """Return the change that a command would store; its dry run must pass."""
    store = guest_store.GuestStore
    with mock.patch.object(store, "check", autospec=True, side_effect=store.check) as check:
        assert run(host, verb, "--dry-run", *words) == 0
    return check.call_args.args[1]


def put(host, *argv):
    """Give the host the CIB that a command plans."""
    plan(host, *argv).apply(host.root)


def take_out(host, name):
    """Give the host the CIB that guest remove plans."""
    described, _unread = guest_store.read_description(host, cib.query_document(host))
    remove._remove_from_configuration(host, host.root, name, name, described)


def stored(host):
    return guest_definitions.read(host.root)


def kept_domain(xml=XML, name="web1", **more):
    values = {"live_xml": xml, "is_persistent": True, "is_saved": False, **more}
    return KeptDomain(identity=GuestIdentity(name=name, uuid=UUID), xml=xml, **values)


def files_of(host):
    """Return the files, with the journal of decisions, and without the tasks, which also a refused command writes."""
    return {path: content for path, content in host.files.items() if not path.startswith(TASKS.path)}


def refuses(host, capsys, *argv):
    """Return the error of a command that must be refused, and write no file."""
    before = files_of(host)
    capsys.readouterr()
    assert run(host, *argv) == 2
    assert files_of(host) == before
    return capsys.readouterr().err


def take_images_as_whole(mocker):
    """Leave their examination to tests/contract/test_image_examination.py."""
    mocker.patch.object(
        formats, "_open_whole", lambda _host, _path, _format, size: Piece(start=0, size=size, options={})
    )
    mocker.patch.object(examination, "examine", return_value=boot_sectors.examine(lambda _offset, count: bytes(count)))
