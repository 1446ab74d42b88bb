"""Disks that move while a guest runs: the definition that the cluster keeps follows them, and nothing else."""

from __future__ import annotations

import os
import re
from functools import partial

import pytest

from kvmha.host import CommandTimeout
from kvmha.ocf import codes
from kvmha.policy.guests.guest_state import RESUMED_FILE
from kvmha.storage import definition_copies, left_disks
from kvmha.store import blocks
from kvmha.store.files import LEFT_DISKS
from kvmha.tools.pacemaker import attrd_updater, cib
from kvmha.tools.pacemaker.cib import guest_definitions as cib_definitions
from kvmha.tools.pacemaker.guest_definitions import StoredDefinition
from kvmha.tools.qemu.qemu_process import DEFINITIONS_FOLDER, STATUS_FOLDER
from tests.fakes import REFUSES, FakeHost, FakeLibvirt
from tests.unit.resources.virtual_domain.calls import REMEMBERED, UUID, call, definition, reason
from tests.unit.resources.virtual_domain.test_cluster_definition import GIVEN, NO_ANSWER, QUERY
from tests.unit.resources.virtual_domain.test_migrate_to import call as call_migration
from tests.unit.resources.virtual_domain.test_migrate_to import target

__all__ = ["target"]

BASE = "/srv/vm/web1.qcow2"
OVERLAY = "/srv/vm/web1.backup1"
COPY = "/ssd/web1.qcow2"
OTHER = "/srv/new.qcow2"
DRAFTS = [f"/run/kvmha/cib-{os.getpid()}-{label}.xml" for label in ("before", "after")]
PATCH = ("cibadmin", "--patch", "--xml-pipe")


def disk(path=BASE, target="vda", more=""):
    return f"<disk type='file' device='disk'><source file='{path}' index='1'/>{more}<target dev='{target}'/></disk>"


DATA = disk("/srv/vm/data.qcow2", "vdc")


class Configuration:
    """The cluster's configuration: queried, and changed by patches."""

    def __init__(self, host):
        self.host = host
        self.root = cib.parse_tree("<cib epoch='1' num_updates='0' admin_epoch='0'><configuration/></cib>")
        self.patches = 0
        self.write(StoredDefinition(xml=definition(more=f"<devices>{disk()}{DATA}</devices>"), changed_by="root"))
        host.commands[QUERY] = self.block
        host.commands["cibadmin", "--query"] = lambda: cib.format_tree(self.root)
        host.commands["crm_diff", "--original", DRAFTS[0], "--new", DRAFTS[1]] = self.diff
        host.commands[PATCH] = self.patch

    def write(self, stored):
        cib_definitions.write(self.root, {"web1": stored} if stored else {})

    def edit(self, old, new):
        self.write(self.kept.replace(xml=self.kept.xml.replace(old, new)))

    @property
    def kept(self):
        return cib_definitions.read(self.root)["web1"]

    def block(self):
        block = self.root.find(f".//cluster_property_set[@id='{blocks.DEFINITIONS.place}']")
        return cib.format_tree(block) if block is not None else (105, "", "No such device or address")

    def diff(self):
        self.draft = self.host.read(DRAFTS[1])
        return 1, "a patch", ""

    def patch(self):
        self.root = cib.parse_tree(self.draft)
        self.patches += 1


@pytest.fixture
def configuration(host):
    return Configuration(host)


@pytest.fixture
def run(host, libvirt):
    """Return a function that lets the guest run on some disks."""

    def on(*disks):
        guest = libvirt.guests[0] if libvirt.guests else libvirt.run_guest()
        libvirt.put_state(guest, "running", "booted")
        path = f"{STATUS_FOLDER}/web1.xml"
        devices = f"<devices>{''.join(disks)}</devices>"
        host.files[path] = host.files[path].replace(b"<domain type='kvm'>", f"<domain type='kvm'>{devices}".encode())
        guest.xml = definition(more=devices)

    return on


@pytest.fixture
def started(host, libvirt, configuration, run, monkeypatch):
    """Have a guest that the cluster started from its definition."""
    host.files.update({BASE: b"", "/srv/vm/data.qcow2": b""})
    create = FakeLibvirt.create

    def create_with_disks(self, xml):
        create(self, xml)
        run(disk(), DATA)

    monkeypatch.setattr(FakeLibvirt, "create", create_with_disks)
    assert call(host, "start", GIVEN) == codes.SUCCESS
    assert monitor(host) == codes.SUCCESS
    assert configuration.patches == 0


def monitor(host, **params):
    return call(host, "monitor", {**GIVEN, **params}, interval=10.0)


def test_a_disk_that_moves_while_only_copies_are_left_is_stored_again(host, started, configuration, run, mocker):
    copied = definition_copies.CopiedDefinition(stored=configuration.kept, seen_in=(0, 1))
    mocker.patch.object(definition_copies, "query", return_value=definition_copies.NodeCopy(guests={"web1": copied}))
    configuration.write(None)
    run(disk(OVERLAY), DATA)
    assert monitor(host) == codes.SUCCESS
    assert OVERLAY in configuration.kept.xml


def test_without_a_copy_the_old_disk_is_marked_against_those_of_other_nodes(host, started, configuration, run, mocker):
    mocker.patch.object(attrd_updater, "write")
    copied = configuration.kept
    configuration.write(None)
    run(disk(OVERLAY), DATA)
    monitor(host)
    host.remove(LEFT_DISKS.path)
    assert [mark.source for mark in left_disks.find_newer(host, copied)] == [BASE]


@pytest.mark.parametrize("path", [OVERLAY, COPY], ids=["snapshot", "copy"])
def test_the_definition_follows_a_disk_once(host, started, configuration, run, log, path):
    before = configuration.kept
    run(disk(path), DATA)
    for _ in range(2):
        assert monitor(host) == codes.SUCCESS
    kept = configuration.kept
    assert f'file="{path}"' in kept.xml
    assert "/srv/vm/data.qcow2" in kept.xml
    assert BASE not in kept.xml
    assert (kept.revision, kept.changed_by) == (before.revision + 1, "VirtualDomain monitor")
    assert configuration.patches == 1
    assert sum(f"vda is {path} now, and was {BASE}" in line for line in log) == 1


def test_a_snapshot_that_was_merged_again_is_followed_back(host, started, configuration, run):
    run(disk(OVERLAY), DATA)
    assert monitor(host) == codes.SUCCESS
    merging = f"<mirror type='file' job='active-commit'><source file='{BASE}'/></mirror>"
    run(disk(OVERLAY, more=merging), DATA)
    assert monitor(host) == codes.SUCCESS
    assert OVERLAY in configuration.kept.xml
    run(disk(), DATA)
    assert monitor(host) == codes.SUCCESS
    assert f'file="{BASE}"' in configuration.kept.xml


def test_a_disk_is_followed_while_another_parameter_is_wrong(host, started, configuration, run, capfd):
    assert call(host, "reload-agent", {**GIVEN, "migrateport": "x"}) == codes.SUCCESS
    run(disk(OVERLAY), DATA)
    assert monitor(host, migrateport="x") == codes.DEGRADED
    assert "migrateport" in reason(capfd)
    assert OVERLAY in configuration.kept.xml


@pytest.mark.parametrize("disks", [(disk(), DATA, disk(COPY, "vdb")), (disk(),)], ids=["attached", "detached"])
def test_a_disk_that_comes_or_goes_is_reported_and_changes_nothing(host, started, configuration, run, disks, capfd):
    run(*disks)
    for _ in range(2):
        assert monitor(host) == codes.DEGRADED
        assert re.search(r"a restart would (de|at)tach it.*\(kvmha guest take web1 keeps what runs\)", reason(capfd))
    assert configuration.patches == 0


def test_a_disk_that_was_edited_for_the_next_start_stays_as_edited(host, started, configuration, run, capfd):
    configuration.edit(BASE, OTHER)
    assert monitor(host) == codes.SUCCESS
    run(disk(OVERLAY), DATA)
    for _ in range(2):
        assert monitor(host) == codes.DEGRADED
        assert reason(capfd) == (
            f"web1: vda is {OVERLAY}, the cluster's definition says {OTHER}: a restart would go to that (kvmha guest "
            "take web1 keeps what runs)"
        )
    assert configuration.patches == 0
    configuration.edit(OTHER, OVERLAY)
    assert monitor(host) == codes.SUCCESS


def test_a_guest_that_arrived_with_other_disks_is_told_and_not_guessed_at(host, configuration, run, capfd):
    run(disk(OVERLAY), DATA)
    host.files[REMEMBERED] = f"source=web1\nname=web1\nuuid={UUID}\n".encode()
    assert monitor(host) == codes.DEGRADED
    assert "kvmha guest take web1" in reason(capfd)
    assert configuration.patches == 0


FAULTS = {
    "no-answer": (QUERY, NO_ANSWER, "cannot compare its disks with the cluster's definition: "),
    "hangs": (QUERY, CommandTimeout, "cannot compare its disks with the cluster's definition: "),
    "not-written": (PATCH, NO_ANSWER, f"vda is {OVERLAY}, the cluster's definition says {BASE}, and cannot be changed"),
}


@pytest.mark.parametrize(("command", "answer", "message"), FAULTS.values(), ids=FAULTS)
def test_what_could_not_be_written_is_told_and_tried_again(
    host, started, configuration, run, command, answer, message, capfd
):
    right = host.commands[command]
    run(disk(OVERLAY), DATA)
    host.commands[command] = answer
    for _ in range(2):
        assert monitor(host) == codes.DEGRADED
        assert reason(capfd).startswith(f"web1: {message}")
    host.commands[command] = right
    assert monitor(host) == codes.SUCCESS
    assert OVERLAY in configuration.kept.xml


def test_a_libvirt_that_does_not_show_the_guest_changes_nothing(host, libvirt, started, configuration, run, capfd):
    run(disk(OVERLAY), DATA)
    libvirt.trouble["live_definition"] = REFUSES
    assert monitor(host) == codes.DEGRADED
    assert "cannot be changed" in reason(capfd)
    assert BASE in configuration.kept.xml


def test_a_definition_that_is_edited_at_the_same_time_is_not_overwritten(
    host, started, configuration, run, monkeypatch, capfd
):
    live = FakeLibvirt.live_definition

    def edited_meanwhile(self, guest):
        configuration.edit("<name>", "<!-- edited --><name>")
        monkeypatch.setattr(FakeLibvirt, "live_definition", live)
        return live(self, guest)

    monkeypatch.setattr(FakeLibvirt, "live_definition", edited_meanwhile)
    run(disk(OVERLAY), DATA)
    assert monitor(host) == codes.DEGRADED
    assert "was changed at the same time" in reason(capfd)
    assert monitor(host) == codes.SUCCESS
    assert "<!-- edited -->" in configuration.kept.xml
    assert OVERLAY in configuration.kept.xml


def test_a_stop_takes_over_what_no_monitor_has_seen(host, started, configuration, run):
    run(disk(OVERLAY), DATA)
    assert call(host, "stop", GIVEN) == codes.SUCCESS
    assert OVERLAY in configuration.kept.xml
    assert configuration.kept.changed_by == "VirtualDomain stop"


def test_a_stop_succeeds_though_the_configuration_does_not_answer(host, started, configuration, run):
    run(disk(OVERLAY), DATA)
    host.commands[QUERY] = CommandTimeout
    assert call(host, "stop", GIVEN) == codes.SUCCESS
    assert not host.processes


def test_a_move_takes_over_what_no_monitor_has_seen(host, started, configuration, run, target):
    run(disk(OVERLAY), DATA)
    assert call_migration(host, "migrate_to", config="", **GIVEN) == codes.SUCCESS
    assert OVERLAY in configuration.kept.xml


# -------------------------------------------------- a definition of libvirt's own


def test_a_definition_that_virsh_edit_left_is_told_until_it_has_gone(host, started, run, capfd):
    path = f"{DEFINITIONS_FOLDER}/web1.xml"
    host.files[path] = b"<domain/>"
    for _ in range(2):
        assert monitor(host) == codes.DEGRADED
        told = reason(capfd)
        assert told == (
            "web1: edited by virsh on this node only (kvmha guest take web1 keeps that, virsh undefine --keep-nvram "
            "web1 drops it)"
        )
        assert len(told) < 128
    assert call(host, "monitor", GIVEN) == codes.SUCCESS
    assert call(host, "monitor", {"domain": "web1"}, interval=10.0) == codes.SUCCESS
    host.remove(path)
    assert monitor(host) == codes.SUCCESS


def test_a_definition_that_keeps_the_content_of_a_tpm_stays_until_the_next_stop(host, started, run, capfd):
    run(disk(), DATA, "<tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm>")
    host.start = lambda *_argv, **_more: 1
    host.files[f"{DEFINITIONS_FOLDER}/web1.xml"] = b"<domain/>"
    assert monitor(host) == codes.DEGRADED
    assert "keeps its TPM (after the next stop: virsh undefine --keep-nvram --keep-tpm web1)" in reason(capfd)


@pytest.mark.parametrize(
    ("given", "looked_for"),
    [({"domain": "web1"}, []), (GIVEN, [f"{DEFINITIONS_FOLDER}/web1.xml"])],
    ids=["domain", "cluster"],
)
def test_a_healthy_monitor_looks_for_one_file_more_and_starts_nothing(host, started, monkeypatch, given, looked_for):
    def files_of(given):
        """Return the files that a monitor reads, and those that it only looks for."""
        files = {"read_bytes": [], "exists": []}

        def recorded(method, path, *limit, **limits):
            files[method].append(path)
            return getattr(FakeHost, method)(host, path, *limit, **limits)

        with monkeypatch.context() as patch:
            for method in files:
                patch.setattr(host, method, partial(recorded, method))
            assert call(host, "monitor", given, interval=10.0) == codes.SUCCESS
        return files["read_bytes"], files["exists"]

    ran = len(host.ran)
    marks = [f"/run/kvmha/{RESUMED_FILE}/web1", "/run/kvmha/stuck-qemu/web1"]
    assert files_of(given) == (files_of({"domain": "web1"})[0], [*marks, *looked_for])
    assert len(host.ran) == ran
