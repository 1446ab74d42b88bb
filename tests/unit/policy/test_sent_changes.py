"""The blocks that a last backup sends, as the site that gets them judges them."""

from __future__ import annotations

import json
import math

import pytest

from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.sites import sent_changes
from kvmha.policy.sites.sent_changes import SentBackup, SentLine, SentPiece, format_line, pack, parse_line, unpack
from kvmha.policy.values.units import MIB

BASE = Backup(
    id="0a", guest="web1", uuid="5e0f6a1c-0000-4000-8000-000000000001", at=100.0, is_frozen=False, checkpoint="kvmha-1",
    disks={"vda": 10 * MIB}, version=2, data={"vda": 8 * MIB},
)  # fmt: skip
SENT = SentBackup(backup=BASE.replace(id="", at=130.0, data={"vda": 6 * MIB}), base_at=100.0, emptied={"vda": (1,)})
PIECE = SentPiece(target="vda", index=2, parts=((9 * MIB, 512),), data=pack(bytes(512)), digest="")


def plan(sent=SENT, pieces=(PIECE,)):
    sent = parse_line(format_line(SentLine(backup=sent))).backup
    return sent_changes.plan_received(sent, pieces, BASE, {"vda": {0, 1}})


def test_the_new_backup_has_the_pieces_of_the_one_before_and_those_sent_but_not_those_emptied():
    assert plan() == {"vda": {0, 2}}


def test_written_parts_are_cut_at_the_ends_of_the_pieces_that_are_read():
    parts = sent_changes.split_parts([(3 * MIB, 6 * MIB), (9 * MIB + 512, 2 * MIB)], {0, 2}, 10 * MIB)
    assert parts == {0: [(3 * MIB, MIB)], 2: [(8 * MIB, MIB), (9 * MIB + 512, MIB - 512)]}


@pytest.mark.parametrize(
    "fields",
    [
        {"guest": "db1"}, {"uuid": BASE.uuid[:-1] + "2"}, {"disks": {"vda": 12 * MIB}}, {"version": 1},
        {"at": 99.0}, {"at": 1e15}, {"order": -1.0}, {"checkpoint": "x,kvmha-renamed"}, {"cluster": "a b"},
        {"identities": {"vda": "x\n"}}, {"data": {"vda": 8 * MIB}}, {"data": {}},
    ],
)  # fmt: skip
def test_a_backup_that_does_not_follow_the_base_or_has_odd_tags_is_refused(fields):
    with pytest.raises(ValueError, match=r"previous backup|invalid name or number|missing"):
        plan(SENT.replace(backup=SENT.backup.replace(**fields)))


@pytest.mark.parametrize(
    "fields",
    [
        {"target": "vdb"}, {"index": 3}, {"index": -1}, {"index": 2.0}, {"parts": ((0, 512),)},
        {"parts": ((9 * MIB, 2 * MIB),)}, {"parts": ((9 * MIB, -1),)}, {"parts": ((9 * MIB, math.nan),)},
    ],
)  # fmt: skip
def test_a_piece_outside_of_its_disk_is_refused(fields):
    with pytest.raises(ValueError, match="does not belong to any disk"):
        plan(pieces=[PIECE.replace(**fields)])


def test_changes_that_count_from_another_backup_are_refused():
    with pytest.raises(ValueError, match="do not have the same previous backup"):
        plan(SENT.replace(base_at=100.001))


def test_many_small_parts_count_by_the_room_that_they_take():
    with pytest.raises(ValueError, match="too large"):
        plan(pieces=[PIECE.replace(parts=((9 * MIB, 1),) * 5000)])


@pytest.mark.parametrize("text", [pack(bytes(513)), pack(bytes(512))[:-8], "no base64", ""])
def test_data_that_are_longer_than_their_parts_or_damaged_are_refused(text):
    with pytest.raises(ValueError, match="damaged"):
        unpack(text, 512)


@pytest.mark.parametrize("text", ["", "[]", "[" * 100_000, json.dumps({"piece": {"target": "vda"}})], ids=len)
def test_a_line_that_is_none_is_refused(text):
    with pytest.raises(ValueError, match="cannot be read"):
        parse_line(sent_changes.PREFIX + text)


def test_no_part_is_written_of_a_piece_whose_data_are_too_short():
    with pytest.raises(ValueError, match="the received data are damaged"):
        next(sent_changes.unpack_parts(PIECE.replace(data=pack(bytes(511)))))
