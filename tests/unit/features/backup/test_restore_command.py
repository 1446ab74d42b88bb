"""kvmha backup restore: a guest's disks from the repository, with and without a cluster."""

from __future__ import annotations

import json
import os
import time
from types import SimpleNamespace

import pytest

from kvmha.actions.admission import safety
from kvmha.actions.backup_store import stored_disks as restore_module
from kvmha.actions.backup_store.catalog import find_backups
from kvmha.cli.backups import backup_choice
from kvmha.cli.main import main
from kvmha.cluster.state import cluster_source
from kvmha.features.restore import restore_folder
from kvmha.host import CommandError
from kvmha.policy.cluster.cluster_snapshot import GUEST, ClusterSnapshot, Node, Resource
from kvmha.store.files import CLUSTER_LOCKS, OWN_CLAIMS, TASK_LOCKS, TASKS
from kvmha.tools import libvirt, restic
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import kept_stopped
from kvmha.tools.qemu import qemu_nbd, qemu_process
from kvmha.tools.qemu.qemu_block import BlockAccess
from tests.backup_workplace import MIB
from tests.places import relocate


@pytest.fixture
def restore(workplace, monkeypatch, capsys):
    """Return what the command prints of web1's backups in the workplace, and its exit code."""
    monkeypatch.setattr(restic.Restic.__init__, "__defaults__", (None, str(workplace.folder / "cache")))

    # The commands of other tests have a web1 too.
    for number, row in enumerate((TASKS, TASK_LOCKS, OWN_CLAIMS, CLUSTER_LOCKS)):
        relocate(monkeypatch, row, workplace.folder / f"kept-{number}")

    def run(*options, guest="web1"):
        where = ("--repository", str(workplace.folder / "repository"))
        password = ("--password-file", str(workplace.folder / "password"))
        code = main(["backup", "restore", guest, *where, *password, *options], workplace.host)
        shown = capsys.readouterr()
        return code, shown.out if "--json" in options else shown.out + shown.err

    return run


def test_a_folder_gets_the_disk_and_the_definition_without_a_cluster(workplace, restore):
    workplace.write(5 * MIB, os.urandom(MIB))
    workplace.back_up()
    folder = workplace.folder / "web1-old"
    code, output = restore("--as", f"{folder}/")
    assert code == 0, output
    assert f"web1: restored to {folder}/vda.img\ndomain.xml there has the guest's own name" in output
    assert "file systems as after a power cut" in output
    assert sorted(os.listdir(folder)) == ["domain.xml", "vda.img"]
    assert workplace.digest(folder / "vda.img") == workplace.digest()
    assert (folder / "vda.img").stat().st_blocks * 512 < 3 * MIB
    assert (folder / "vda.img").stat().st_mode & 0o777 == 0o600
    assert (folder / "domain.xml").read_bytes() == b"<domain/>"

    before = workplace.digest(folder / "vda.img")
    workplace.write(0, b"new")
    workplace.back_up()
    code, output = restore("--as", str(folder))
    assert (code, f"{folder}: exists already" in output) == (2, True)
    assert workplace.digest(folder / "vda.img") == before


def test_a_restore_that_ends_early_leaves_no_folder(workplace, restore, monkeypatch):
    workplace.back_up()
    folder = workplace.folder / "web1-old"
    read = restic.Restic.restore
    for error, expected in ((restic.ResticError("no route to host"), 1), (KeyboardInterrupt(), 130)):

        def fail(*args, error=error, **options):
            # The definition is read before the folder is made: it tells whether the disks are encrypted.
            if options.get("without") == ["/vda"]:
                return read(*args, **options)
            assert os.listdir(folder) == ["vda.img.unfinished"]
            raise error

        monkeypatch.setattr(restic.Restic, "restore", fail)
        assert restore("--as", str(folder))[0] == expected
        assert not folder.exists()


def test_a_restore_ends_before_the_file_system_is_full(workplace, restore, monkeypatch):
    workplace.back_up()
    folder = workplace.folder / "web1-old"
    usage = SimpleNamespace(total=100 << 30, free=1000 << 20)
    monkeypatch.setattr(restore_folder.shutil, "disk_usage", lambda _path: usage)
    code, output = restore("--as", str(folder))
    assert (code, f"web1: not restored: only 1000 MiB are free in {folder}" in output) == (1, True), output
    assert not folder.exists()


def test_bad_input_is_named_before_anything_is_written(workplace, restore):
    workplace.back_up()
    folder = workplace.folder / "web1-old"
    for options, expected in (
        (("--disk", "vdb"), "--disk: no such disk: vdb (disks: vda)"),
        (("--at", "2001-01-01"), "web1: no backup from before the time of --at"),
        (("--at", "yesterday"), "--at: not a time: yesterday (expected a date such as 2026-12-24"),
        (("--password-file", "/missing/key"), "/missing/key: no such file"),
    ):
        code, output = restore("--as", str(folder), *options)
        assert (code, expected in output) == (2, True), output
        assert not folder.exists()
    code, output = restore("--as", str(folder), guest="web2")
    assert (code, "web2: no backup in the repository" in output) == (2, True)
    code, output = restore("--as", str(folder / "deeper"))
    assert (code, f"{folder}/deeper: cannot write: No such file or directory" in output) == (2, True)


def test_a_time_includes_all_of_its_last_part():
    for text, end in (
        ("2026-12-24", "2026-12-25 00:00:00"),
        ("2026-12-31 23:59", "2027-01-01 00:00:00"),
        ("2026-12-24T13:30:05", "2026-12-24 13:30:06"),
    ):
        expected = time.mktime(time.strptime(end, "%Y-%m-%d %H:%M:%S"))
        assert 0 < expected - max(backup_choice.parse_until(text)) < 0.01


@pytest.fixture
def guest_disk(workplace, monkeypatch):
    """Return the disk of web1, which the cluster keeps stopped, and what the test can change of its cluster."""
    disk = workplace.folder / "web1.img"
    definition = workplace.folder / "web1.xml"
    disk.write_bytes(b"since" + bytes(workplace.size - 5))
    definition.write_text(
        "<domain type='kvm'><name>web1</name><devices><disk "
        f"type='file' device='disk'><driver name='qemu' type='raw'/><source file='{disk}'/><target dev='vda'/></disk>"
        "</devices></domain>"
    )
    root = (
        "<cib><configuration><crm_config/><nodes/><resources><primitive id='web1' class='ocf' provider='kvmha' "
        "type='VirtualDomain'><instance_attributes id='a'><nvpair id='b' name='config' value="
        f"'{definition}'/><nvpair id='c' name='snapshot' value='{workplace.folder}'/></instance_attributes></primitive>"
        "</resources><constraints/></configuration><status/></cib>"
    )
    cluster = SimpleNamespace(disk=disk, target_role="Stopped", nodes=(), active=False, tree=cib.parse_tree(root))

    def snapshot(_host):
        web1 = Resource(name="web1", agent="a", kind=GUEST, nodes=cluster.nodes, target_role=cluster.target_role)
        return ClusterSnapshot(is_quorate=True, nodes=(Node(name="n9"),), resources=(web1,))

    def find_domain(_identity):
        if isinstance(cluster.active, Exception):
            raise cluster.active
        return SimpleNamespace(is_active=cluster.active)

    monkeypatch.setattr(cluster_source, "gather_live_snapshot", snapshot)
    monkeypatch.setattr(cib, "query", lambda *_args, **_options: root)
    monkeypatch.setattr(cib, "apply_edit", lambda _host, edit, **_how: edit(cluster.tree))
    monkeypatch.setattr(safety, "confirm_majority", lambda _host: None)
    monkeypatch.setattr(libvirt, "import_binding", lambda: None)
    monkeypatch.setattr(libvirt, "Libvirt", lambda *_args: SimpleNamespace(domain=find_domain))
    # A lab on this machine has a web1 too.
    monkeypatch.setattr(qemu_process, "find_processes", lambda *_args: ())
    return cluster


def test_the_disk_of_a_stopped_guest_is_overwritten_once_that_is_confirmed(workplace, restore, guest_disk):
    workplace.write(5 * MIB, os.urandom(MIB))
    workplace.back_up()
    before = workplace.digest(guest_disk.disk)
    for options in ((), ("--confirm", "web2")):
        code, output = restore(*options)
        assert (code, "not confirmed" in output) == (2, True), output
        assert workplace.digest(guest_disk.disk) == before
    code, output = restore("--confirm", "web1")
    assert code == 0, output
    assert f"overwrites vda: {guest_disk.disk} on " in output
    assert "web1: restored (kvmha guest start web1 starts it)" in output
    assert workplace.digest(guest_disk.disk) == workplace.digest()
    assert "Stopped" not in cib.format_tree(guest_disk.tree)


def test_nothing_is_written_while_the_guest_may_run(workplace, restore, guest_disk):
    workplace.back_up()
    before = workplace.digest(guest_disk.disk)
    for change, expected in (
        ({"target_role": "Started"}, "web1: has to be stopped (kvmha guest stop web1)"),
        ({"nodes": ("n9",)}, "web1: it runs on n9"),
        ({"active": True}, "web1: runs on n9, but the cluster does not know that"),
        (
            {"active": CommandError(("libvirt",), "is silent")},
            "web1: cannot tell whether it runs on n9: libvirt is silent",
        ),
    ):
        usual = {name: getattr(guest_disk, name) for name in change}
        vars(guest_disk).update(change)
        code, output = restore("--confirm", "web1")
        assert (code, expected in output) == (2, True), output
        vars(guest_disk).update(usual)
    (workplace.folder / "web1.state").write_text("memory")
    code, output = restore("--confirm", "web1")
    assert (code, "its saved memory would not match" in output) == (2, True), output
    assert workplace.digest(guest_disk.disk) == before


def test_nothing_is_written_unless_the_cluster_keeps_the_guest_stopped(workplace, restore, guest_disk, monkeypatch):
    workplace.back_up()
    before = workplace.digest(guest_disk.disk)

    def fail(*_args, **_how):
        raise CommandError(("cibadmin",), "exited with 62: Timer expired")

    monkeypatch.setattr(cib, "apply_edit", fail)
    code, output = restore("--confirm", "web1")
    expected = (
        "web1: cannot tell the cluster to keep it stopped: cibadmin exited with 62: Timer expired (try again); "
        "nothing was"
    )
    assert (code, expected in output, "half written" in output) == (2, True, False), output
    assert workplace.digest(guest_disk.disk) == before


def test_a_disk_that_is_open_or_too_small_is_left_alone(workplace, restore, guest_disk):
    workplace.back_up()
    with qemu_nbd.open_image(workplace.host, BlockAccess(options={"driver": "file", "filename": str(guest_disk.disk)})):
        code, output = restore("--confirm", "web1")
    assert (code, f"{guest_disk.disk} is in use on this node by qemu-nbd (pid " in output) == (2, True), output
    os.truncate(guest_disk.disk, MIB)
    code, output = restore("--confirm", "web1")
    assert (code, f"{guest_disk.disk} is too small: {MIB} bytes" in output) == (2, True), output


def test_a_half_written_disk_is_named_with_the_command_that_repeats_the_restore(
    workplace, restore, guest_disk, monkeypatch
):
    workplace.back_up()
    (backup,) = find_backups(workplace.restic, "web1")

    def fail(*_args, **_options):
        assert 'name="target-role" value="Stopped"' in cib.format_tree(guest_disk.tree)
        raise restic.ResticError("no route to host")

    monkeypatch.setattr(restore_module, "restore_disk", fail)
    code, output = restore("--confirm", "web1", "--disk", "vda")
    assert code == 1
    assert "web1: backup restore is unfinished (its disks may be half written, and the cluster keeps it" in output
    assert f"until they are restored: kvmha backup restore web1 --id {backup.id} --disk vda --repository " in output
    # Whoever enables the guest now, it does not start from such a disk.
    assert 'name="target-role" value="Stopped"' in cib.format_tree(guest_disk.tree)
    assert kept_stopped.read_stop_note(guest_disk.tree, "web1") == "vda"


def test_a_refused_backup_does_not_lift_the_stop_after_a_failed_restore(workplace, restore, guest_disk, monkeypatch):
    workplace.write(0, b"data")
    workplace.back_up()
    monkeypatch.setattr(cib, "query", lambda *_args, **_options: cib.format_tree(guest_disk.tree))
    monkeypatch.setattr(restic.Restic, "restore", lambda *_args, **_how: None)
    for stop, is_kept in ((lambda *_args: None, False), (kept_stopped.stop_resources, True)):
        stop(guest_disk.tree, ["web1"])
        code, output = restore("--confirm", "web1")
        assert (code, "lacks a part of its disks" in output) == (2, True), output
        assert kept_stopped.is_kept_stopped(guest_disk.tree, "web1") == is_kept


def test_a_stop_after_a_failed_restore_is_lifted_only_by_a_restore_of_all_its_disks(
    workplace, restore, guest_disk, monkeypatch
):
    workplace.back_up()
    other = f"<disk type='file' device='disk'><source file='{guest_disk.disk}2'/><target dev='vdb'/></disk></devices>"
    definition = workplace.folder / "web1.xml"
    definition.write_text(definition.read_text().replace("</devices>", other))
    monkeypatch.setattr(cib, "query", lambda *_args, **_options: cib.format_tree(guest_disk.tree))
    kept_stopped.stop_resources(guest_disk.tree, ["web1"], note="vda,vdb")
    before = workplace.digest(guest_disk.disk)
    code, output = restore("--confirm", "web1", "--disk", "vda")
    assert (code, "web1: vdb may be half written by an earlier restore (restore it too: --disk vdb)" in output) == (
        2,
        True,
    )
    assert workplace.digest(guest_disk.disk) == before
    assert kept_stopped.read_stop_note(guest_disk.tree, "web1") == "vda,vdb"
    # A disk that the guest no longer has does not count.
    definition.write_text(definition.read_text().replace("vdb", "vdc"))
    assert restore("--confirm", "web1", "--disk", "vda")[0] == 0
    assert not kept_stopped.is_kept_stopped(guest_disk.tree, "web1")


def test_a_dry_run_makes_no_folder_and_refuses_what_the_restore_refuses(workplace, restore):
    workplace.back_up()
    folder = workplace.folder / "web1-old"
    code, output = restore("--as", str(folder), "--dry-run", "--json")
    planned = json.loads(output)
    assert (code, planned["disks"], folder.exists()) == (0, {"vda": f"{folder}/vda.img"}, False)
    for path in (workplace.folder, folder / "deeper", workplace.disk / "deeper"):
        dry, real = (restore("--as", str(path), *options) for options in (("--dry-run",), ()))
        assert (dry[0], dry[1].splitlines()[-1]) == (2, real[1].splitlines()[-1])
    assert json.loads(restore("--as", str(folder), "--json")[1]) == {**planned, "dry_run": False}


def test_a_dry_run_leaves_disk_and_cluster_alone(workplace, restore, guest_disk):
    workplace.back_up()
    before = guest_disk.disk.stat().st_ctime_ns, cib.format_tree(guest_disk.tree)
    code, output = restore("--dry-run")
    assert (code, f"would overwrite vda: {guest_disk.disk} on " in output) == (0, True), output
    assert (guest_disk.disk.stat().st_ctime_ns, cib.format_tree(guest_disk.tree)) == before
    result = json.loads(restore("--confirm", "web1", "--json")[1])
    assert (result["disks"], result["dry_run"]) == ({"vda": str(guest_disk.disk)}, False)
    os.truncate(guest_disk.disk, MIB)
    code, output = restore("--dry-run")
    assert (code, "is too small" in output) == (2, True), output
