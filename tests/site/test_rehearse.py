"""kvmha site rehearse: copies of the replicas really boot and answer, and the replicas stay as they are."""

from __future__ import annotations

import json
import os
import signal
import time
from pathlib import Path

import pytest

from kvmha.actions.pools.folder_storage import FolderStorage
from kvmha.actions.sandbox import copy_boot
from kvmha.actions.sandbox.copy_group import CopyGroup
from kvmha.cluster.description import stored_description
from kvmha.errors import UserError
from kvmha.features.site import rehearsal
from kvmha.features.site.pull_disks import DiskUpdate
from kvmha.policy.backups.backup_records import ANSWERS, BOOTED, FAILED
from kvmha.policy.sites.site import TAKEN
from kvmha.store import blocks
from kvmha.store.files import REHEARSAL_LOCKS, SITE_YAML
from kvmha.tools.linux import capacity
from kvmha.tools.pacemaker.cib import own_properties
from tests.backups.linux_guests import after_answer_of, back_up, find_leftovers, in_background, wait_until
from tests.site.two_sites import SITE
from tests.zoo.animals import FOLDER, POOLS
from tests.zoo.one_node import DESCRIPTION

pytestmark = pytest.mark.covers("kvmha/actions/backup_store/", "kvmha/actions/sandbox/", "kvmha/features/site/")


@pytest.fixture(autouse=True)
def _leave_nothing(node, sites, monkeypatch):
    monkeypatch.setattr(copy_boot, "STEADY_S", 1.0)
    yield
    assert find_leftovers(node) == []


def describe_files(sites, folder="replicas"):
    """Return content and times of the replicas' files."""
    return sites.sh(f"sha256sum {folder}/*.qcow2; stat -c '%n %y %z %U' {folder}/*.qcow2")


def test_replicas_answer_together_without_their_home_and_stay_as_they_are(sites):
    web = f"ip address add 192.0.2.1/24 dev eth0; {after_answer_of('192.0.2.2')}"
    back_up(sites.workplace, "app1", web, probe="http://192.0.2.1/")
    back_up(sites.workplace, "db1", "ip address add 192.0.2.2/24 dev eth0", probe="tcp://192.0.2.2:80", priority=9)
    back_up(sites.workplace, "dmz1", bridges=("br7",))
    sites.pull(code=1)
    before = describe_files(sites)
    with sites.without("repository"):
        result = json.loads(sites.kvmha(f"site rehearse --report {FOLDER}/page.html --json", 1))
    assert describe_files(sites) == before
    assert [(row["guest"], row["result"]["service"]) for row in result["guests"]] == [
        ("db1", "tcp://192.0.2.2:80"), ("app1", "http://192.0.2.1/"), ("dmz1", ""),
    ]  # fmt: skip
    assert [sites.replica(name).rehearsal.state for name in ("db1", "app1", "dmz1")] == [ANSWERS, ANSWERS, FAILED]
    assert "br7" in sites.replica("dmz1").rehearsal.said
    assert 0 < sites.replica("app1").rehearsal.seconds < time.time() - sites.replica("app1").rehearsal.at
    page = (sites.folder / "page.html").read_text()
    assert Path(result["report"]).read_text() == page
    assert all(text in page for text in ("2 of 3", "http://192.0.2.1/ answered", "br7"))


@pytest.mark.slow(rare="the day on which the newest backup is of no use")
def test_an_earlier_point_is_started_from_the_repository_and_is_not_the_replica_s_result(sites):
    back_up(sites.workplace, "web1", "ip address add 192.0.2.1/24 dev eth0", probe="http://192.0.2.1/")
    sites.pull()
    good = sites.replica().backup
    back_up(sites.workplace, "web1", "ip address add 192.0.2.9/24 dev eth0", probe="http://192.0.2.9/")
    sites.pull()
    before = describe_files(sites)
    (row,) = json.loads(sites.kvmha(f"site rehearse web1 --id {good} --json"))["guests"]
    assert (row["backup"], row["result"]["service"]) == (good, "http://192.0.2.1/")
    assert (describe_files(sites), sites.replica().rehearsal) == (before, None)


@pytest.mark.slow
def test_an_interrupted_update_is_completed_and_a_probe_that_is_a_command_is_not_run(sites, mocker):
    sites.node.write(f"{FOLDER}/probe", f"#!/bin/sh\ntouch {FOLDER}/probed\n", 0o755)
    back_up(sites.workplace, "web1")
    sites.pull()
    back_up(sites.workplace, "web1", probe=f"{FOLDER}/probe", data=("new",))
    finish = mocker.patch.object(DiskUpdate, "finish", side_effect=KeyboardInterrupt)
    sites.pull(code=130)
    mocker.stop(finish)
    wanted = sites.replica().next_backup
    assert "would be completed first" in sites.kvmha("site rehearse --dry-run")
    assert (sites.replica().next_backup, sites.replica().rehearsal) == (wanted, None)
    with sites.without("repository"):
        assert "web1: booted from its site replica" in sites.kvmha("site rehearse")
    assert (sites.replica().backup, sites.replica().rehearsal.state) == (wanted, BOOTED)
    sites.sh(f"qemu-img compare web1.img {sites.replica().disks['vda'].name}; test ! -e probed")


@pytest.mark.slow
def test_what_cannot_be_rehearsed_is_refused_before_anything_starts(sites, mocker):
    assert "lyon: no site replica to rehearse" in sites.kvmha("site rehearse", 2)
    for name in ("web1", "db1"):
        back_up(sites.workplace, name)
    sites.pull()
    assert "web1: a copy would be started" in sites.kvmha("site rehearse --dry-run")
    assert "no such replica: web9" in sites.kvmha("site rehearse web9", 2)
    assert "--report: not a file" in sites.kvmha(f"site rehearse --report {FOLDER}", 2)
    with sites.without("replicas"):
        assert "web1: did not start from its site replica" in sites.kvmha("site rehearse --dry-run", 1)
    mocker.patch.object(capacity, "available_kib", return_value=40 << 10)
    assert "db1 (16 MiB), web1 (16 MiB): not enough capacity: the group needs" in sites.kvmha("site rehearse", 2)
    sites.standby.update("web1", state=TAKEN)
    assert "web1: cannot be rehearsed: it is switched" in sites.kvmha("site rehearse web1", 2)
    assert [replica.rehearsal for replica in sites.state.replicas.values()] == [None, None]


@pytest.mark.slow
@pytest.mark.parametrize("number", [0, signal.SIGSTOP, signal.SIGKILL])
def test_a_switch_does_not_wait_for_a_rehearsal(node, sites, number):
    """Not for one that hangs either, and one that was killed is no obstacle."""
    back_up(sites.workplace, "web1", probe="tcp://192.0.2.1:80")
    sites.pull()
    before = describe_files(sites)
    standby = sites.standby
    with in_background(node, "site rehearse") as (process, _output):
        wait_until(lambda: "web1-rehearsal" in node.sh("virsh list --state-running --name"))
        with pytest.raises(UserError, match="another command works"), standby.hold("web1"):
            pass
        process.send_signal(number)
        if number == signal.SIGKILL:
            process.wait(60)
        rehearsal.end_rehearsal(standby)
        with standby.hold("web1"):
            assert process.wait(60) in ((-signal.SIGKILL,) if number else (130, -signal.SIGKILL))
    assert ("n1: its rehearsal was ended" in sites.journal) == (number != signal.SIGKILL)
    assert (describe_files(sites), sites.replica().rehearsal, os.listdir(REHEARSAL_LOCKS.path)) == (before, None, [])


@pytest.mark.slow
def test_a_disk_that_is_taken_away_is_no_result(node, sites, mocker):
    """As when DRBD demotes the node."""
    back_up(sites.workplace, "web1", probe="tcp://192.0.2.1:80")
    sites.pull()
    boot = CopyGroup.boot

    def boot_without_server(group):
        node.sh(f"kill -s KILL $(pgrep --parent {os.getpid()} --exact qemu-nbd)")
        return boot(group)

    mocker.patch.object(CopyGroup, "boot", boot_without_server)
    assert "qemu-nbd has ended while a disk was in use" in sites.kvmha("site rehearse", 1)
    assert sites.replica().rehearsal is None


@pytest.mark.slow
def test_a_cluster_rehearses_the_replicas_of_its_pool(node, sites, monkeypatch):
    # n2 is off, so it cannot show that it has the pool's folder too.
    monkeypatch.setattr(FolderStorage, "_refuse_unshared", lambda *_: None)
    back_up(sites.workplace, "web1")
    node.remove(SITE_YAML.path)
    sites.sh("mkdir nas")
    site = SITE.format(of="demo", folder=FOLDER, repository=f"{FOLDER}/repository", site="", backup="")
    sections = site.partition("\n")[2].replace(f"folder: {FOLDER}/replicas", "pool: nas")
    nodes = DESCRIPTION.partition("backup:")[0].replace("demo", "lyon")
    stored_description.write(node.pacemaker.root, nodes + POOLS + sections)
    own_properties.write(node.pacemaker.root, blocks.Block(place="by-corosync", content=""), {"cluster-name": "lyon"})
    sites.pull()
    before = describe_files(sites, "nas")
    assert "web1: booted from its site replica" in sites.kvmha("site rehearse")
    assert (describe_files(sites, "nas"), sites.standby.find("web1").rehearsal.state) == (before, BOOTED)
    rehearsal.end_rehearsal(sites.standby)
