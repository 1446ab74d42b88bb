"""What kvmha pool repair --device does to a dead volume group, with real LVM on loop devices.

The device mapper has a stand-in; tests/lab/drbd/test_dead_disk.py has the kernel's.
"""

from __future__ import annotations

import os

import pytest

from kvmha.features.apply import dead_groups
from kvmha.features.apply.apply_steps import ApplyError
from tests.contract.test_new_thin_pools import GROUP, node, run

pytestmark = [pytest.mark.system, pytest.mark.covers("kvmha/features/apply/")]

__all__ = ["node"]

POOLS = [f"{GROUP}/pool"]

# The file has a line for each device, each of which holds the next one of its group open.
DMSETUP = """\
#!/bin/sh
cd "$LVM_SYSTEM_DIR"
case $* in
    info*vg_name*) awk '{ print $1, seen[$1]++ ? 1 : 0, $2, "LVM-x" }' mapped ;;
    info*) cut -d ' ' -f 2 mapped ;;
    status*) cat status ;;
    remove*) sed -i "/ $3$/d" mapped ;;
esac
"""


@pytest.fixture
def grouped(node):
    """The node with a group, whose device is in LVM's devices file, and whose pool the kernel has given up."""
    names = ("web1", "pool-tpool", "pool_tdata", "pool_tmeta")
    (node.folder / "mapped").write_text("".join(f"{GROUP} {GROUP}-{name}\n" for name in names) + "other other-root\n")
    (node.folder / "status").write_text("0 1024 thin-pool Fail\n")
    (node.folder / "dmsetup").write_text(DMSETUP)
    (node.folder / "dmsetup").chmod(0o755)
    (node.folder / "lvm.conf").write_text("devices { use_devicesfile = 1 }\n")
    (node.folder / "devices").mkdir()
    (node.folder / "devices/system.devices").touch()
    run("vgcreate", GROUP, node.device)
    return node


@pytest.mark.parametrize("is_gone", [False, True])
def test_nothing_is_left_of_a_dead_group_and_all_of_the_others(grouped, is_gone):
    os.mkdir(f"/dev/{GROUP}")
    os.symlink("../dm-99", f"/dev/{GROUP}/web1")
    known = grouped.folder / "devices/system.devices"
    if is_gone:
        known.write_text(known.read_text().replace(grouped.device, "/dev/gone").replace("/disk ", "/gone "))
        run("dd", "if=/dev/zero", f"of={grouped.device}", "bs=1M", "count=1", "oflag=direct")
    survey = dead_groups.survey_group(grouped, "n1", POOLS, grouped.device)
    assert survey == dead_groups.GroupSurvey(working=(), failed=tuple(POOLS), has_device=not is_gone)
    assert "PVID" in known.read_text()
    for _ in range(2):
        dead_groups.remove_group(grouped, "n1", POOLS)
    assert (grouped.folder / "mapped").read_text() == "other other-root\n"
    assert "PVID" not in known.read_text()
    assert (os.path.exists(f"/dev/{GROUP}"), run("wipefs", grouped.device)) == (False, "")
    # cluster.yaml may still name the old device.
    assert is_gone or "holds data" in grouped.inspect().problem


def test_a_pool_that_works_again_is_not_removed(grouped):
    (grouped.folder / "status").write_text("0 1024 thin-pool 1 102/1024 1/16 - rw\n")
    with pytest.raises(ApplyError, match="works again"):
        dead_groups.remove_group(grouped, "n1", POOLS)
    assert GROUP in run("vgs")


def test_a_group_that_has_lost_one_of_two_devices_is_removed(grouped):
    run("truncate", "--size", "64M", grouped.folder / "second")
    second = run("losetup", "--find", "--show", grouped.folder / "second").strip()
    try:
        run("vgextend", GROUP, second)
    finally:
        run("losetup", "--detach", second)
    assert GROUP in run("vgs")
    dead_groups.remove_group(grouped, "n1", POOLS)
    assert (GROUP in run("vgs"), "PVID" in (grouped.folder / "devices/system.devices").read_text()) == (False, False)
