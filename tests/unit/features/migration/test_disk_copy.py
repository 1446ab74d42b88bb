"""The times of a disk copy, and what is asked about disks before it. tests/sim/test_disk_copy.py has the copy."""

from __future__ import annotations

import json

import pytest

from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.errors import UserError
from kvmha.features.migration import disk_copy, disks
from kvmha.features.migration.disk_copy import DiskCopy, DiskCopyError
from kvmha.host import CommandFailed, CommandTimeout, Completed
from kvmha.policy.migration.disk_copy_plan import DiskCopyPlan, DiskFile
from kvmha.resources.virtual_domain.migration import disk_copy_state
from kvmha.tools import ssh
from kvmha.tools.libvirt import Folder, LibvirtUnreachable
from kvmha.tools.linux import stat
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import move_constraint
from kvmha.tools.qemu import qemu_img
from tests.unit.cluster.state.test_node import qcow2
from tests.unit.features.migration.observations import UUID, Answers

PATH = "/disks/web1.img"
XML = f"""<domain type='kvm'><name>web1</name><uuid>{UUID}</uuid><memory unit='MiB'>64</memory>
<devices><disk type='file' device='disk'><source file='{PATH}'/><target dev='vda'/></disk></devices></domain>"""


@pytest.fixture
def answers(mocker):
    answers = Answers(mocker)
    answers.host.files |= {PATH: b"what is on the disk", "/etc/web1.xml": XML.encode()}
    answers.host.commands[stat.argv(PATH)] = "19 8 512 600 64055 108\n"
    answers.host.commands[qemu_img.info_argv(PATH, "raw")] = '{"format": "raw"}'
    answers.here.live_definition.return_value = ""
    answers.there.read_folder.return_value = Folder(free_bytes=1 << 30, names=())
    mocker.patch.object(answers.host, "wall_clock", answers.host.now)
    return answers


def make_copy(answers):
    plan = DiskCopyPlan(files=(DiskFile(path=PATH),), reasons=())
    return DiskCopy(answers.context, GuestResource(answers.context, "web1"), "n2", plan, report=print)


def test_a_long_copy_keeps_the_guest_stopped(answers, monkeypatch):
    copy = make_copy(answers)
    ends = []
    cib.apply_edit.side_effect = lambda _host, edit, **_how: edit(None)
    monkeypatch.setattr(move_constraint, "tie_to_disks", lambda root, name, source, *, until: ends.append(until))
    copy._keep_stopped()
    for _ in range(4):
        answers.host.sleep(disk_copy.HOLD_INTERVAL_S / 2)
        copy._extend_hold()
    assert [end - ends[0] for end in ends] == [0, 60, 120]


def test_a_copy_ends_where_the_cluster_can_be_kept_from_starting_the_guest_no_longer(answers):
    copy = make_copy(answers)
    copy._keep_stopped()

    def fail(*_words, **_options):
        raise CommandFailed(Completed(argv=("cibadmin",), rc=1, out="", err="no"))

    cib.apply_edit.side_effect = fail
    answers.host.sleep(disk_copy.HOLD_S / 2)
    copy._extend_hold()
    answers.host.sleep(disk_copy.HOLD_S / 2 - 30.0)
    with pytest.raises(DiskCopyError, match="cannot be kept stopped any longer"):
        copy._extend_hold()


def test_a_silent_path_is_given_up(answers):
    copy = make_copy(answers)
    copy._keep_stopped()
    file = copy.files[0]
    copy._progress_at = answers.host.now()
    answers.host.sleep(disk_copy.STALL_TIMEOUT_S - 1.0)
    copy._check_progress(file, "sent")
    answers.host.sleep(2.0)
    with pytest.raises(DiskCopyError, match="nothing sent for 120 s"):
        copy._check_progress(file, "sent")


def test_a_copy_that_is_under_way_is_left_alone_also_without_its_claim(answers):
    state = disk_copy_state.DiskCopyState(source="n1", target="n2", pid=55, names={}, copies=())
    disk_copy_state.write(answers.host, "web1", state)
    answers.host.processes[55] = ("/usr/bin/python3", "/usr/bin/kvmha", "migrate", "web1")
    with pytest.raises(UserError, match=r"under way here \(process 55\)"):
        disk_copy.recover_disk_copy(answers.context, "web1", may_change=True, report=print)


def test_a_target_that_cannot_be_asked_is_an_error(answers):
    answers.there.read_folder.side_effect = LibvirtUnreachable("is not reachable")
    with pytest.raises(UserError, match="web1: disks cannot be copied to n2"):
        disks.gather_copy_view(answers.context, GuestResource(answers.context, "web1"), "n2")


def test_what_an_image_stands_on_is_seen(answers):
    answers.host.commands[qemu_img.info_argv(PATH, "raw")] = json.dumps({"backing-filename": "/disks/base.img"})
    found = disks.gather_copy_view(answers.context, GuestResource(answers.context, "web1"), "n2")
    assert found.files[0].backing == "/disks/base.img"
    assert found.files[0].owner == (0o600, 64055, 108)


@pytest.mark.parametrize(
    ("kind", "found"),
    [("xfs\n", {PATH: "xfs"}), ("nfs\n", {}), ("gfs2\n", {}), ("", {}), (CommandTimeout, {})],
    ids=["local", "network", "cluster", "silent", "dead"],
)
def test_a_disk_on_a_file_system_of_one_node_is_told_from_a_shared_one(answers, kind, found):
    answers.host.commands[stat.file_system_argv(PATH)] = kind
    assert disks.disks_on_local_file_systems(answers.context, XML) == found


def test_a_disk_that_is_only_read_may_be_a_copy_and_is_not_looked_at(answers):
    xml = XML.replace("<target", "<readonly/><target")
    assert disks.disks_on_local_file_systems(answers.context, xml) == {}
    assert disks.disks_on_local_file_systems(answers.context, "") == {}


DISKS = XML.replace("<devices>", "<devices><disk device='cdrom'><source file='/srv/x.iso'/><target dev='sda'/></disk>")


@pytest.mark.parametrize(
    ("answer", "found"),
    [("/srv/x.iso\n", ("/srv/x.iso",)), ("", ()), ((255, "", "Permission denied"), ()), (CommandTimeout, ())],
    ids=["missing", "there", "not-let-in", "storage-hangs"],
)
def test_what_the_target_does_not_have_is_seen_where_root_may_look(answers, answer, found):
    answers.host.commands[ssh.argv("n2", *stat.absent_argv(("/srv/x.iso",)))] = answer
    assert disks.missing_files(answers.context, DISKS, "n2", except_for={PATH: "xfs"}) == found


@pytest.mark.parametrize(("except_for", "found"), [((), ("/disks/base.img",)), ((PATH,), ())])
def test_the_image_below_a_disk_is_looked_for_unless_the_disk_moves_along(answers, except_for, found):
    answers.host.files[PATH] = qcow2(b"base.img")
    answers.host.commands[ssh.argv("n2", *stat.absent_argv(("/disks/base.img", PATH)))] = "/disks/base.img\n"
    xml = XML.replace("<source", "<driver type='qcow2'/><source")
    assert disks.missing_files(answers.context, xml, "n2", except_for=except_for) == found


def test_a_guest_without_disks_has_nobody_look(answers):
    assert disks.missing_files(answers.context, "<domain/>", "n2", except_for=()) == ()
    assert disks.missing_files(answers.context, "", "n2", except_for=()) == ()
