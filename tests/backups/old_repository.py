"""How old_repository.tar.gz was made: as root in a checkout of 064374f5, with the path of the archive as argument."""

from __future__ import annotations

import subprocess
import sys
import tempfile
from pathlib import Path

from kvmha.features.backup import run
from kvmha.policy.backups.backup_plan import BackupSettings
from tests import private_libvirt
from tests.backup_workplace import Workplace
from tests.contract.test_backup_proof import WRITER
from tests.contract.test_backup_run import CIB, NodeOfCluster

FOLDER = Path("/srv/zoo")
UUID = "6a1f5c1e-0000-4000-8000-000000000001"


def sh(script):
    subprocess.run(["sh", "-ec", script], cwd=FOLDER, check=True)


def main(archive):
    with tempfile.TemporaryDirectory() as own, private_libvirt.PrivateLibvirt(own) as libvirt:
        subprocess.run(["sh", "-ec", f"mount -t tmpfs tmpfs /srv; mkdir {FOLDER}"], check=True)
        Workplace(FOLDER)
        (FOLDER / "boot").write_bytes((WRITER.ljust(510, b"\0") + b"\x55\xaa").ljust(32 << 20, b"\0"))
        sh("qemu-img convert -O qcow2 boot a.qcow2; truncate -s 18M b.raw")
        disks = (("qcow2", "a.qcow2", "vda"), ("raw", "b.raw", "vdb"))
        text = "".join(
            private_libvirt.DISK.format(format=kind, path=FOLDER / name, target=to) for kind, name, to in disks
        )
        (FOLDER / "web1.xml").write_text(private_libvirt.DOMAIN.format(name="web1", uuid=UUID, disks=text))
        sh("virsh create --paused web1.xml")
        host = NodeOfCluster()
        host.cib = CIB.format(name="web1", config=FOLDER / "web1.xml")
        host.name = lambda: "n1"
        settings = BackupSettings(repository=str(FOLDER / "repository"), password_file=str(FOLDER / "password"))
        for byte, mib in ((1, 5), (2, 17)):
            for disk in (0, 1):
                libvirt.write("web1", disk, byte, mib)
            run.back_up_guest(host, settings, "web1")
        sh(f"virsh destroy web1; tar --numeric-owner -czSf {archive} repository a.qcow2 b.raw")
        libvirt.daemon.terminate()


if __name__ == "__main__":
    main(sys.argv[1])
