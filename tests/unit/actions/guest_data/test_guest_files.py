"""What goes into a backup beside the disks."""

from __future__ import annotations

import pytest

from kvmha.actions.guest_data.guest_files import read_guest_files, read_stopped_guest_files, restore_firmware
from kvmha.firmware.state import GuestFirmware
from kvmha.tools.pacemaker import crm_attribute
from tests.fakes import FakeHost

UUID = "8f1c1e2c-52a4-4d0e-9a56-0d2f5b2b7a10"
PLAIN = f"<domain><name>web1</name><uuid>{UUID}</uuid><os><type>hvm</type></os></domain>"
WITH_TPM = PLAIN.replace("</os>", "</os><devices><tpm><backend type='emulator'/></tpm></devices>")
UEFI = PLAIN.replace("</os>", "<nvram>/nvram/web1.fd</nvram></os>")


def test_the_state_of_the_tpm_goes_with_the_definition():
    host = FakeHost()
    host.files[f"/var/lib/libvirt/swtpm/{UUID}/tpm2/tpm2-00.permall"] = b"keys"
    host.files[f"/var/lib/libvirt/swtpm/{UUID}/tpm2/.lock"] = b""
    assert read_guest_files(host, WITH_TPM) == {
        "domain.xml": WITH_TPM.encode(), "tpm2-00.permall": b"keys"
    }  # fmt: skip


def test_a_guest_that_never_ran_has_no_firmware_variables_yet():
    host = FakeHost()
    host.commands[crm_attribute.read_property_argv("kvmha-firmware-web1")] = (crm_attribute.NO_SUCH, "", "")
    assert "nvram" not in read_stopped_guest_files(host, "web1", {}, UEFI)
    with pytest.raises(FileNotFoundError):
        read_guest_files(host, UEFI)
    host.files["/nvram/web1.fd"] = b"boot order"
    assert read_guest_files(host, UEFI)["nvram"] == b"boot order"


def test_a_stopped_guest_has_its_variables_where_libvirt_puts_them_unasked():
    host = FakeHost()
    host.commands[crm_attribute.read_property_argv("kvmha-firmware-web1")] = (crm_attribute.NO_SUCH, "", "")
    host.files["/var/lib/libvirt/qemu/nvram/web1_VARS.fd"] = b"boot order"
    definition = PLAIN.replace("<os>", "<os firmware='efi'>")
    assert read_stopped_guest_files(host, "web1", {}, definition)["nvram"] == b"boot order"


def test_a_restore_tells_apart_what_it_wrote_what_the_backup_lacks_and_which_node_it_missed(monkeypatch):
    monkeypatch.setattr(GuestFirmware, "read_current", lambda _firmware: ({},))
    monkeypatch.setattr(GuestFirmware, "replace", lambda _firmware, _files: {"n2": "is offline"})
    definition = WITH_TPM.replace("<os>", "<os firmware='efi'>")
    notes = restore_firmware(FakeHost(), "web1", {}, definition, {"nvram": b"boot order"})
    assert notes.restored == ("UEFI variables restored",)
    assert ["TPM" in note for note in notes.lacking] == [True]
    assert [note.rpartition(" to ")[2] for note in notes.not_copied] == ["n2: is offline"]
    assert notes.list_all() == [*notes.restored, *notes.lacking, *notes.not_copied]
