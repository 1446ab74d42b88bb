"""Backups follow a guest's UUID: through renames, in what is chosen, and in what is removed."""

from __future__ import annotations

import time
from types import SimpleNamespace

import pytest

from kvmha.actions.backup_store import catalog, differences
from kvmha.cluster.state import steady_clock
from kvmha.errors import UserError
from kvmha.features.backup import manual_removal, removal
from kvmha.policy.backups.backup_plan import BackupSettings
from kvmha.policy.values.units import DAY_S
from kvmha.tools.restic import Snapshot

A = "aaaaaaaa-0000-4000-8000-000000000001"
B = "bbbbbbbb-0000-4000-8000-000000000002"

SETTINGS = BackupSettings(repository="/srv/guests", password_file="/key", keep={"daily": 1}, keep_within_s=0)

HOST = SimpleNamespace(wall_clock=time.time)


@pytest.fixture(autouse=True)
def right_clocks(monkeypatch):
    monkeypatch.setattr(steady_clock, "read_earliest", lambda host, _kept_s: host.wall_clock())


class Repository:
    """The list of a repository's snapshots; times are days."""

    def __init__(self):
        self.listed = []

    def snapshots(self, *, tags, host="", timeout=0):
        return [each for each in self.listed if set(tags) & set(each.tags) and host in ("", each.host)]

    def add_note(self, _text, *, host, at, tags):
        self.listed.append(Snapshot(id=f"{len(self.listed):08x}", host=host, at=at, tags=tuple(tags)))
        return self.listed[-1].id

    def list_files(self, _id):
        return {}

    def back_up(self, name, uuid, day, *, is_pulled=False):
        made = self.add_note("", host=name, at=day * DAY_S, tags=(catalog.FORMAT, f"uuid={uuid}"))
        catalog.confirm_backup(self, self.find(made), 1, pulled_at=day * DAY_S * is_pulled)
        return made

    def find(self, wanted):
        return next(each for each in catalog.parse_backups(self.listed) if each.id == wanted)

    def names(self):
        return {(each.uuid, each.guest) for each in catalog.find_backups(self)}

    def open(self, guest=""):
        return catalog.Catalog(HOST, self, guest)

    def list_old(self, pulled=None):
        return [each.id for each in removal.choose_all_old(HOST, self.open(), SETTINGS, ["web1"], pulled or {})]


@pytest.mark.parametrize("days", [(1, 2), (2, 1)])
def test_a_standby_follows_renames_in_turn(days):
    own = Repository()
    first = own.back_up("web1", A, days[0])
    second = own.back_up("web2", B, days[1])
    differences.follow_rename(own, own.find(first), "old")
    differences.follow_rename(own, own.find(second), "web1")
    assert own.names() == {(A, "old"), (B, "web1")}


@pytest.mark.parametrize("is_pruned", [False, True])
def test_the_notes_of_an_earlier_standby_are_read_right(is_pruned):
    own = Repository()
    own.back_up("web2", B, 1)
    if not is_pruned:
        own.back_up("web1", A, 2)
    catalog.note_rename(own, "web1", "old", 2 * DAY_S + 0.02)
    catalog.note_rename(own, "web2", "web1", DAY_S + 0.02)
    own.back_up("old", A, 3)
    own.back_up("web1", B, 4)
    assert own.names() == {(A, "old"), (B, "web1")}


def test_a_rename_leaves_the_backups_of_an_earlier_guest_of_that_name():
    own = Repository()
    own.back_up("web1", A, 1)
    catalog.note_rename(own, "web1", "shop", 2 * DAY_S, B)
    assert own.names() == {(A, "web1")}


def test_a_name_means_the_guest_that_has_got_it_last():
    own = Repository()
    mine = own.back_up("web2", B, 1)
    earlier = own.back_up("web1", A, 2)
    catalog.note_rename(own, "web2", "web1", 3 * DAY_S, B)
    assert (own.open().newest("web1").id, own.open().newest("web1", 2.5 * DAY_S).id) == (mine, mine)
    assert [each.id for each in manual_removal._choose(own.open("web1"), "web1", [], ())] == [mine]
    with pytest.raises(UserError, match="no usable backup would be left"):
        manual_removal._choose(own.open("web1"), "web1", [mine], ())
    assert [each.id for each in manual_removal._choose(own.open("web1"), "web1", [earlier], ())] == [earlier]


def test_a_new_guest_does_not_displace_the_backups_of_an_earlier_one():
    own = Repository()
    ids = [own.back_up("web1", uuid, day) for day, uuid in enumerate((A, A, B, B), 1)]
    assert own.list_old() == [ids[0], ids[2]]


def test_a_standby_keeps_the_last_backup_by_the_home():
    """After a way back its replica has the standby's own backup, and the home may burn before it makes the next."""
    own = Repository()
    ids = [own.back_up("web1", A, day, is_pulled=day < 3) for day in range(1, 6)]
    assert own.list_old({"web1": (ids[2],)}) == [ids[0], ids[3]]
    assert own.list_old() == ids[:4]


def test_the_backups_after_an_earlier_point_never_count_as_the_newest():
    own = Repository()
    good, *bad = (own.back_up("web1", A, day) for day in (1, 2, 3))
    other = own.back_up("web2", B, 2)
    catalog.set_aside_since(own, own.find(bad[-1]), DAY_S)
    assert [own.open().newest(name).id for name in ("web1", "web2")] == [good, other]
    assert own.list_old() == [bad[0]]
