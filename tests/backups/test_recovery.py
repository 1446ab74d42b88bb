"""Guests that are added from their backups: into a new cluster, and as a second guest."""

from __future__ import annotations

import functools
import itertools
import json
import os
import shlex
import time
from pathlib import Path
from xml.etree import ElementTree

import pytest

from kvmha import alert
from kvmha.actions.backup_store import cluster_records, store
from kvmha.actions.pools.folder_storage import FolderStorage
from kvmha.cluster.description import cluster_yaml, stored_description
from kvmha.cluster.state import cluster_source
from kvmha.features.backup import proof_schedule
from kvmha.features.restore import guest_restore
from kvmha.host import system_log
from kvmha.policy.sites.site import Replica, SiteState
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import pool_disks, site_records
from kvmha.tools.qemu.qemu_nbd import OpenImage
from tests import kills
from tests.backup_workplace import Workplace
from tests.lab import small_guests
from tests.zoo.animals import FOLDER
from tests.zoo.one_node import DESCRIPTION, Pacemaker

pytestmark = pytest.mark.covers(
    "kvmha/actions/backup_store/",
    "kvmha/actions/guest_config/",
    "kvmha/actions/guest_data/",
    "kvmha/features/backup/",
    "kvmha/features/restore/",
    "kvmha/tools/restic/",
)

POOLS = f"pools: [{{name: one, folder: {FOLDER}/one}}, {{name: two, folder: {FOLDER}/two}}]\n"

CARD = "<interface type='bridge'><source bridge='br0'/><model type='virtio'/><rom enabled='no'/></interface>"

REPOSITORY = f"--repository {FOLDER}/repository --password-file {FOLDER}/password"

ALL = "backup restore --all --confirm demo"

FIRMWARE = "/var/lib/libvirt/swtpm /var/lib/libvirt/qemu/nvram /var/lib/kvmha"


class Site:
    """A cluster with two pools, of which a fire leaves only the repository."""

    def __init__(self, node):
        self.node = node
        self.sh = node.sh
        self.sh("find . -mindepth 1 -delete")
        Workplace(node.folder)
        self.burn()

    def stop_all(self):
        self.sh("virsh list --uuid | xargs -r -n 1 virsh -q destroy")

    def burn(self, description=DESCRIPTION + POOLS, *, keeps_key=False):
        self.stop_all()
        self.sh(f"rm -rf one two *.qcow2 *.xml; find {FIRMWARE} -type f -delete || :; mkdir one two")
        self.node.pacemaker = Pacemaker()
        stored_description.write(self.node.pacemaker.root, description)
        if not keeps_key:
            self.node.write("/etc/corosync/authkey", os.urandom(16))

    def kvmha(self, line, code=0):
        done = self.node.kvmha(shlex.split(line))
        assert done.rc == code, done.out + done.err
        return json.loads(done.out) if "--json" in line else done.out + done.err

    def add(self, name, fields="", devices=CARD, **more):
        """Add a guest whose disk has its name at 5 MiB, and zeros elsewhere."""
        self.sh(f"truncate -s 12M raw; printf {name} | dd of=raw bs=1M seek=5 conv=notrunc status=none")
        self.sh(f"qemu-img convert -O qcow2 raw {name}.qcow2; rm raw")
        xml = small_guests.definition(name, f"{FOLDER}/{name}.qcow2", devices, **more)
        (self.node.folder / f"{name}.xml").write_text(xml)
        self.kvmha(f"guest add {FOLDER}/{name}.xml options.force_stop=true {fields}")

    def definition(self, name):
        return ElementTree.fromstring(self.kvmha(f"guest show {name} --xml"))

    def identity(self, name):
        domain = self.definition(name)
        return {domain.findtext("uuid"), *(mac.get("address") for mac in domain.iter("mac"))}

    def read(self, name, target="vda"):
        (source,) = (row["source"] for row in self.kvmha(f"disk list {name} --json") if row["target"] == target)
        self.sh(f"qemu-img convert -U -O raw {source} seen.raw")
        return (self.node.folder / "seen.raw").read_bytes()

    def has_data(self, name, origin=""):
        return self.read(name) == (bytes(5 << 20) + (origin or name).encode()).ljust(12 << 20, b"\0")

    def described(self, name):
        return next(each for each in stored_description.read(self.live).guests if each.name == name)

    @property
    def live(self):
        return self.node.pacemaker.configuration

    @property
    def running(self):
        return sorted(self.sh("virsh list --name").split())

    def state(self):
        return cib.format_tree(self.node.pacemaker.root), self.sh("find one two repository -type f | sort")


@pytest.fixture
def site(node, monkeypatch):
    monkeypatch.setattr(cluster_source, "gather_live_snapshot", lambda host: node.pacemaker.snapshot(host))
    monkeypatch.setattr(proof_schedule, "prove_due_backup", lambda _host: None)
    monkeypatch.setattr(system_log, "write", lambda _tag, _text, **_how: None)
    monkeypatch.setattr(alert, "send", lambda _host, _each, seconds: None)
    # n2 is off, so it cannot show that it has the pools' folders too.
    monkeypatch.setattr(FolderStorage, "_refuse_unshared", lambda *_: None)
    site = Site(node)
    yield site
    site.stop_all()


def test_a_new_cluster_gets_all_guests_back_and_goes_on_with_their_backups(site):
    site.add("books", "priority=20 shutdown_time=300 backup.every=2h service.probe=tcp://10.77.0.51:22")
    site.add("articles", "prefers=n1 apart_from=books")
    site.add("outdated")
    site.kvmha("backup run outdated articles")
    site.kvmha("guest remove outdated --confirm outdated")
    site.kvmha("guest stop articles")
    site.kvmha("guest set books memory=48")
    site.add("new1", "--stopped")
    site.kvmha("backup run books")
    before = {name: (site.identity(name), site.described(name)) for name in ("books", "articles")}
    site.burn()
    listed = site.kvmha(f"backup list {REPOSITORY} --json")
    states = {"articles": "stopped", "books": "", "new1": "no backup", "outdated": "removed"}
    assert {row["guest"]: row["state"] for row in listed} == states
    description = site.kvmha(f"backup describe {REPOSITORY}")
    assert cluster_yaml.parse(description, "it") == cluster_yaml.parse(DESCRIPTION + POOLS, "it")

    results = [(row["guest"], row["result"], row["node"]) for row in site.kvmha(f"{ALL} --json")["guests"]]
    left_out = [("new1", "left out", ""), ("outdated", "left out", "")]
    assert results == [("books", "added", "n1"), ("articles", "added", ""), *left_out]
    assert {name: (site.identity(name), site.described(name)) for name in before} == before
    assert (site.running, site.has_data("books"), site.has_data("articles")) == (["books"], True, True)
    assert site.definition("books").findtext("memory") == "48"
    assert "10.77.0.51" in site.described("books").service.probe
    site.kvmha("backup run books")
    assert [row["is_protected"] for row in site.kvmha("backup list books --json")] == [True, False]


@pytest.mark.slow
def test_a_second_guest_has_the_old_data_and_does_not_answer_for_the_first(site):
    site.add("phoenix", "priority=20 shutdown_time=300 service.probe=tcp://10.77.0.51:22")
    site.kvmha("backup run phoenix")
    assert "stays stopped, as it would answer at the addresses of phoenix" in site.kvmha(
        "backup restore phoenix --new a"
    )
    command = "backup restore phoenix --new b pool=two network=none prefers=n1"
    assert "b: restored, running on n1" in site.kvmha(command)
    assert "b: is there already, running on n1" in site.kvmha(command)
    assert (site.running, site.has_data("a", "phoenix"), site.has_data("b", "phoenix")) == (
        ["b", "phoenix"],
        True,
        True,
    )
    assert len(site.identity("a") | site.identity("b") | site.identity("phoenix")) == 5
    second = site.described("b")
    assert (second.priority, second.service, second.shutdown_time, second.prefers) == (None, None, 300, "n1")

    # The disk of b returns to its own pool.
    site.kvmha("backup run b")
    site.kvmha("guest remove b --confirm b")
    assert "--add adds it" in site.kvmha("backup restore b --confirm b", code=2)
    assert "not confirmed" in site.kvmha("backup restore b --add", code=2)
    assert site.kvmha("backup restore b --add --confirm b --json")["disks"]["vda"].startswith(f"{FOLDER}/two/")


@pytest.mark.slow
def test_a_standby_adds_no_guest_that_it_has_a_replica_of_and_trusts_no_pulled_backup(site, monkeypatch):
    site.add("phoenix", devices=f"<serial type='file'><source path='{FOLDER}/serial.log'/></serial>")
    with monkeypatch.context() as patch:
        patch.setattr(store, "confirm_backup", functools.partial(store.confirm_backup, pulled_at=time.time()))
        site.kvmha("backup run phoenix")
    site.burn(f"{DESCRIPTION}{POOLS}site: {{of: paris, repository: /srv/paris}}\n")
    site_records.write(site.node.pacemaker.root, SiteState(replicas={"phoenix": Replica(guest="phoenix", uuid="u")}))
    before = site.state()
    assert "no such guest" in site.kvmha("backup restore --confirm phoenix phoenix", code=2)
    assert "the guest may run at its home" in site.kvmha("backup restore phoenix --add --confirm phoenix", code=2)
    assert "the guest may run at its home" in site.kvmha(ALL, code=1)
    assert site.state() == before
    assert "as it depends on the old host" in site.kvmha("backup restore phoenix --new a --stopped")
    assert site.definition("a").find("devices/serial/source") is None


@pytest.mark.slow
def test_bad_input_and_a_dry_run_change_nothing(site):
    site.add("phoenix")
    site.kvmha("backup run phoenix")
    before = site.state()
    for words, message in (
        ("", "give either the name of a guest"),
        ("phoenix --all", "give either the name of a guest"),
        ("--all --id abcd", "--id: cannot be used with --all"),
        ("phoenix --new a --disk vda", "--disk: cannot be used with --new"),
        ("phoenix --new phoenix", "the cluster has it already"),
        ("phoenix --new a/b", "not a guest's name"),
        ("phoenix --new ''", "not a guest's name"),
        ("phoenix --new a pool=three", "no such pool: three"),
        ("--all pool=three", "no such pool: three"),
        ("phoenix --new a network=br/0", "network: not valid"),
        ("phoenix --new a network=br9", "n1 has no"),
        ("phoenix --new a priority=high", "priority: not valid"),
        ("phoenix --new a colour=red", "no such field: colour"),
        ("--all priority=high", "priority: not valid"),
        ("web9 --new a", "web9: no backup"),
        ("phoenix --add pool=one", "the cluster has it"),
        ("phoenix --stopped", "--stopped: only for a guest that is added"),
        ("--all --at 2001-01-01", "no backup to restore"),
    ):
        assert message in site.kvmha(f"backup restore {words}", code=2), words
    assert "a: would be restored" in site.kvmha("backup restore phoenix --new a --dry-run")
    assert site.state() == before
    site.burn()
    before = site.state()
    assert "not confirmed" in site.kvmha("backup restore --all", code=2)
    assert "phoenix: would be restored" in site.kvmha("backup restore --all --dry-run")
    assert site.state() == before


@pytest.mark.slow
def test_uefi_variables_and_the_tpm_come_back(site):
    site.add("win1", devices=small_guests.TPM, is_uefi=True)
    site.kvmha("backup run win1")
    site.kvmha(f"backup restore win1 --as {FOLDER}/files")
    site.burn()
    site.kvmha(f"{ALL} --stopped")
    assert "its TPM is a copy of that of win1" in site.kvmha("backup restore win1 --new win2 --stopped")
    for name in ("win1", "win2"):
        site.kvmha(f"backup run {name}")
        site.kvmha(f"backup restore {name} --as {FOLDER}/{name}")
        site.sh(f"cmp files/nvram {name}/nvram; cmp files/tpm2-00.permall {name}/tpm2-00.permall")
        site.kvmha(f"guest start {name}")
    assert site.definition("win1").findtext("uuid") == small_guests.uuid_of("win1")


@pytest.mark.slow
def test_a_guest_comes_back_after_the_one_that_it_names_whatever_their_priorities(site):
    site.add("b")
    site.add("a", "priority=9 after=b")
    site.kvmha("backup run --all")
    site.burn(keeps_key=True)
    site.kvmha(ALL)
    assert (site.described("a").after, site.described("b").after) == (("b",), ())


@pytest.mark.slow
def test_the_failure_of_one_guest_stops_no_other_and_the_timer_does_no_harm(site):
    """The new cluster has the key of the old one, so its backups look the same."""
    site.sh("ip link add br7 type bridge")
    site.add("b")
    site.add("a", "priority=9 never_with=b", devices=CARD.replace("br0", "br7"))
    site.add("c", "priority=10 apart_from=b")
    site.kvmha("backup run --all")
    site.burn(keeps_key=True)
    site.sh("ip link delete br7")
    assert "not restored: a " in site.kvmha(ALL, code=1)
    assert site.running == ["b", "c"]
    old = {row["id"] for name in "abc" for row in site.kvmha(f"backup list {name} --json")}
    site.kvmha("backup run --due")
    site.kvmha("backup run b")
    assert old < {row["id"] for name in "abc" for row in site.kvmha(f"backup list {name} --json")}
    said = site.kvmha(f"{ALL} network=br7:br0")
    assert ("b: is there already" in said, site.running, site.has_data("a")) == (True, ["a", "b", "c"], True)
    assert (site.described("a").never_with, site.described("b").apart_from) == (("b",), ("c",))


@pytest.mark.slow
def test_a_guest_that_the_new_cluster_has_from_the_old_description_is_not_taken_for_restored(site):
    site.add("phoenix")
    site.kvmha("backup run phoenix")
    site.burn(f"{DESCRIPTION}{POOLS}guests: [{{name: phoenix, config: /etc/kvmha/phoenix.xml}}]\n")
    assert "phoenix: is still in cluster.yaml, with its old definition or disks" in site.kvmha(ALL, code=1)
    site.burn()
    site.add("phoenix")
    before = site.state()
    assert (
        "phoenix: the cluster has this guest already, and it was not restored from this backup (remove the guest from"
        in site.kvmha(ALL, code=1)
    )
    assert site.state() == before
    site.kvmha("guest remove phoenix --confirm phoenix")
    assert "phoenix: restored, running on n1" in site.kvmha(ALL)


@pytest.mark.slow
def test_a_guest_comes_back_from_a_backup_of_the_first_format(site):
    site.sh(f"rm -r repository; tar -xzf {Path(__file__).with_name('old_repository.tar.gz')}")
    site.sh("qemu-img convert -O raw a.qcow2 a.raw; rm a.qcow2")
    assert "an older kvmha has made" in site.kvmha("backup describe", code=2)
    site.kvmha(f"{ALL} --stopped")
    for target, name in (("vda", "a.raw"), ("vdb", "b.raw")):
        assert site.read("web1", target) == (site.node.folder / name).read_bytes()
    site.kvmha("backup run web1")
    # The agent would see the web1 of a lab on this machine.
    site.kvmha("guest rename web1 phoenix")
    site.kvmha("guest remove phoenix --confirm phoenix")
    assert "phoenix: restored, running on n1" in site.kvmha(
        "backup restore phoenix --add --confirm phoenix options.force_stop=true"
    )
    assert site.running == ["phoenix"]


@pytest.mark.slow
def test_a_restore_that_is_killed_after_any_step_continues(site, monkeypatch):
    site.add("phoenix", devices=small_guests.TPM)
    site.kvmha("backup run phoenix")
    for number in itertools.count(1):
        site.burn()
        if not kill_after(site, monkeypatch, number):
            break
        assert site.running == []
        site.kvmha(ALL)
        disks = [(disk.state, disk.work) for disk in pool_disks.read(site.live).values()]
        assert (disks, len(site.sh("ls one").split())) == ([("ready", "")], 1), number
        assert (site.running, site.has_data("phoenix")) == (["phoenix"], True), number
        assert cluster_records.read(site.node).backups["phoenix"].at
    assert number > 7


def kill_after(site, monkeypatch, number):
    """Kill the restore after so many changes; tell whether it got that far."""
    writes = (
        (OpenImage, "write_if_other"), (guest_restore.arrival_files, "install_firmware"),
        (guest_restore, "protect_backup"),
    )  # fmt: skip
    watched = [(site.node, "run", kills.first_of("--patch", "create"))]
    watched += [(owner, name, lambda _arguments: "write") for owner, name in writes]
    return kills.after_steps(monkeypatch, watched, lambda: site.kvmha(ALL), kills.kill_at(number))
