"""A whole backup of a running guest, and back: real libvirt, QEMU, FUSE and restic; only the cluster is played."""

from __future__ import annotations

import pytest

from kvmha.actions.backup_store.catalog import find_backups
from kvmha.actions.backup_store.repository import open_repository
from kvmha.actions.backup_store.stored_disks import restore_disk
from kvmha.actions.backup_store.stored_pieces import read_files
from kvmha.actions.guest_data.guest_view import ViewInterruptedError
from kvmha.cluster.state import cluster_source
from kvmha.features.backup import run
from kvmha.host import Completed, Host
from kvmha.policy.backups.backup_plan import BackupSettings
from kvmha.policy.cluster.cluster_snapshot import GUEST, ClusterSnapshot, Resource
from tests import private_libvirt

pytestmark = [
    pytest.mark.system,
    pytest.mark.covers("kvmha/actions/backup_store/", "kvmha/actions/guest_data/", "kvmha/features/backup/"),
]

MIB = 1 << 20

CIB = """\
<cib><configuration><resources>
  <primitive id="{name}" class="ocf" provider="kvmha" type="VirtualDomain"><instance_attributes id="i">
    <nvpair id="p" name="config" value="{config}"/></instance_attributes></primitive>
</resources><constraints/></configuration></cib>"""


STARTED = """\
<status><node_state uname="n2"><lrm><lrm_resources><lrm_resource id="web1" class="ocf" provider="kvmha"
type="VirtualDomain"><lrm_rsc_op id="s" operation="start" call-id="7" rc-code="193"/></lrm_resource></lrm_resources>
</lrm></node_state></status></cib>"""


class NodeOfCluster(Host):
    """This machine, in a cluster that has one guest."""

    cib = ""

    def run(self, *argv, **how):
        """Answer cibadmin, and run all else."""
        return Completed(argv=argv, rc=0, out=self.cib, err="") if argv[0] == "cibadmin" else super().run(*argv, **how)


@pytest.fixture(scope="module")
def libvirt(tmp_path_factory):
    for module in ("nbd", "pyfuse3"):
        pytest.importorskip(module, reason=f"Python's binding {module} is not installed")
    why = private_libvirt.missing()
    if why or Host().which("restic") is None:
        pytest.skip(why or "restic is not installed")
    daemon = private_libvirt.PrivateLibvirt(tmp_path_factory.mktemp("libvirt"))
    try:
        with daemon:
            yield daemon
    finally:
        daemon.end()


def test_a_guest_goes_to_the_repository_and_comes_back(libvirt, tmp_path, monkeypatch):
    stopped = ClusterSnapshot(is_quorate=True, resources=(Resource(name="web1", kind=GUEST, agent=""),))
    monkeypatch.setattr(cluster_source, "gather_live_snapshot", lambda _host: stopped)
    guest = libvirt.guest("web1", vda="raw", vdb="qcow2")
    host = NodeOfCluster()
    host.cib = CIB.format(name="web1", config=f"{libvirt.folder}/web1.xml")
    (tmp_path / "password").write_text("secret\n")
    settings = BackupSettings(repository=str(tmp_path / "repository"), password_file=str(tmp_path / "password"))
    repository = open_repository(host, settings)
    repository.create()
    for disk in (0, 1):
        libvirt.write("web1", disk, 1, 5)
    first = run.back_up_guest(host, settings, "web1")
    for disk in (0, 1):
        libvirt.write("web1", disk, 2, 9)
    second = run.back_up_guest(host, settings, "web1")
    backups = find_backups(repository, "web1")
    assert [(each.id, each.uuid) for each in backups] == [(first.id, guest.uuid), (second.id, guest.uuid)]
    for backup, later in zip(backups, (b"\0", b"\2")):
        for target in ("vda", "vdb"):
            path = tmp_path / "restored"
            path.unlink(missing_ok=True)
            with path.open("wb") as file:
                file.truncate(64 * MIB)
            restore_disk(host, repository, backup, target, str(path))
            disk = path.read_bytes()
            assert (disk[5 * MIB : 5 * MIB + 65536], disk[9 * MIB : 9 * MIB + 65536]) == (b"\1" * 65536, later * 65536)
            assert disk.count(0) == 64 * MIB - 65536 * (1 if later == b"\0" else 2)
    files = read_files(repository, backups[-1])
    assert {"domain.xml", "facts.json", "resource.xml"} <= files.keys()
    assert b'id="web1"' in files["resource.xml"]

    # The same guest, stopped: its images are read, also what was written last.
    libvirt.write("web1", 1, 3, 20)
    libvirt.virsh("destroy", "web1")
    third = run.back_up_guest(host, settings, "web1")
    (tmp_path / "restored").write_bytes(bytes(64 * MIB))
    restore_disk(host, repository, find_backups(repository, "web1")[-1], "vdb", str(tmp_path / "restored"))
    assert (tmp_path / "restored").read_bytes()[20 * MIB : 20 * MIB + 65536] == b"\3" * 65536
    assert not third.is_frozen

    # It starts while it is read.
    begin = run.store_view

    def store(*words, **how):
        host.cib = host.cib.replace("</cib>", STARTED)
        return begin(*words, **how)

    monkeypatch.setattr(run, "store_view", store)
    with pytest.raises(ViewInterruptedError, match="web1: backup interrupted: the guest was started"):
        run.back_up_guest(host, settings, "web1")
    assert find_backups(repository, "web1")[-1].id == third.id
