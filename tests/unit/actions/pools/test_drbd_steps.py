"""What the commands on a DRBD pool refuse before their first step, and what holds a disk until its guest has it."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from kvmha.actions.pools import drbd_resources
from kvmha.actions.pools.drbd_node import DrbdNode
from kvmha.actions.pools.drbd_storage import DrbdStorage
from kvmha.cli.main import main
from kvmha.cluster.description import render, stored_description
from kvmha.cluster.description.resource_ids import drbd_device_id
from kvmha.errors import UserError
from kvmha.tools import drbd
from kvmha.tools.pacemaker import cib, crm_mon
from kvmha.tools.pacemaker.cib import pool_disks
from tests.unit.actions.pools.test_drbd_storage import X, storage
from tests.unit.cluster.description.test_pools import DISK, FAST, YAML, parse
from tests.unit.features.guests.commands import XML, put
from tests.unit.features.guests.libvirt_in_memory import libvirts  # noqa: F401
from tests.unit.fixed_cib import (
    OFFLINE,
    ONLINE,
    FixedCib,
    WritableCib,
)

RECORDED = (Path(__file__).parents[3] / "contract/recorded/drbd/8.4.11/connected-primary.txt").read_text()

CONNECTED = re.search(r"(?s)exists resource [^\n]*write-ordering.*?exists -\n", RECORDED)[0]

BEHIND = CONNECTED.replace("Established peer-disk:UpToDate", "SyncSource peer-disk:Inconsistent")

DIFFERING = CONNECTED.replace("out-of-sync:0", "out-of-sync:4")


def answer(monkeypatch, events):
    monkeypatch.setattr(DrbdNode, "query_replica", lambda _node, _disk: drbd.parse_events(events)[0])


@pytest.fixture
def cluster(libvirts, monkeypatch):  # noqa: F811
    """A cluster with the stopped guest web1 on a disk of a pool, of which only the replicas are asked."""
    host = FixedCib(render.render_cib(parse(FAST)))
    host.set_status({"web1": ""}, {"n2": OFFLINE})
    stored_description.write(host.root, YAML + FAST)
    pool_disks.write(host.root, DISK)
    xml = XML.replace("type='file'", "type='block'").replace("file='/srv/web1.qcow2'", f"dev='{DISK.source}'")
    host.files |= {"/root/web1.xml": xml.encode(), "/proc/meminfo": b"MemTotal: 134217728 kB\n"}
    put(host, "add", "/root/web1.xml", "--stopped", "--override")
    for name, value in {"refuse_unready": None, "check_new_disk": None, "query_use": (), "query_names": set()}.items():
        monkeypatch.setattr(DrbdStorage, name, lambda _pool, value=value: value)
    monkeypatch.setattr(DrbdStorage, "absent", "")
    monkeypatch.setattr(DrbdStorage, "round_size", lambda _pool, size: size)
    monkeypatch.setattr(DrbdStorage, "locate", lambda _pool, disk, *_: disk.replace(source="/dev/drbd101"))
    return host


@pytest.mark.parametrize(
    ("line", "events", "message"),
    [
        ("guest clone web1 web2 --stopped --keep-identity --override", BEHIND, "its replica on n1 is not in sync"),
        ("guest clone web1 web2 --stopped --keep-identity --override", DIFFERING, "its replicas differ"),
        ("disk grow web1 vda +1G", BEHIND, "its replica on n1 is not in sync"),
    ],
    ids=["clone-behind", "clone-differing", "grow-behind"],
)
def test_replicas_that_are_not_in_step_are_refused_at_once(cluster, monkeypatch, capsys, line, events, message):
    answer(monkeypatch, CONNECTED)
    assert main([*line.split(), "--dry-run"], cluster) == 0
    answer(monkeypatch, events)
    assert main(line.split(), cluster) == 2
    assert message in capsys.readouterr().err


def test_a_disk_that_is_left_is_said_to_keep_its_snapshots(cluster, capsys):
    assert main(["disk", "remove", "web1", "vda", "--override", "--dry-run"], cluster) == 0
    assert " snapshots stay with the old disk" in capsys.readouterr().out


def test_replicas_that_are_known_to_differ_grow_and_are_not_captured(monkeypatch):
    answer(monkeypatch, DIFFERING)
    storage().refuse_out_of_step(X)
    with pytest.raises(UserError, match="its replicas differ"):
        storage().refuse_out_of_step(X, is_captured=True)


def test_an_origin_without_a_replica_on_a_node_of_its_pool_is_not_captured():
    with pytest.raises(UserError, match="has replicas on n1 only"):
        storage().refuse_out_of_step(X.replace(nodes=("n1",)), is_captured=True)


@pytest.mark.parametrize(("guest", "waits_for"), [("db1", [("db1", "stop", "stop", "Optional")]), ("new", [])])
def test_a_disk_that_is_being_made_stops_after_its_guest(monkeypatch, guest, waits_for):
    """A replica that cannot stop, as QEMU copies to its device, has its node fenced."""
    host = WritableCib()
    host.set_status({drbd_device_id(X.name): "n1"})
    monkeypatch.setattr(drbd_resources.held_disks, "is_current_on", lambda _attributes, _names: True)

    def list_orders():
        own = (each for each in host.configuration.orders if each.then == "drbd-x-vda-clone" and each.first == guest)
        return [(each.first, each.first_action, each.then_action, each.kind) for each in own]

    drbd_resources.start_on(host, storage().describe(X), "n1", guest)
    assert list_orders() == waits_for
    drbd_resources.release(host.root, X.name)
    assert "being-made" not in cib.format_tree(host.root)


@pytest.mark.parametrize(("is_online", "scored_after_s", "waits_s"), [(True, 10, 10), (True, 900, 30), (False, 900, 0)])
def test_a_new_disk_waits_for_a_while_until_its_peer_could_take_over(monkeypatch, is_online, scored_after_s, waits_s):
    host = WritableCib()
    query = crm_mon.query_again
    host.set_status({drbd_device_id(X.name): "n1"}, {"n2": ONLINE if is_online else OFFLINE})
    began = host.now()

    def query_with_scores(*args, **more):
        status = query(*args, **more)
        score = {"drbd-promotion-score-x-vda": "10000"}
        scored = ("n1", "n2") if host.now() - began >= scored_after_s else ("n1",)
        return status.replace(nodes=tuple(n.replace(attributes=score) if n.name in scored else n for n in status.nodes))

    monkeypatch.setattr(crm_mon, "query_again", query_with_scores)
    drbd_resources.start_on(host, storage().describe(X), "n1", "db1")
    assert waits_s <= host.now() - began <= waits_s + 2 * drbd_resources.POLL_S
