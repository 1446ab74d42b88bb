"""The records of disks in the cluster's configuration, and the names and numbers that a new disk gets."""

from __future__ import annotations

import re

import pytest

from kvmha.errors import UserError
from kvmha.host import CommandTimeout
from kvmha.policy.disks import pools
from kvmha.store import blocks
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import own_properties, pool_disks
from tests.fakes import FakeHost
from tests.unit.cluster.description.test_pools import DISK

EMPTY = "<cib><configuration><crm_config/><nodes/><resources/><constraints/></configuration><status/></cib>"

DAMAGED = "damaged: .*copy the entry back"

FORMAT_1 = (
    '{"format":1,"name":"web1-vda","id":"0123456789ab","pool":"fast","kind":"drbd","size":1073741824,"guest":"web1",'
    '"target":"vda","place":"vg0/pool","source":"/dev/drbd100","state":"ready","minor":100,"port":7800,'
    '"nodes":["n1","n2"]}'
)


def read(text):
    root = cib.load(EMPTY).copy_tree()
    own_properties.write(root, blocks.DISKS, {"kvmha-disk-web1-vda": text})
    return pool_disks.read(cib.read_records(root))


def test_records_are_written_and_removed_one_by_one():
    root = cib.load(EMPTY).copy_tree()
    other = DISK.replace(name="db-vda", state=pools.MAKING, work="add")
    for disk in (DISK.replace(size=1), other, DISK):
        pool_disks.write(root, disk)
    assert pool_disks.read(cib.read_records(root)) == {"web1-vda": DISK, "db-vda": other}
    for name in ("web1-vda", "db-vda"):
        pool_disks.remove(root, name)
    assert [block.get("id") for block in root.iter("cluster_property_set")] == [blocks.DELETED_MINOR.place]
    assert pool_disks.read_highest_deleted(cib.read_records(root)) == DISK.minor


def test_a_record_of_format_1_opens_also_with_a_field_of_a_later_release():
    assert read(FORMAT_1) == read(FORMAT_1.replace("{", '{"later":1,')) == {"web1-vda": DISK}


@pytest.mark.parametrize(
    ("text", "message"),
    [(FORMAT_1[:-9], DAMAGED), ("[]", DAMAGED), (FORMAT_1.replace('"minor":100', '"minor":"x"'), DAMAGED),
     (FORMAT_1.replace('"format":1', '"format":2'), "written by a newer kvmha")],
)  # fmt: skip
def test_a_record_that_cannot_be_read_is_never_taken_for_none(text, message):
    with pytest.raises(UserError, match=f"kvmha-disk-web1-vda: {message}"):
        read(text)


@pytest.mark.parametrize("guest", ["web1", "_x", "Windows-10", "a.b_tmeta", "snapshot1", "pvmove", "x" * 200, "_"])
def test_a_name_suits_lvm_drbd_and_pacemaker(guest):
    name = pools.choose_name(guest, "vda", ())
    assert re.fullmatch(r"(?!snapshot|pvmove)[A-Za-z][A-Za-z0-9-]{0,55}-vda", name)
    assert pools.choose_name(guest, "vda", {name, f"{name}-2"}) == f"{name}-3"


def test_an_unused_disk_is_kept_for_seven_days_and_a_used_one_for_ever():
    unused = DISK.replace(unused_since=1000.0)
    assert [pools.is_expired(unused, 1000 + days * 86_400) for days in (-1, 6.99, 7)] == [False, False, True]
    assert not pools.is_expired(DISK, 1e12)


@pytest.mark.parametrize("answer", [CommandTimeout, (pool_disks.TIMED_OUT, "", "")])
def test_a_cluster_that_does_not_answer_is_not_taken_for_one_without_disks(answer):
    host = FakeHost()
    host.commands[cib.query_argv()] = answer
    with pytest.raises(UserError, match="cannot read which disks"):
        pool_disks.query(host, "demo")
