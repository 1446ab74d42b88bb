"""Pulls that are killed, lose their power or their line, or run out of room."""

from __future__ import annotations

import itertools
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from kvmha.features.site import pull
from kvmha.features.site.machine_standby import MachineStandby
from kvmha.tools.restic import Restic
from tests.conftest import CHECKOUT
from tests.site.two_sites import MIB
from tests.zoo.animals import FOLDER

pytestmark = pytest.mark.covers("kvmha/actions/backup_store/", "kvmha/features/site/")

SSHD = f"""\
ListenAddress 127.0.0.1:2222
HostKey {FOLDER}/host_key
AuthorizedKeysFile {FOLDER}/authorized_keys
StrictModes no
UsePAM yes
PidFile none
Subsystem sftp internal-sftp
"""

SSH = f"""\
Host nas-a
  HostName 127.0.0.1
  Port 2222
  IdentityFile {FOLDER}/key
  IdentitiesOnly yes
  UserKnownHostsFile {FOLDER}/known_hosts
"""


def kill_before(step, words="site pull"):
    """Return the name of the step before which the command was killed; nothing if it has ended before."""
    argv = [sys.executable, "-m", "tests.site.killed_pull", str(step), *words.split()]
    done = subprocess.run(argv, cwd=CHECKOUT, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode in (0, -signal.SIGKILL), done.stderr
    return done.stderr.split()[-1] if done.returncode else ""


def change_all(sites):
    """Have a backup in which a disk is changed, emptied and larger, another one gone, and a third one new."""
    sites.keep(suffix="old")
    sites.define(vda=40, vdc=4)
    sites.write(0, data=bytes(8 * MIB))
    sites.write(39)
    sites.back_up()


def test_an_update_that_was_killed_is_completed_without_the_home_and_lasts_through_a_power_cut(sites):
    sites.mount("replicas", 200)
    sites.define()
    sites.check()
    sites.write(1)
    sites.back_up()
    # All is written, and only in the kernel's memory: the next run finds nothing to write.
    assert kill_before("close") == "close"
    assert sites.replica().next_backup
    with sites.without("repository"):
        assert "site.repository: no repository in this place" in sites.pull(code=1)
    sites.cut_power("replicas")
    assert sites.differs() == ""


@pytest.mark.slow
@pytest.mark.timeout(1800)
def test_a_pull_is_killed_before_each_step_and_loses_its_power(sites):
    sites.mount("replicas", 200)
    sites.define(vda=32, vdb=4)
    sites.check()
    change_all(sites)
    sites.sh("mkdir before; cp -a replicas copy /var/lib/kvmha/site before")
    first = sites.replica()
    killed = []
    for step in itertools.count(1):
        sites.sh(
            "rm -rf replicas/* copy/* /var/lib/kvmha/site/*; cp -a before/replicas before/copy .; sync -f replicas"
        )
        sites.sh("cp -a before/site /var/lib/kvmha")
        if not (name := kill_before(step)):
            break
        killed.append(name)
        sites.cut_power("replicas")
        replica = sites.replica()
        if not replica.next_backup:
            assert sites.differs(suffix="old" if replica.backup == first.backup else "saved") == "", killed
        sites.pull("--due")
        assert (sites.differs(), list(sites.replica().disks), sites.find_leftovers()) == ("", ["vda", "vdc"], []), (
            killed
        )
        assert len(sites.copies()) == 2
    assert {"add_note", "make_disk", "grow_disk", "write_zeros", "delete_disk"} <= set(killed)
    assert [path for path in Path("/var/tmp").glob("kvmha-restore-pieces-*") if list(path.glob("vdc"))] == []


@pytest.mark.slow
def test_forget_is_killed_before_each_step(sites):
    sites.define(vda=8, vdb=8)
    sites.check()
    sites.sh("mkdir before; cp -a replicas /var/lib/kvmha/site before")
    for step in itertools.count(1):
        sites.sh("cp -a before/replicas .; cp -a before/site /var/lib/kvmha")
        if not kill_before(step, "site forget web1 --confirm web1"):
            break
        assert not sites.replica().backup or sites.differs() == ""
        sites.kvmha("site forget web1 --confirm web1")
        assert (sites.state.replicas, sites.find_leftovers()) == ({}, [])
    assert step > 5


@pytest.mark.slow
def test_a_full_pool_is_foreseen_or_else_the_replica_goes_back(sites, monkeypatch):
    sites.mount("replicas", 48)
    sites.define(vda=64)
    sites.write(8, 4)
    sites.check()
    before = sites.replica()
    sites.keep(suffix="old")
    sites.define(vda=64, vdb=4)
    sites.write(1)
    sites.write(8, data=bytes(4 * MIB))
    sites.write(16, 40)
    sites.back_up()
    assert "% full after writing 44 MiB more" in sites.pull(code=1)
    assert (sites.differs(suffix="old"), sites.replica().disks) == ("", before.disks)

    monkeypatch.setattr(MachineStandby, "refuse_no_room", lambda _self, _needed: None)
    assert "No space left on device; it keeps the previous backup" in sites.pull(code=1)
    assert (sites.differs(suffix="old"), sites.replica().backup, sites.find_leftovers()) == ("", before.backup, [])

    sites.write(20, data=bytes(36 * MIB))
    sites.check()
    assert sites.replica().failure == ""


@pytest.mark.slow
def test_a_full_repository_is_foreseen_or_else_the_copy_ends(sites, monkeypatch):
    sites.mount("copy", 32)
    sites.define(vda=64)
    sites.check()
    sites.keep(suffix="old")
    sites.write(16, 40)
    sites.back_up()
    used = sites.sh("du -s copy")
    assert "are free (41 MiB are needed" in sites.pull(code=1)
    assert sites.sh("du -s copy") == used

    monkeypatch.setattr(pull.site_pull, "estimate_copy", lambda *_args: 0)
    monkeypatch.setattr(pull.differences, "RESERVE_SHARE", 0.4)
    assert "are free" in sites.pull(code=1)
    assert (sites.differs(suffix="old"), len(sites.copies())) == ("", 1)


@pytest.mark.slow
def test_the_home_removes_the_backup_that_is_being_pulled(sites, monkeypatch):
    sites.define()
    first = sites.back_up()
    copy_snapshot = Restic.copy_snapshot

    def meet_removal(*args, **how):
        monkeypatch.setattr(Restic, "copy_snapshot", copy_snapshot)
        sites.write(0, 6)
        sites.back_up()
        sites.at_home.forget(first.id, *first.marks)
        sites.at_home.prune()
        copy_snapshot(*args, **how)

    monkeypatch.setattr(Restic, "copy_snapshot", meet_removal)
    sites.pull()
    assert (sites.differs(), len(sites.copies())) == ("", 1)


@pytest.mark.slow
def test_a_replica_whose_backup_was_removed_here_is_made_anew(sites):
    sites.define()
    sites.check()
    (copy,) = sites.copies()
    sites.own.forget(copy.id, *copy.marks)
    sites.write(0, data=bytes(8 * MIB))
    sites.write(9)
    sites.check()


@pytest.mark.slow
def test_a_login_that_only_reads_is_enough_and_a_failure_that_lasts_is_told_once(sites, request):
    sites.sh("""for name in key host_key; do ssh-keygen -q -t ed25519 -N '' -f $name; done; mkdir -p /run/sshd
        echo "restrict,command=\\"internal-sftp -R\\" $(cat key.pub)" > authorized_keys
        echo "[127.0.0.1]:2222 $(cat host_key.pub)" > known_hosts""")
    (sites.folder / "sshd_config").write_text(SSHD)
    sites.node.write("/etc/ssh/ssh_config.d/site.conf", SSH)
    request.addfinalizer(lambda: sites.node.remove("/etc/ssh/ssh_config.d/site.conf"))
    server = subprocess.Popen(["/usr/sbin/sshd", "-D", "-f", f"{FOLDER}/sshd_config", "-E", f"{FOLDER}/sshd.log"])
    request.addfinalizer(lambda: (server.kill(), server.wait()))
    sites.set_up(repository=f"sftp:root@nas-a:{FOLDER}/repository")
    sites.sh("rm -r copy")
    sites.define()
    sites.check()
    assert "ermission denied" in sites.sh(f"! echo 'mkdir {FOLDER}/written' | sftp -b - root@nas-a 2>&1")

    sites.write(3)
    sites.back_up()
    # The home is removing old backups.
    sites.sh("restic -r repository -p password --no-cache check > /dev/null & until ls repository/locks/* 2> /dev/null;"
             " do :; done; kill -9 $!")  # fmt: skip
    locks = sites.sh("ls repository/locks")
    assert sites.pull("--due").startswith("web1: its site replica has backup")
    assert (sites.differs(), sites.sh("ls repository/locks")) == ("", locks)

    server.kill()
    for minutes, alerts in ((0, 0), (30, 0), (61, 1), (120, 1)):
        sites.ahead_s = 60 * minutes
        assert "demo: not pulled: site.repository:" in sites.pull("--due", 1)
        assert [alert.kind for alert in sites.alerts] == ["site-pull-failed"] * alerts
    sites.set_up()
    sites.pull("--due")
    assert (sites.state.pull.failure, sites.state.pull.is_alerted) == ("", False)
    assert [alert.kind for alert in sites.alerts] == ["site-pull-failed", "over"]
