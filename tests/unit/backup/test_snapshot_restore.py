"""kvmha snapshot restore: a guest's disk is written only while the cluster keeps the guest stopped."""

from __future__ import annotations

import io
import json

import pytest

from kvmha.backup import snapshot_restore
from kvmha.host import CommandError
from kvmha.tools.pacemaker.cib import editor
from tests.fakes import qemu_cmdline
from tests.unit.backup.thin_cluster import BLOCK, DEFINITION, DOMAIN, SIZE

RESTORE = ("restore", "web1", "--confirm", "web1")


@pytest.fixture(autouse=True)
def _guest_has_written(thin):
    thin.write_as_guest(0, b"since")
    thin.write_as_guest(40, b"more")


def is_restored(thin):
    return thin.disk.read_bytes() == thin.snapshot_file.read_bytes()


def test_the_guest_is_stopped_gets_the_blocks_that_differ_and_starts_again(thin, snapshot):
    code, out, err = snapshot(*RESTORE)
    assert (code, err) == (0, "")
    assert out.startswith(
        "web1: waiting until the cluster has stopped it\nweb1: restoring 1 MiB of vda\nweb1: restored"
    )
    assert is_restored(thin)
    assert thin.writes == [(0, BLOCK), (40 * BLOCK, BLOCK)]
    assert (thin.stop_note, thin.is_running, thin.locks) == ("", True, set())
    assert thin.journal == ["web1: restored to snapshot aa11"]
    assert [argv[2] for argv in thin.ran if argv[:2] == ("lvchange", "--activate")] == ["y", "n"]


def test_a_node_that_has_lost_its_disk_compares_all(thin, snapshot):
    thin.nodes["n1"].state = "disk-error-detach-primary"
    assert snapshot(*RESTORE)[0] == 0
    assert (sum(size for _, size in thin.writes), is_restored(thin)) == (SIZE, True)


def test_a_disk_that_has_grown_gets_zeros_and_not_the_old_metadata(thin, snapshot):
    old_size = 30 * BLOCK + 4096
    thin.nodes["n1"].add_snapshot("aa11", at=1, size=old_size)
    thin.snapshot_file.write_bytes(b"then".ljust(old_size, b"\0") + b"metadata")
    thin.write_as_guest(30, b"x" * BLOCK)
    assert snapshot(*RESTORE)[0] == 0
    assert thin.disk.read_bytes() == b"then".ljust(SIZE, b"\0")


def test_without_an_id_the_newest_is_taken_that_is_not_of_a_backup(thin, snapshot):
    thin.nodes["n1"].add_snapshot("bb22", at=1_799_991_000, kind="timer")
    thin.nodes["n1"].add_snapshot("cc33", at=1_799_992_000, kind="backup")
    code, out, _ = snapshot(*RESTORE, "--json")
    result = json.loads(out)
    assert (code, result["snapshot"]["id"], result["dry_run"]) == (0, "bb22", False)
    assert (result["node"], result["changed_bytes"]) == ("n1", {"vda": 2 * BLOCK})


def test_a_dry_run_changes_nothing_and_asks_nothing(thin, snapshot):
    before = thin.state()
    code, out, _ = snapshot("restore", "web1", "--dry-run")
    assert (code, out.startswith("web1: would be stopped, and restored to ")) == (0, True)
    assert out.endswith(": 128 KiB of vda\ndry run: nothing was changed\n")
    assert json.loads(snapshot("restore", "web1", "--dry-run", "--json")[1])["dry_run"] is True
    assert thin.state() == before
    assert [argv for argv in thin.ran if argv[0] == "lvchange"] == []


def save_memory(thin):
    block = editor.find_element(thin.root, "web1-ia")
    block.append(block.makeelement("nvpair", {"id": "web1-snapshot", "name": "snapshot", "value": "/srv/memory"}))


def stop(thin):
    thin.is_running, thin.resource_fields = False, {"target_role": "Stopped"}


def stop_with_saved_memory(thin):
    stop(thin)
    save_memory(thin)
    thin.files["/srv/memory/web1.state"] = b"memory"


def start_by_hand(thin):
    stop(thin)
    thin.processes[4242] = qemu_cmdline("web1", "3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01")


def open_for_writing(thin):
    stop(thin)
    thin.processes[77], thin.links["/proc/77/fd/3"] = ("/bin/dd",), "/dev/drbd0"
    thin.files["/proc/77/fdinfo/3"] = b"pos:\t0\nflags:\t0100001\n"


def set_on(node, **values):
    return lambda thin: vars(thin.nodes[node] if node else thin).update(values)


def test_a_person_is_sent_to_the_node_of_the_guest(thin, snapshot):
    thin.runs_on = "n2"
    code, _, err = snapshot("restore", "web1")
    assert (code, "web1: runs on n2 (run the command there)" in err) == (2, True), err


@pytest.mark.parametrize(("there", "here"), [(0, 0), (2, 2), (255, 1)])
def test_what_is_confirmed_is_done_by_the_node_of_the_guest(thin, snapshot, there, here):
    thin.runs_on, commands = "n2", []
    thin.run_interactive = lambda *argv: commands.append(argv[-2:]) or there
    code, _, err = snapshot("restore", "web1", "aa11", "--confirm", "web1", "--dry-run")
    assert (code, "the restore may have begun there" in err) == (here, there == 255)
    assert commands == [("n2", "kvmha snapshot restore web1 aa11 --confirm web1 --dry-run")]
    assert not is_restored(thin)


REFUSALS = {
    "web1: no snapshot (kvmha snapshot create web1": lambda thin: [n.snapshots.clear() for n in thin.nodes.values()],
    "snapshot aa11 is not on n1 (first: kvmha migrate web1 n2)": set_on("n1", snapshots={}),
    "another restore is under way": set_on("", locks={f"{snapshot_restore.LOCKS}/web1"}),
    "vda is not a raw disk on DRBD": lambda thin: thin.write(DEFINITION, DOMAIN.replace("'raw'", "'vmdk'")),
    "vda is not primary on this node": set_on("n1", state="connected-secondaries"),
    "r0 is primary on two nodes": set_on("n1", state="two-primaries"),
    "vda is not the same disk in the guest and in aa11": set_on("n1", origin="other"),
    "vda is too small": lambda thin: thin.nodes["n1"].add_snapshot("aa11", at=1, size=SIZE + BLOCK),
    "its memory is saved at each stop": save_memory,
    "its memory was saved when it stopped": stop_with_saved_memory,
    "n1: thin pool vg/pool is 90 % full": set_on("n1", percent=89.99),
    "n2: thin pool vg/pool is 90 % full": set_on("n2", percent=89.99),
    "web1: no quorum": set_on("", is_quorate=False),
    "it is not known what runs on n2": set_on("", node_fields={"is_unclean": True}),
    "web1: has to be stopped": set_on("", resource_fields={"is_managed": False}),
    "runs on n2, and the cluster does not know it": set_on("", is_active_on_n2=True),
    "runs on this node, and the cluster does not know it": start_by_hand,
    "is in use on this node by dd (pid 77)": open_for_writing,
}


@pytest.mark.parametrize("options", [(), ("--dry-run",)], ids=["real", "dry"])
@pytest.mark.parametrize("message", REFUSALS)
def test_a_refusal_comes_before_the_guest_is_stopped(thin, snapshot, message, options):
    REFUSALS[message](thin)
    before = thin.state()
    code, _, err = snapshot(*RESTORE, *options)
    assert (code, message in err) == (2, True), err
    assert thin.state() == before


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("web9", "--confirm", "web9"), "no such guest: web9 (guests: web1)"),
        (("web1", "ff00", "--confirm", "web1"), "no such snapshot: ff00 (snapshots: aa11)"),
        (("web1",), "not confirmed: no terminal"),
        (("web1", "--confirm", "web2"), "not confirmed: web2 is not web1"),
        (("web1", "--confirm", "web2", "--dry-run"), "not confirmed: web2 is not web1"),
    ],
)
def test_bad_input_changes_nothing(thin, snapshot, monkeypatch, words, message):
    monkeypatch.setattr("sys.stdin", io.StringIO())
    before = thin.state()
    code, _, err = snapshot("restore", *words)
    assert (code, message in err, thin.state()) == (2, True, before), err


class Terminal(io.StringIO):
    def isatty(self):
        return True


def test_the_question_is_not_in_the_json(snapshot, monkeypatch):
    monkeypatch.setattr("sys.stdin", Terminal("web1\n"))
    code, out, err = snapshot("restore", "web1", "--json")
    assert (code, json.loads(out)["dry_run"], "Type its name" in err) == (0, False, True)


def test_a_snapshot_that_is_removed_during_the_question_is_not_restored(thin, snapshot, monkeypatch):
    monkeypatch.setattr("sys.stdin", Terminal())
    monkeypatch.setattr("builtins.input", lambda _question: thin.nodes["n1"].snapshots.clear() or "web1")
    code, _, err = snapshot("restore", "web1")
    assert (code, "snapshot aa11 was removed meanwhile" in err, thin.stop_note) == (2, True, "")


def test_a_guest_that_does_not_stop_is_not_written_and_may_run_on(thin, snapshot):
    thin.does_stop, begun = False, thin.now()
    code, _, err = snapshot(*RESTORE)
    assert (code, err) == (2, "kvmha: web1: it runs on n1; nothing was changed\n")
    assert (thin.writes, thin.stop_note, thin.now() - begun) == ([], "", snapshot_restore.STOP_LIMIT_S)


def test_after_a_failed_write_the_guest_stays_stopped_until_the_restore_is_repeated(thin, snapshot):
    def fail_second():
        if thin.writes:
            raise CommandError(("qemu-nbd",), "Input/output error")

    thin.on_write = fail_second
    code, _, err = snapshot(*RESTORE)
    assert (code, thin.stop_note, thin.is_running, is_restored(thin)) == (1, "vda", False, False)
    assert "half written, and the cluster keeps it stopped (on n1: kvmha snapshot restore web1 aa11)" in err
    before = thin.state()
    # The block that was written needs no room again.
    assert json.loads(snapshot(*RESTORE, "--dry-run", "--json")[1])["changed_bytes"] == {"vda": BLOCK}
    assert thin.state() == before
    thin.on_write = lambda: None
    assert snapshot(*RESTORE)[0] == 0
    assert (is_restored(thin), thin.stop_note, thin.is_running) == (True, "", True)
