"""backup run --dry-run is the backup itself, ended before its first change."""

from __future__ import annotations

import json

import pytest

from tests.sim import clusters
from tests.sim.guests import STOP
from tests.sim.test_held_disks import running as on_drbd

CHANGES = (
    "cibadmin --patch",
    "backupBegin",
    "lvcreate",
    "drbdsetup primary",
    "drbdadm primary",
    "restic backup",
    " init",
)


@pytest.mark.parametrize("is_stopped", [False, True], ids=["running", "stopped"])
@pytest.mark.parametrize("build", [clusters.three_nodes, on_drbd], ids=["folder", "drbd"])
def test_a_dry_run_changes_nothing_and_the_backup_follows(build, is_stopped):
    world = build()
    steps = []
    guest = json.loads(world.kvmha("n1", "guest list --json", rc=0).out)["guests"][0]["name"]
    if is_stopped:
        world.guests.allow(guest, STOP)
        world.kvmha("n1", f"guest stop {guest}", rc=0)
    world.on_step = lambda _process, name: steps.append(name)
    world.kvmha("n1", f"backup run {guest} --dry-run", rc=0)
    assert not [step for step in steps if any(change in step for change in CHANGES)]
    world.kvmha("n1", f"backup run {guest}", rc=0)
    assert any(change in step for step in steps for change in CHANGES)


def test_a_dry_run_fails_with_the_words_of_the_backup():
    world = clusters.three_nodes()
    world.guests.allow("db1", STOP)
    world.kvmha("n1", "guest stop db1", rc=0)
    world.watchers = []
    world.run("n1", "rm", "-f", f"{clusters.SHARED}/db1-vda.qcow2")
    for option in ("--dry-run", ""):
        assert "cannot read vda" in world.kvmha("n1", f"backup run db1 {option}", rc=1).err
