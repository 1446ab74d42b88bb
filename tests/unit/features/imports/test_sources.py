"""What is refused as the source of an import before any of its disks is read."""

from __future__ import annotations

import contextlib
import struct

import pytest

from kvmha.features.imports import source_disks, source_files, sources
from kvmha.policy.imports.foreign_machine import SourceError
from kvmha.tools import ssh
from kvmha.tools.qemu import qemu_img
from tests.fakes import FakeHost
from tests.foreign_guests import CONF, VMX


def open_source(host, text):
    with contextlib.ExitStack() as stack:
        return sources.open_source(host, text, stack, print)


@pytest.mark.parametrize("status", ["running", "paused"])
def test_a_guest_of_proxmox_must_be_off(status, monkeypatch):
    host = FakeHost()
    asked = ssh.argv("ssh://pve1", "qm", "status", "101")
    monkeypatch.setattr(source_files.OtherHost, "read_head", lambda *_: CONF.encode())
    host.commands[asked] = "status: stopped\n"
    source = open_source(host, "ssh://pve1/101")
    host.commands[asked] = f"status: {status}\n"
    with pytest.raises(SourceError, match=f"it is {status}, and must be off"):
        open_source(host, "ssh://pve1/101")
    with pytest.raises(SourceError, match="must be off"):
        source.query_stamp()


@pytest.mark.parametrize(("line", "count"), [("", 0), ("onboot: 0", 0), ("onboot: 1", 1), ("[old]\nonboot: 1", 0)])
def test_a_guest_that_proxmox_starts_at_boot_has_an_objection(line, count, monkeypatch):
    host = FakeHost()
    monkeypatch.setattr(source_files.OtherHost, "read_head", lambda *_: f"{CONF}{line}\n".encode())
    host.commands[ssh.argv("ssh://pve1", "qm", "status", "101")] = "status: stopped\n"
    assert ["qm set 101 --onboot 0" in each for each in open_source(host, "ssh://pve1/101").objections] == [
        True
    ] * count


@pytest.mark.parametrize("lock", ["new1.vmx.lck", "new1-1f2e3d4c.vswp"])
def test_a_guest_of_vmware_must_be_off(lock, tmp_path):
    (tmp_path / "new1.vmx").write_text(VMX)
    open_source(FakeHost(), str(tmp_path))
    (tmp_path / lock).touch()
    with pytest.raises(SourceError, match="the guest runs, and it must be off"):
        open_source(FakeHost(), str(tmp_path))


def test_an_image_with_a_backing_file_is_refused_before_qemu_opens_it():
    name = b"/srv/base.qcow2"
    head = (qemu_img.MAGIC + struct.pack(">IQII", 2, 128, len(name), 16)).ljust(128, b"\0") + name
    host = FakeHost()
    with pytest.raises(SourceError, match=r"to the backing file /srv/base\.qcow2"):
        source_disks.open_image(host, {"driver": "file", "filename": "/root/a.qcow2"}, "qcow2", head)
    assert host.ran == []
