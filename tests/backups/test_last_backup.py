"""The last backup of a guest that leaves its site: on real libvirt, QEMU and restic, with the real agent."""

from __future__ import annotations

import contextlib
import os
import re
import threading
import time
import uuid

import pytest

from kvmha.actions.backup_store import cluster_records, store
from kvmha.actions.backup_store.stored_guest import read_stored_guest
from kvmha.cluster.description import stored_description
from kvmha.errors import UserError
from kvmha.features.backup import last_backup, machine_backup, run
from kvmha.features.backup.leaving_guest import LeavingGuest
from kvmha.host import CommandError, system_log
from kvmha.store.files import BACKUP_LOCK
from kvmha.tools.pacemaker.cib import kept_stopped
from tests import private_libvirt
from tests.backup_workplace import Workplace
from tests.backups.guest import DISK, format_of
from tests.backups.numbering_guest import format_sectors, parse_numbers
from tests.kills import Killed
from tests.lab.small_guests import TPM
from tests.zoo.animals import FOLDER
from tests.zoo.one_node import ADDRESS, DESCRIPTION, Pacemaker, loop_device

pytestmark = [
    pytest.mark.timeout(300),
    pytest.mark.covers(
        "kvmha/actions/backup_store/",
        "kvmha/actions/guest_data/",
        "kvmha/features/backup/",
        "kvmha/features/restore/",
        "kvmha/features/site/",
        "kvmha/tools/restic/",
    ),
]

NOTE = "site:lyon"

FILLED_MIB = 48


class Home:
    """ledger, in the played cluster or as a persistent domain."""

    def __init__(self, node, monkeypatch):
        self.node = node
        self.sh = node.sh
        self.patch = monkeypatch
        self.said = []
        self.journal = []
        self.sh("find . -mindepth 1 -delete")
        node.pacemaker, self.restic = Pacemaker(), Workplace(node.folder).restic
        node.write("/etc/corosync/authkey", os.urandom(16))
        self.settings = cluster_records.read_known(node).settings
        self.disks = {}
        monkeypatch.setattr("kvmha.cluster.state.cluster_source.gather_live_snapshot", self._snapshot)
        monkeypatch.setattr(system_log, "write", lambda _tag, text, **_how: self.journal.append(text))
        self.changes = {"stop_timeout_s": 120.0}
        """What the played cluster says of the guest."""

    def _snapshot(self, host):
        snapshot = self.node.pacemaker.snapshot(host)
        return snapshot.replace(resources=tuple(each.replace(**self.changes) for each in snapshot.resources))

    def define(self, *names, ticks=5, more=""):
        (self.node.folder / "boot.raw").write_bytes(format_sectors(ticks))
        text = ""
        for letter, name in zip("abc", names):
            kind = format_of(name)
            is_device = name.startswith("/dev/")
            if not is_device:
                self.sh(f"qemu-img create -q -f {kind} {name} 64M")
                self.sh(f"qemu-io -f {kind} -c 'write -q -P 7 0 {FILLED_MIB}M' {name}")
            self.sh(f"qemu-img convert -n -S 0 -f raw -O {kind} boot.raw {name}")
            source = f"dev='{name}'" if is_device else f"file='{FOLDER}/{name}'"
            text += DISK.format(kind="block" if is_device else "file", format=kind, source=source, target=f"vd{letter}")
            self.disks[f"vd{letter}"] = name
        xml = private_libvirt.DOMAIN.format(name="ledger", uuid=uuid.uuid4(), disks=text)
        self.node.write(f"{FOLDER}/ledger.xml", xml.replace("<devices>", f"{more}<devices>"))

    def add(self, *names, **how):
        self.define(*names, **how)
        self.kvmha(f"guest add {FOLDER}/ledger.xml")
        self.wait_for_boot(1)

    def add_domain(self, *names, **how):
        self.define(*names, **how)
        self.sh("virsh -q 'define ledger.xml; autostart ledger; start ledger'")
        self.wait_for_boot(1)

    def kvmha(self, line, code=0):
        done = self.node.kvmha(line.split())
        assert done.rc == code, done.out + done.err
        return done.out + done.err

    def numbers(self):
        name = self.disks["vda"]
        self.sh(f"qemu-img dd -U -f {format_of(name)} -O raw bs=512 count=2 if={name} of=numbers.raw")
        return parse_numbers((self.node.folder / "numbers.raw").read_bytes())

    def wait_for_boot(self, boots):
        assert any(self.numbers().boots == boots for _ in self.node.poll(120, 0.3)), self.numbers()

    def state(self):
        return self.sh("virsh -q domstate ledger 2>/dev/null || true").strip()

    def note(self):
        return kept_stopped.read_stop_note(self.node.pacemaker.root, "ledger")

    def back_up(self):
        return last_backup.back_up_anywhere(self.node, self.settings, "ledger", self.said.append)

    def leave(self):
        return last_backup.back_up_last(self.node, self.settings, "ledger", NOTE, self.said.append)

    def back_up_domain(self, *, is_last):
        return machine_backup.back_up_domain(self.node, self.settings, "ledger", is_last=is_last, say=self.said.append)

    def read_mib(self):
        return int(re.findall(r"backed up: (\d+) MiB read", "\n".join(self.journal))[-1])

    def require_same(self, backup):
        """See that the guest has shut down cleanly, and that a backup has what its disks have."""
        assert self.state() in ("", "shut off")
        assert self.numbers().is_clean
        self.kvmha(f"backup restore ledger --id {backup.id} --as {FOLDER}/restored")
        for target, name in self.disks.items():
            self.sh(f"qemu-img compare -q -f raw -F {format_of(name)} restored/{target}.img {name}")
        self.sh("rm -r restored")

    @contextlib.contextmanager
    def after(self, owner, name, act):
        """Do something once, when a function has returned."""
        real = getattr(owner, name)
        acts = [act]

        def both(*words, **more):
            result = real(*words, **more)
            while acts:
                acts.pop()()
            return result

        with self.patch.context() as patch:
            patch.setattr(owner, name, both)
            yield patch
        assert not acts

    def kill_after(self, owner, name, command):
        def die():
            patch.setattr(LeavingGuest, "resume", lambda _self: None)
            raise Killed

        with self.after(owner, name, die) as patch, pytest.raises(Killed):
            command()


@pytest.fixture
def home(node, monkeypatch):
    yield Home(node, monkeypatch)
    node.sh("virsh -q destroy ledger || true; virsh -q undefine --nvram --checkpoints-metadata ledger || true")
    node.sh("rm -rf /run/kvmha/VirtualDomain*")


def test_a_guest_leaves_with_all_that_it_has_written_and_comes_back(home):
    home.add("a.qcow2", "b.raw")
    home.back_up()
    assert home.read_mib() >= 2 * FILLED_MIB
    last = home.leave()
    assert home.read_mib() <= 16
    assert home.note() == NOTE
    home.require_same(last)
    assert home.leave() == last

    refused = home.kvmha("guest start ledger", code=2)
    assert "has left for another site (kvmha site back ledger at the standby" in refused
    assert "runs twice" in refused
    for line in ("guest restart ledger", "backup restore ledger --confirm ledger", "snapshot create ledger"):
        done = home.node.kvmha(line.split())
        assert done.rc != 0
        assert "has left for another site" in done.err
    assert (home.note(), home.state()) == (NOTE, "")

    last_backup.give_back(home.node, "ledger")
    home.node.pacemaker.settle()
    home.wait_for_boot(2)


def test_a_domain_leaves_a_single_machine(home):
    home.add_domain("a.qcow2")
    home.back_up_domain(is_last=False)
    costs = []
    home.patch.setattr(
        machine_backup, "store_view", lambda *a, **k: costs.append(store.store_view(*a, **k)) or costs[-1]
    )
    last = home.back_up_domain(is_last=True)
    assert costs[0][1].bytes_read <= 12 << 20
    assert home.sh("virsh -q list --all --name --no-autostart").split() == ["ledger"]
    home.require_same(last)
    assert read_stored_guest(home.node, home.restic, last).backup.uuid in home.sh("virsh domuuid ledger")
    assert home.back_up_domain(is_last=True) == last

    home.sh("qemu-io -c 'write -q -P 9 20M 1M' a.qcow2")
    home.require_same(home.back_up_domain(is_last=True))


@pytest.mark.slow
def test_a_block_device_and_a_guest_that_may_not_reboot(home):
    with loop_device(home.node.folder) as device:
        try:
            home.add(device, more="<on_reboot>destroy</on_reboot>")
            home.back_up()
            last = home.leave()
            home.require_same(last)
            assert not any("is stopped" in line for line in home.said)
            assert "<on_reboot>destroy<" in read_stored_guest(home.node, home.restic, last).definition
        finally:
            home.sh("virsh -q destroy ledger || true")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("owner", "name", "is_quick"),
    [
        (LeavingGuest, "_shut_down", True),
        (run, "back_up_guest", True),
        (last_backup, "_keep_stopped", False),
        (last_backup, "_wait_for_stop", False),
    ],
)
def test_a_killed_command_is_continued(home, owner, name, is_quick):
    home.add("a.raw")
    home.back_up()
    home.kill_after(owner, name, home.leave)
    home.require_same(home.leave())
    assert home.numbers().boots == 1
    assert home.read_mib() <= 12 or not is_quick


@pytest.mark.slow
def test_a_killed_command_is_undone(home):
    home.add("a.raw")
    home.kill_after(run, "back_up_guest", home.leave)
    assert home.state() == "paused"
    assert "paused by an administrator" in home.node.pacemaker.call_agent("ledger", "monitor", code=190)
    last_backup.give_back(home.node, "ledger")
    home.wait_for_boot(2)


@pytest.mark.slow
def test_a_guest_is_not_migrated_while_it_is_paused(home):
    home.add("a.raw")
    home.kill_after(LeavingGuest, "_shut_down", home.leave)
    pacemaker = home.node.pacemaker
    pacemaker.running["ledger"] = {**pacemaker.running["ledger"], "CRM_meta_migrate_target": ADDRESS}
    # No libvirt listens there, so the guest stays where it can be seen.
    pacemaker.running["ledger"]["remoteuri"] = "qemu+tcp://%n/system"
    pacemaker.call_agent("ledger", "migrate_to", code=1)
    home.wait_for_boot(2)


@pytest.mark.slow
def test_a_killed_backup_of_a_domain_is_undone_or_continued(home):
    home.add_domain("a.qcow2")
    home.kill_after(machine_backup, "store_view", lambda: home.back_up_domain(is_last=True))
    machine_backup.resume_domain(home.node, "ledger", home.sh("virsh domuuid ledger").strip())
    home.wait_for_boot(2)
    home.kill_after(machine_backup, "store_view", lambda: home.back_up_domain(is_last=True))
    home.require_same(home.back_up_domain(is_last=True))


@pytest.mark.slow
def test_a_guest_that_runs_during_or_after_its_backup_is_noticed(home):
    home.add("a.raw")

    def boot(boots):
        home.sh("virsh -q resume ledger")
        home.wait_for_boot(boots)

    with (
        home.after(run, "back_up_guest", lambda: (boot(2), home.sh("virsh -q suspend ledger"))),
        pytest.raises(CommandError, match="was resumed, moved or stopped during its final backup"),
    ):
        home.leave()
    assert (home.note(), home.state()) == ("", "running")
    with home.after(last_backup, "_keep_stopped", lambda: boot(3)):
        home.require_same(home.leave())


@pytest.mark.slow
def test_a_guest_boots_again_if_its_backup_fails(home):
    home.add("a.raw")
    home.back_up()
    with (
        home.after(LeavingGuest, "_shut_down", lambda: home.sh("mv repository away")),
        pytest.raises(CommandError, match="ledger: not backed up: "),
    ):
        home.leave()
    home.wait_for_boot(2)
    assert home.note() == ""


@pytest.mark.slow
def test_no_power_is_cut_of_a_guest_that_does_not_shut_down_in_time(home):
    home.add("a.raw", ticks=8 * 18)
    home.changes["stop_timeout_s"] = 2.0
    with pytest.raises(CommandError, match="ledger: not backed up: has not shut down within 2 s"):
        home.leave()
    assert (home.note(), home.state()) == ("", "running")
    home.wait_for_boot(2)


@pytest.mark.slow
def test_the_monitor_takes_the_shutdown_for_no_failure(home):
    home.add("a.raw")
    pacemaker = home.node.pacemaker
    pacemaker.running["ledger"] = {**pacemaker.running["ledger"], "on_paused": "failed"}
    with home.after(LeavingGuest, "_shut_down", lambda: pacemaker.call_agent("ledger", "monitor")):
        home.require_same(home.leave())


@pytest.mark.slow
def test_what_is_against_it_changes_nothing(home):
    home.add("a.raw")
    home.sh("virsh -q suspend ledger")
    with pytest.raises(UserError, match=r"is paused \(user\), so it cannot shut down"):
        home.leave()
    last_backup.give_back(home.node, "ledger")
    assert home.state() == "paused"
    home.sh("virsh -q resume ledger")
    home.changes["is_managed"] = False
    with pytest.raises(UserError, match="not managed by the cluster"):
        home.leave()
    del home.changes["is_managed"]
    kept_stopped.stop_resources(home.node.pacemaker.root, ["ledger"], note="vda")
    with pytest.raises(UserError, match="vda may be half written by a restore"):
        home.leave()
    last_backup.give_back(home.node, "ledger")
    assert home.note() == "vda"
    assert not home.restic.snapshots()


@pytest.mark.slow
def test_it_waits_for_another_backup_of_the_node(home):
    home.add("a.raw")
    lock = home.node.lock(BACKUP_LOCK.path, timeout=0.0)
    states = []
    threading.Timer(5.0, lambda: (states.append(home.numbers().is_clean), home.node.unlock(lock))).start()
    home.require_same(home.leave())
    assert states == [0]
    assert "ledger: waiting for the end of other backup work on n1" in home.said


@pytest.mark.slow
def test_a_stopped_guest_leaves_and_only_a_lost_standby_is_overridden(home):
    home.add("a.qcow2")
    home.kvmha("guest stop ledger")
    home.require_same(home.leave())
    home.require_same(home.back_up())
    last_backup.give_back(home.node, "ledger")
    home.node.pacemaker.settle()
    assert (home.note(), home.state()) == ("", "")

    home.leave()
    stored_description.write(home.node.pacemaker.root, f"{DESCRIPTION}site: {{standby: lyon, hosts: [b1]}}\n")
    assert "kvmha site back ledger --lost here" in home.kvmha("guest start ledger --override", code=2)
    stored_description.write(home.node.pacemaker.root, DESCRIPTION)
    home.kvmha("guest start ledger --override")
    home.wait_for_boot(2)


@pytest.mark.slow
def test_a_backup_is_dated_before_what_it_shows(home):
    home.add("a.raw")
    begun = []
    with home.after(run, "make_files", lambda: (begun.append(time.time()), time.sleep(1))):
        assert home.back_up().at < begun[0]


@pytest.mark.slow
def test_a_guest_on_a_new_disk_stores_only_what_differs_and_its_tpm(home):
    home.define("a.qcow2")
    home.sh("head -c 32M /dev/urandom > random; qemu-io -c 'write -q -s random 8M 32M' a.qcow2")
    home.sh(f'sed -i "s|</devices>|{TPM}&|" ledger.xml; virsh -q define ledger.xml')
    assert home.back_up_domain(is_last=False).bytes_stored > 32 << 20
    home.sh("qemu-img convert -O qcow2 a.qcow2 new.qcow2; mv new.qcow2 a.qcow2; virsh -q start ledger")
    home.wait_for_boot(1)
    assert home.back_up_domain(is_last=False).bytes_stored < 8 << 20
    last = home.back_up_domain(is_last=True)
    home.require_same(last)
    assert read_stored_guest(home.node, home.restic, last).files["tpm2-00.permall"]
