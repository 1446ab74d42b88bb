"""What a real libvirt and QEMU show of a guest's reset and of its kernel's panic; the simulation plays the same."""

from __future__ import annotations

import uuid

import pytest

from kvmha.host import Host
from kvmha.lab import guest as lab_guest
from kvmha.lab import image
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.resources.virtual_domain.monitoring import last_reset
from kvmha.tools.domain import new_machine
from kvmha.tools.libvirt import domain_log
from kvmha.tools.qemu import qemu_process
from tests import private_libvirt

pytestmark = pytest.mark.covers("kvmha/resources/virtual_domain/")

DOMAIN = """\
<domain type='qemu'>
  <name>{guest.name}</name><uuid>{guest.uuid}</uuid><memory unit='MiB'>256</memory>
  <os>
    <type arch='x86_64' machine='q35'>hvm</type>
    <kernel>{folder}/vmlinuz</kernel><initrd>{folder}/initrd</initrd><cmdline>{command_line}</cmdline>
  </os>
  <features><acpi/><apic/></features>
  <devices>
    <console type='pty'/>
    <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
  </devices>
</domain>
"""


@pytest.mark.slow(rare="it boots an emulated Linux twice")
@pytest.mark.skipif(bool(private_libvirt.missing()), reason=private_libvirt.missing())
def test_a_reset_counts_and_a_ping_does_not_and_a_panic_ends_the_guest(tmp_path):
    def read_reset_time():
        assert any(qemu_process.read_agent_connection(host, guest, pid) for _ in host.poll(600, 0.5))
        return last_reset.read_time(host, guest.name, guest, pid)

    host = Host()
    guest = GuestIdentity(name="shop", uuid=str(uuid.uuid4()))
    folder = lab_guest.ensure_guest_files(host, image.ensure_image(host, "bookworm", print), print).folder
    xml = DOMAIN.format(guest=guest, folder=folder, command_line=f"{lab_guest.COMMAND_LINE} no_timer_check")
    (tmp_path / "shop.xml").write_text(new_machine.with_panic_device(xml))
    libvirt = private_libvirt.PrivateLibvirt(tmp_path)
    try:
        with libvirt:
            libvirt.virsh("create", f"{tmp_path}/shop.xml")
            pid = qemu_process.read_status(host, guest).pid
            booted_at = read_reset_time()
            libvirt.virsh("qemu-agent-command", "shop", '{"execute":"guest-ping"}', ok=False)
            assert qemu_process.read_status_time(host, guest) > booted_at
            assert read_reset_time() == booted_at
            reset_at = host.wall_clock()
            libvirt.virsh("reset", "shop")
            assert any(qemu_process.read_agent_channel(host, "shop") != "connected" for _ in host.poll(60, 0.1))
            assert read_reset_time() > reset_at
            # The port of the panic device (QEMU's docs/specs/pvpanic): this kernel lacks the driver.
            libvirt.virsh("qemu-monitor-command", "--hmp", "shop", "o /b 0x505 1", ok=False)
            assert any(not libvirt.virsh("list") for _ in host.poll(60, 0.5))
            assert domain_log.parse_end_reason(host.read(domain_log.log_path("shop"))) == "crashed"
    finally:
        libvirt.end()
