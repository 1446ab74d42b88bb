"""Local disks on their way to another node: stopped first, compared, set aside; and undone whatever goes wrong."""

from __future__ import annotations

import json
import os

import pytest

from kvmha.cli.main import main
from kvmha.errors import UserError
from kvmha.host import CommandFailed, CommandTimeout, Completed
from kvmha.migration import disk_copy, disks
from kvmha.migration.disk_copy import DiskCopy, DiskCopyError
from kvmha.policy import disk_copy_plan as policy
from kvmha.policy import migration_preflight
from kvmha.tools import ssh
from kvmha.tools.linux import stat
from kvmha.tools.network import network_path
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import move_constraint
from kvmha.tools.qemu import qemu_img
from tests.fakes import REFUSES, UNREACHABLE, FakeLibvirt
from tests.unit.migration.test_pacemaker_move import UUID, MigrationWorld

PATH = "/disks/web1.img"
XML = f"""<domain type='kvm'><name>web1</name><uuid>{UUID}</uuid><memory unit='MiB'>64</memory>
<devices><disk type='file' device='disk'><source file='{PATH}'/><target dev='vda'/></disk></devices></domain>"""


class Cluster(MigrationWorld):
    """A cluster that obeys the constraint: it stops the guest that is held, and starts it when that ends."""

    def __init__(self, monkeypatch):
        super().__init__(monkeypatch)
        self.host.files[PATH] = b"what is on the disk"
        self.host.files["/etc/web1.xml"] = XML.encode()
        self.guest.xml = XML
        self.there.host.files["/etc/web1.xml"] = XML.encode()
        self.there.sender = self.host
        self.host.commands[stat.argv(PATH)] = "19 8 512 600 64055 108\n"
        self.host.commands[qemu_img.info_argv(PATH, "raw")] = '{"format": "raw"}'
        monkeypatch.setattr(self.host, "wall_clock", lambda: 1_800_000_000.0 + self.host.now())
        self.messages = []
        self.obeys = True

    def change(self, host, edit, **options):
        super().change(host, edit, **options)
        if not self.obeys:
            return
        is_held = "held" in (self.edited or "")
        if is_held and self.guest.is_active:
            self.here.end(self.guest)
            self.show()
        elif not is_held and not self.guest.is_active:
            self.guest = self.here.run_guest("web1", UUID)
            self.show("n1")

    def carrying(self):
        guest = self.context.guest("web1")
        found = policy.plan_disk_copy(disks.gather_copy_view(self.context, guest, "n2"))
        assert found.reasons == ()
        return DiskCopy(self.context, guest, "n2", found, report=self.messages.append)

    def held(self):
        return move_constraint.constrained_resources(cib.parse_tree(self.text()))


@pytest.fixture
def cluster(monkeypatch):
    return Cluster(monkeypatch)


def test_the_disk_is_there_and_the_own_one_has_another_name_before_the_guest_may_start(cluster):
    carrying = cluster.carrying()
    carrying.run()
    assert cluster.there.host.files[PATH] == b"what is on the disk"
    assert PATH not in cluster.host.files
    aside = carrying.renamed[PATH]
    assert aside.startswith(f"{PATH}.moved-to-n2-")
    assert cluster.host.files[aside] == b"what is on the disk"
    assert cluster.held() == ("web1",)
    assert not cluster.guest.is_active
    assert cluster.host.closed == [PATH]
    assert carrying.copied[0].digest in cluster.messages[-1]


def undone(cluster):
    assert PATH in cluster.host.files
    assert PATH not in cluster.there.host.files
    assert cluster.held() == ()
    assert cluster.guest.is_active


def test_a_copy_that_is_another_is_no_copy(cluster):
    cluster.there.spoils = True
    with pytest.raises(DiskCopyError, match=r"differs from the original.*web1: started on n1 again"):
        cluster.carrying().run()
    undone(cluster)


def test_a_target_that_breaks_off_leaves_all_as_it_was(cluster):
    carrying = cluster.carrying()
    cluster.there.trouble["digest_file"] = UNREACHABLE
    with pytest.raises(DiskCopyError, match="web1: started on n1 again"):
        carrying.run()
    undone(cluster)


def test_a_file_that_somebody_else_made_meanwhile_is_not_removed(cluster):
    carrying = cluster.carrying()
    cluster.there.host.files[PATH] = b"somebody's"
    with pytest.raises(DiskCopyError, match="exists already"):
        carrying.run()
    assert cluster.there.host.files[PATH] == b"somebody's"
    assert cluster.held() == ()


def test_what_cannot_be_removed_there_is_told(cluster):
    cluster.there.spoils = True
    carrying = cluster.carrying()
    cluster.there.trouble["remove_file"] = REFUSES
    with pytest.raises(DiskCopyError, match=f"{PATH}: not removed on n2, remove it there"):
        carrying.run()
    assert cluster.held() == ()


def test_ctrl_c_undoes_it(cluster, monkeypatch):
    carrying = cluster.carrying()

    def interrupted(_libvirt, _path, **_callbacks):
        raise KeyboardInterrupt

    monkeypatch.setattr(FakeLibvirt, "digest_file", interrupted)
    with pytest.raises(KeyboardInterrupt):
        carrying.run()
    undone(cluster)
    assert cluster.messages[-1] == "web1: started on n1 again"


def test_a_guest_that_does_not_stop_is_not_copied(cluster):
    cluster.obeys = False
    with pytest.raises(DiskCopyError, match="web1: not stopped by the cluster"):
        cluster.carrying().run()
    undone(cluster)


def test_a_guest_that_was_started_meanwhile_is_not_moved(cluster, monkeypatch):
    carrying = cluster.carrying()
    digest_file = FakeLibvirt.digest_file

    def compare_and_start(libvirt, path, **callbacks):
        cluster.guest = cluster.here.run_guest("web1", UUID)
        return digest_file(libvirt, path, **callbacks)

    monkeypatch.setattr(FakeLibvirt, "digest_file", compare_and_start)
    with pytest.raises(DiskCopyError, match="web1: was started while its disks were copied"):
        carrying.run()
    undone(cluster)


def test_a_long_copy_keeps_the_guest_stopped(cluster, monkeypatch):
    carrying = cluster.carrying()
    ends = []
    monkeypatch.setattr(move_constraint, "hold", lambda root, name, source, *, until: ends.append(until))
    carrying._keep_stopped()
    for _ in range(4):
        cluster.host.sleep(disk_copy.HOLD_INTERVAL_S / 2)
        carrying._extend_hold()
    assert [end - ends[0] for end in ends] == [0, 60, 120]


def test_a_copy_ends_where_the_cluster_can_be_kept_from_starting_the_guest_no_longer(cluster, monkeypatch):
    carrying = cluster.carrying()
    carrying._keep_stopped()

    def fail(*_words, **_options):
        raise CommandFailed(Completed(argv=("cibadmin",), rc=1, out="", err="no"))

    monkeypatch.setattr(cib, "apply_edit", fail)
    cluster.host.sleep(disk_copy.HOLD_S / 2)
    carrying._extend_hold()
    cluster.host.sleep(disk_copy.HOLD_S / 2 - 30.0)
    with pytest.raises(DiskCopyError, match="cannot be kept stopped any longer"):
        carrying._extend_hold()


def test_a_silent_path_is_given_up(cluster):
    carrying = cluster.carrying()
    carrying._keep_stopped()
    file = carrying.files[0]
    carrying._progress_at = cluster.host.now()
    cluster.host.sleep(disk_copy.STALL_TIMEOUT_S - 1.0)
    carrying._check_progress(file, "sent")
    cluster.host.sleep(2.0)
    with pytest.raises(DiskCopyError, match="nothing sent for 120 s"):
        carrying._check_progress(file, "sent")


def test_a_target_that_cannot_be_asked_is_an_error(cluster):
    cluster.there.trouble["read_folder"] = UNREACHABLE
    with pytest.raises(UserError, match="web1: disks cannot be copied to n2"):
        disks.gather_copy_view(cluster.context, cluster.context.guest("web1"), "n2")


def test_what_an_image_stands_on_is_seen(cluster):
    cluster.host.commands[qemu_img.info_argv(PATH, "raw")] = json.dumps({"backing-filename": "/disks/base.img"})
    found = disks.gather_copy_view(cluster.context, cluster.context.guest("web1"), "n2")
    assert found.files[0].backing == "/disks/base.img"
    assert found.files[0].owner == (0o600, 64055, 108)


@pytest.mark.parametrize(
    ("kind", "found"),
    [("xfs\n", {PATH: "xfs"}), ("nfs\n", {}), ("gfs2\n", {}), ("", {}), (CommandTimeout, {})],
    ids=["local", "network", "cluster", "silent", "dead"],
)
def test_a_disk_on_a_file_system_of_one_node_is_told_from_a_shared_one(cluster, kind, found):
    cluster.host.commands[stat.file_system_argv(PATH)] = kind
    assert disks.disks_on_local_file_systems(cluster.context, XML) == found


def test_a_disk_that_is_only_read_may_be_a_copy_and_is_not_looked_at(cluster):
    xml = XML.replace("<target", "<readonly/><target")
    assert disks.disks_on_local_file_systems(cluster.context, xml) == {}
    assert disks.disks_on_local_file_systems(cluster.context, "") == {}


DISKS = XML.replace("<devices>", "<devices><disk device='cdrom'><source file='/srv/x.iso'/><target dev='sda'/></disk>")


@pytest.mark.parametrize(
    ("answer", "found"),
    [("/srv/x.iso\n", ("/srv/x.iso",)), ("", ()), ((255, "", "Permission denied"), ()), (CommandTimeout, ())],
    ids=["missing", "there", "not-let-in", "storage-hangs"],
)
def test_what_the_target_does_not_have_is_seen_where_root_may_look(cluster, answer, found):
    cluster.host.commands[ssh.argv("n2", *stat.absent_argv(("/srv/x.iso",)))] = answer
    assert disks.missing_files(cluster.context, DISKS, "n2", except_for={PATH: "xfs"}) == found


def test_a_guest_without_disks_has_nobody_look(cluster):
    assert disks.missing_files(cluster.context, "<domain/>", "n2", except_for=()) == ()
    assert disks.missing_files(cluster.context, "", "n2", except_for=()) == ()


def dry_run(cluster, capsys, monkeypatch):
    cluster.host.commands[network_path.lookup_argv("n2")] = (2, "", "")
    cluster.host.commands[stat.file_system_argv(PATH)] = "xfs"
    answers = {
        "free_memory_mib": 4096.0, "free_pages_mib": {}, "compare_cpu": "identical", "missing_machine_type": "",
        "links": None, "active_networks": (), "count_migrations": 0,
    }  # fmt: skip
    for libvirt in (cluster.here, cluster.there):
        for name, answer in answers.items():
            monkeypatch.setattr(libvirt, name, lambda *_words, a=answer: a, raising=False)
    monkeypatch.setattr("kvmha.migration.context.MigrationContext.steal_percent", lambda _context, _node: None)
    monkeypatch.setattr(
        "kvmha.migration.placement_check.predict_placement", lambda *_words: migration_preflight.SchedulerPlacement()
    )
    monkeypatch.setattr("kvmha.migration.placement_check.move_refusals", lambda *_words, **_options: ())
    code = main(["migrate", "web1", "n2", "--copy-disks", "--dry-run", "--json"], cluster.host)
    return code, capsys.readouterr()


def test_the_plan_names_what_is_copied_and_nothing_is_touched(cluster, capsys, monkeypatch):
    code, message = dry_run(cluster, capsys, monkeypatch)
    found = json.loads(message.out)
    assert (code, found["is_cold"], [each["path"] for each in found["copies"]]) == (0, True, [PATH])
    assert cluster.guest.is_active
    assert cluster.held() == ()


def test_what_forbids_the_copy_is_one_sentence(cluster, capsys, monkeypatch):
    cluster.there.host.files[PATH] = b"somebody's"
    code, message = dry_run(cluster, capsys, monkeypatch)
    assert (code, message.out, len(message.err.splitlines())) == (2, "", 1)
    assert f"n2: already has a file {PATH}" in message.err


# ------------------------------------------------------------------------------------------- SIGKILL


def set_aside_and_killed(cluster, monkeypatch):
    """End just after the disks of the source got other names."""
    carrying = cluster.carrying()
    carrying.run()
    cluster.context.refresh()
    return carrying


def mend(cluster, **options):
    return disk_copy.recover_disk_copy(
        cluster.context, "web1", **{"may_change": True, "report": cluster.messages.append, **options}
    )


@pytest.fixture
def idle(cluster):
    cluster.host.commands[("crm_resource", "--refresh", "--resource", "web1", "--node", "n1")] = ""
    return cluster


def test_what_was_cut_short_is_only_told_where_nothing_may_be_changed(idle, monkeypatch):
    set_aside_and_killed(idle, monkeypatch)
    with pytest.raises(UserError, match=r"was cut short \(without --dry-run it is reverted first\)"):
        mend(idle, may_change=False)
    assert PATH not in idle.host.files


def test_a_guest_that_arrived_before_the_sigkill_keeps_its_new_disks(idle, monkeypatch):
    carrying = set_aside_and_killed(idle, monkeypatch)
    cib.apply_edit(idle.host, lambda root: move_constraint.remove(root, "web1"))
    idle.show("n2")
    idle.context.refresh()
    assert mend(idle) is False
    assert idle.there.host.files[PATH] == b"what is on the disk"
    assert carrying.renamed[PATH] in idle.host.files


def test_a_guest_that_may_have_run_on_the_target_gets_no_old_disks(idle, monkeypatch):
    """Somebody withdrew what held it: nobody knows where it ran since."""
    set_aside_and_killed(idle, monkeypatch)
    idle.obeys = False
    cib.apply_edit(idle.host, lambda root: move_constraint.remove(root, "web1"))
    idle.context.refresh()
    with pytest.raises(UserError, match="web1: not running, and n2 has its disks since a migration that was cut short"):
        mend(idle)
    assert PATH not in idle.host.files


def test_a_guest_that_another_node_holds_for_a_later_move_is_left_to_that_node(idle, monkeypatch):
    """The record here is of an earlier move: to undo that would end the hold, and offer the cluster old disks."""
    set_aside_and_killed(idle, monkeypatch)
    idle.obeys = False
    cib.apply_edit(idle.host, lambda root: move_constraint.hold(root, "web1", "n2", until=2_000_000_000))
    idle.context.refresh()
    with pytest.raises(UserError, match="kvmha migrate web1 on n2 reverts"):
        mend(idle)
    assert PATH not in idle.host.files
    assert idle.held() == ("web1",)


def test_a_move_that_is_under_way_is_left_alone(idle, monkeypatch):
    set_aside_and_killed(idle, monkeypatch)
    idle.host.processes[os.getpid()] = ("/usr/bin/python3", "/usr/bin/kvmha", "migrate", "web1")
    with pytest.raises(UserError, match=rf"under way here \(process {os.getpid()}\)"):
        mend(idle)


def test_another_node_says_where_it_can_be_put_right(idle, monkeypatch):
    set_aside_and_killed(idle, monkeypatch)
    idle.host.files.pop("/var/lib/kvmha/set-aside/web1.json")
    monkeypatch.setattr(idle.context, "here", "n3")
    with pytest.raises(UserError, match="kvmha migrate web1 on n1 reverts one that was cut short"):
        mend(idle)
