"""What the copier asks of qemu-img. The contract of the simulation has its copies, by the real one too."""

from __future__ import annotations

import pytest

from kvmha import COPY_MARK
from kvmha.host import CommandFailed, Completed, ending_with_us
from kvmha.storage.copier import DiskImage, copy_disk
from kvmha.tools.qemu.qemu_block import BlockAccess
from tests.fakes import FakeHost

FILE = DiskImage(path="/srv/a.qcow2", image_format="qcow2")
DEVICE = BlockAccess(options={"driver": "raw"}, is_device=True)


def copy(source, rc=0, err="", **how):
    """Return the command of a copy as one line."""
    host = FakeHost()
    host.run = lambda *argv, **_more: host.ran.append(argv) or Completed(argv=argv, rc=rc, out="", err=err)
    copy_disk(host, source, FILE, 1 << 20, **how)
    return " ".join(host.ran[0])


def test_nothing_is_written_to_the_hosts_cache_and_no_device_is_read_from_it():
    """qemu-img 7.2 exits with 0 if that cache cannot be written back."""
    assert " -t none " in copy(FILE)
    assert (" -T none " in copy(FILE), " -T none " in copy(DEVICE)) == (False, True)


def test_a_copy_can_be_ended_by_the_agent_and_ends_with_a_command_on_its_node():
    assert copy(FILE).startswith(f"{' '.join(ending_with_us())} qemu-img convert --object {COPY_MARK} ")
    assert copy(FILE, remote=lambda *words: ("ssh", *words)).startswith(f"ssh qemu-img convert --object {COPY_MARK} ")


def test_an_error_has_its_reason_without_the_options_of_the_image():
    err = f"""qemu-img: Could not open 'json:{{"driver": "{"x" * 200}"}}': Permission denied\n"""
    with pytest.raises(CommandFailed, match=r"^qemu-img exited with 1: Permission denied$"):
        copy(DEVICE, rc=1, err=err)
