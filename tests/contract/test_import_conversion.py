"""The real virt-v2v converts a Debian of VMware, which then boots on virtio and answers at its old address."""

from __future__ import annotations

import subprocess

import pytest

from kvmha.actions.pools.disk_element import make_disk_element
from kvmha.features.imports import imported_disks, node_fit
from kvmha.host import Host
from kvmha.policy.imports.foreign_machine import connect_cards
from kvmha.policy.imports.vmware_devices import AS_IS, VIRTIO, choose_devices
from kvmha.tools.domain import imported_definition, new_machine
from kvmha.tools.vmware import vmx
from tests import boot_disks
from tests.foreign_guests import VMX, qemu_img
from tests.lab import installed_debian
from tests.private_libvirt import PrivateLibvirt

pytestmark = [pytest.mark.system, pytest.mark.covers("kvmha/features/imports/")]

NETWORK = "ip link set lo up; ip link add br0 up type bridge; ip address add 10.77.0.1/24 dev br0"


@pytest.mark.slow(rare="it boots an appliance; tests/unit/features/imports has virt-v2v's words")
@pytest.mark.timeout(3600)
def test_a_system_that_is_not_known_stays_as_it_is(tmp_path, monkeypatch):
    monkeypatch.setenv("LIBGUESTFS_BACKEND_SETTINGS", "force_tcg")
    disk = boot_disks.bios_disk(tmp_path / "disk", "system")
    before = disk.read_bytes()
    assert imported_disks.run_virt_v2v(Host(), [(str(disk), "raw")], (), print) == AS_IS
    assert disk.read_bytes() == before


@pytest.mark.slow
@pytest.mark.timeout(3600)
def test_debian_is_converted_and_keeps_its_address(tmp_path, monkeypatch):
    # /dev/kvm may be there, and not run a kernel.
    monkeypatch.setenv("LIBGUESTFS_BACKEND_SETTINGS", "force_tcg")
    host = Host()
    disk = str(tmp_path / "disk.qcow2")
    qemu_img("convert", "-f", "raw", "-O", "qcow2", installed_debian.ensure_debian(host), disk)
    devices = imported_disks.run_virt_v2v(host, [(disk, "qcow2")], (), print)
    assert devices == VIRTIO
    machine = connect_cards(node_fit.with_identity(vmx.parse(VMX.encode(), "vm"), "", ""), {"*": "br0"})
    xml = imported_definition.render(choose_devices(machine, devices, is_converted=True), "qemu")
    xml = new_machine.with_storage(xml, {"vda": make_disk_element("file", "qcow2", file=disk)})
    (tmp_path / "new1.xml").write_text(xml)
    libvirt = PrivateLibvirt(tmp_path, NETWORK)
    address = f"/dev/tcp/{installed_debian.ADDRESSES['ens192']}/{installed_debian.PORT}"
    ask = ["nsenter", f"--net=/proc/{libvirt.daemon.pid}/ns/net", "timeout", "10", "bash", "-c", f"head -1 < {address}"]
    try:
        with libvirt:
            libvirt.virsh("create", str(tmp_path / "new1.xml"))
        answers = (subprocess.run(ask, capture_output=True, check=False).stdout for _ in host.poll(1200, 3))
        assert any(answer.startswith(b"boot=") for answer in answers)
    finally:
        libvirt.end()
