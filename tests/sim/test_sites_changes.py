"""The last backup of a switch comes over the link as its changed blocks, and in any doubt from the repository."""

from __future__ import annotations

import json
import re

import pytest

from kvmha.actions.backup_store import catalog, changes_sender
from kvmha.features.site import answer
from kvmha.policy.sites import sent_changes, site_messages
from kvmha.policy.sites.sent_changes import format_line, pack
from tests.sim import sites
from tests.sim.guests import END
from tests.sim.moments import held
from tests.sim.sites import HOME, STANDBY, expect
from tests.sim.verbs.sites import BACK, GUEST, SWITCH, is_back, is_switched, replicated, switched

UNUSED = "direct transfer of changed blocks is not possible: "

WAYS = {SWITCH: (replicated, HOME, STANDBY, is_switched), BACK: (switched, STANDBY, HOME, is_back)}


def move(line, world=None):
    """Move the guest; return what was printed, and the slow work while no site had it running."""
    make_world, old, new, is_moved = WAYS[line]
    world = world or make_world()
    runs = []
    is_down = []
    world.guests.allow(GUEST, END)

    def note_run(process, name):
        if name.startswith("write /run/kvmha/shut-down/"):
            is_down[:] = [True]
        elif name.endswith("createXML"):
            is_down.clear()
        elif is_down and "restic --cache-dir" in name:
            runs.extend(re.findall(r" (copy|diff|forget|restore|--save-graph) ", name))

    world.on_step = note_run
    done = expect(world, "b1", line)
    world.on_step = None
    assert is_moved(world)
    (made, records), (copy, copied) = (sites.read_backups(world, site)[-1] for site in (old, new))
    assert (catalog.format_tags(copy.replace(order=made.order)), copy.at) == (catalog.format_tags(made), made.at)
    assert (copied, bool(copy.pulled_at)) == (records, True)
    return done.out + done.err, runs


@pytest.mark.parametrize("line", WAYS)
@pytest.mark.parametrize("node", [1, 2])
def test_a_guest_moves_without_a_copy_from_the_other_repository_whichever_node_has_it(line, node):
    world = WAYS[line][0]()
    target = f"{'n' if line == SWITCH else 'b'}{node}"
    world.kvmha(target, f"migrate {GUEST} {target}")
    world.settle()
    said, runs = move(line, world)
    assert (UNUSED in said, sent_changes.PREFIX in said, runs) == (False, False, [])


@pytest.mark.parametrize("line", WAYS)
def test_a_home_that_knows_nothing_of_changes_has_its_backup_copied(line, monkeypatch):
    def parse_as_earlier(kind, text, parse=site_messages.parse_message):
        return parse(kind, json.dumps({key: value for key, value in json.loads(text).items() if key != "with_changes"}))

    monkeypatch.setattr(answer.messages, "parse_message", parse_as_earlier)
    said, runs = move(line)
    assert (UNUSED in said, runs.count("copy")) == (False, 1)


def spoil_piece(**fields):
    return lambda line: line.replace(piece=line.piece.replace(**fields)) if line.piece else line


def spoil_sent(change):
    return lambda line: line.replace(backup=change(line.backup)) if line.backup else line


SPOILED = {
    "differs between the two": spoil_piece(parts=(), data=pack(b"")),
    "an unknown file": spoil_sent(lambda sent: sent.replace(files={**sent.files, "../x": pack(b"")})),
    "domain.xml": spoil_sent(lambda sent: sent.replace(files={**sent.files, "domain.xml": pack(b"<no")})),
    "confirmed a different": lambda line: line.replace(confirmed_at=line.confirmed_at and line.confirmed_at - 1),
}


@pytest.mark.parametrize(("line", "reason"), [*((SWITCH, each) for each in SPOILED), (BACK, "differs between the two")])
def test_changes_that_are_wrong_are_dropped_and_the_guest_moves_with_all_its_records(line, reason, monkeypatch):
    world = WAYS[line][0]()
    monkeypatch.setattr(changes_sender, "format_line", lambda sent: format_line(SPOILED[reason](sent)))
    said, _runs = move(line, world)
    assert reason in said.partition(UNUSED)[2].partition("\n")[0]


def test_a_snapshot_of_which_restic_has_read_only_a_part_is_not_taken_for_the_copy(monkeypatch):
    world = replicated()

    def lose_a_piece(_send, backup):
        repository = world.nodes["nas-b"].files.find(f"{sites.FOLDERS[STANDBY]}/repository/config")
        world.wait_until(lambda: any(each.at_ns > (backup.at - 0.01) * 1e9 for each in repository.snapshots.values()))
        files = list(repository.snapshots.values())[-1].files
        del files[max(files)]

    monkeypatch.setattr(changes_sender, "send_confirmation", lose_a_piece)
    runs = move(SWITCH, world)[1]
    # An append-only repository would refuse a removal.
    assert ("copy" in runs, "forget" in runs) == (True, False)
    times = [backup.at for backup, _records in sites.read_backups(world, STANDBY)]
    assert len(times) == len(set(times))


def test_a_replica_does_not_get_a_backup_that_does_not_count_at_home():
    world = replicated()
    world.guests.allow(GUEST, END)

    def fail_confirmation(process, name):
        is_down = process.node.files.find(f"/run/kvmha/shut-down/{GUEST}")
        return bool(is_down) and name == "restic: save snapshot" and catalog.CONFIRMED in process.argv

    world.on_step = fail_confirmation
    world.kvmha("b1", SWITCH, rc=1)
    world.settle()
    assert sites.find_sites(world, GUEST) == [HOME]
    newest = [sites.read_backups(world, site)[-1][0].at for site in (HOME, STANDBY)]
    assert newest == [sites.read_replicas(world)[GUEST].at] * 2
    assert UNUSED not in move(SWITCH, world)[0]


@pytest.mark.parametrize(
    ("line", "steps"), [(SWITCH, ['"question":"leave"']), (BACK, ['"question":"write"', "list snapshots"])]
)
def test_the_outage_that_is_told_begins_at_the_shutdown(line, steps):
    world = WAYS[line][0]()
    world.guests.allow(GUEST, END)
    with held(world, f"{line} --json", *steps, node="b1") as command:
        world.sleep(200)
    (guest,) = json.loads(command.done.out)["guests"]
    assert 0 < guest["outage_s"] < 100
