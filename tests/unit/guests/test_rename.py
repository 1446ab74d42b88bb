"""kvmha guest rename; and the disks of pools, which go with their guest through rename, remove and add."""

from __future__ import annotations

import pytest

from kvmha.backup import renamed_guest
from kvmha.description import cluster_yaml, render, stored_description
from kvmha.firmware.paths import NVRAM, NVRAM_FOLDER, parse_paths
from kvmha.guests import renamed_definition
from kvmha.host import CommandError
from kvmha.policy.pools import DELETING, READY, PoolDisk
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import kept_stopped, own_properties, pool_disks, resource_name
from tests.unit.guests.cluster_in_memory import UUID, XML, run, state_of, stored

DESCRIPTION = """\
cluster: demo
nodes:
  - {name: n1, addresses: [10.77.0.11], fencing: {agent: fence_ipmilan}}
  - {name: n2, addresses: [10.77.0.12], fencing: {agent: fence_ipmilan}}
drbd:
  - {name: web, minor: 0, disk: /dev/vg0/web, port: 7788}
guests:
  - {name: NAME, disks: [web], prefers: n1, nodes: [n1], apart_from: [web-db], after: [web-db]}  # the shop
  - {name: web-db, never_with: [NAME], prefers: n2}
  - {name: web-proxy, after: [NAME, web-db]}
floating_ips:
  - {name: web-ip, ip: 10.77.0.100, cidr_netmask: 24, nic: br0, follows: NAME}
"""

DISK = PoolDisk(
    name="web1-vda", id="1", pool="nas", kind="folder", size=1, guest="web1", target="vda", source="/srv/web1.qcow2",
    state=READY,
)  # fmt: skip


def configuration(name):
    text = DESCRIPTION.replace("NAME", name)
    root = cib.parse_tree(render.render_cib(cluster_yaml.parse(text, "cluster.yaml")))
    stored_description.write(root, text)
    return root


def test_a_renamed_guest_is_as_if_it_had_been_described_so_although_others_have_its_name_in_theirs():
    root = configuration("web")
    resource_name.rename(root, "web", "shop")
    assert stored_description.rename_guest(root, "web", "shop") == ""
    assert stored_description.read_text(cib.read_records(root)) == DESCRIPTION.replace("NAME", "shop")
    text = cib.format_tree(root).replace('name="domain" value="web"', 'name="domain" value="shop"')
    assert text == cib.format_tree(configuration("shop"))


class Copies:
    """The backups and snapshots, which can be out of reach."""

    def __init__(self):
        self.followed, self.objections, self.is_away = [], [], False

    def find_objections(self, _old, _new):
        return self.objections

    def follow(self, old, new, at):
        if self.is_away:
            raise CommandError(("restic",), "no answer")
        self.followed.append((old, new, at))


@pytest.fixture
def copies(monkeypatch):
    copies = Copies()
    monkeypatch.setattr(renamed_guest, "StoredCopies", lambda _host: copies)
    return copies


@pytest.fixture
def demo(guest_cluster, copies, capsys):
    """web1 is stopped, and has a disk of a pool."""
    assert run(guest_cluster, "add", "/root/web1.xml", "prefers=n2", "--stopped") == 0
    pool_disks.write(guest_cluster.root, DISK)
    capsys.readouterr()
    return guest_cluster


def disk_of(demo):
    return pool_disks.read(demo.configuration)[DISK.name]


def test_all_that_the_cluster_has_of_a_guest_follows_in_one_transaction(demo, copies):
    own_properties.write(demo.root, "kvmha-backups", {"kvmha-backup-web1": "b", "kvmha-proof-web1": "p"})
    own_properties.write(demo.root, "kvmha-firmware", {"kvmha-firmware-web1": "f", "kvmha-firmware-shop": "old"})
    before, at = state_of(demo), demo.wall_clock()
    assert run(demo, "rename", "web1", "shop", "--dry-run") == 0
    assert (state_of(demo), copies.followed) == (before, [])

    copies.is_away = True
    assert run(demo, "rename", "web1", "shop") == 1
    live = demo.configuration
    assert own_properties.read(live, "kvmha-backups") == {"kvmha-backup-shop": "b", "kvmha-proof-shop": "p"}
    assert own_properties.read(live, "kvmha-firmware") == {"kvmha-firmware-shop": "f"}
    assert (live.resource("web1"), live.resource("shop").params["domain"]) == (None, "shop")
    assert [location.id for location in live.locations] == ["shop-prefers-n2"]
    ((domain, kept),) = stored(demo).items()
    assert (domain, kept.passwords, kept.revision) == ("shop", {"vnc": "secret1"}, 2)
    assert "<name>shop</name>" in kept.xml
    assert disk_of(demo) == DISK.replace(guest="shop")

    assert run(demo, "rename", "shop", "other") == 2
    copies.is_away = False
    demo.wall_clock = lambda: at + 500
    assert run(demo, "rename", "web1", "shop") == 0
    assert copies.followed == [("web1", "shop", pytest.approx(at))]
    assert "kvmha-renames" not in cib.format_tree(demo.root)


@pytest.mark.parametrize(
    ("old", "new", "prepare", "words"),
    [
        ("web9", "shop", None, "no such guest: web9"),
        ("db1", "shop", None, "db1: runs on n1 (kvmha guest stop db1"),
        ("web1", "vip", None, "the name vip is taken"),
        ("web1", "web1", None, "the name web1 is taken"),
        ("web1", "a b", None, 'not a name: "a b"'),
        ("web1", "", None, 'not a name: ""'),
        ("web1", "shop", lambda root: kept_stopped.stop_resources(root, ["web1"], note="vda"), "a restore"),
        ("web1", "shop", lambda root: pool_disks.write(root, DISK.replace(work="move")), "an unfinished move"),
    ],
)
def test_what_is_refused_changes_nothing(demo, capsys, old, new, prepare, words):
    if prepare is not None:
        prepare(demo.root)
    before = state_of(demo)
    assert run(demo, "rename", old, new) == 2
    assert words in capsys.readouterr().err
    assert state_of(demo) == before


def test_a_guest_of_a_file_keeps_the_file_and_its_domain(demo, capsys):
    demo.failing["db1"] = "down"
    assert run(demo, "rename", "db1", "shop") == 2
    assert "is not stopped on purpose" in capsys.readouterr().err
    assert (run(demo, "stop", "db1"), run(demo, "rename", "db1", "shop")) == (0, 0)
    assert demo.configuration.resource("shop").params["config"] == "/etc/db1.xml"
    assert "shop: its domain in libvirt keeps its name" in capsys.readouterr().out


OWN = f"{NVRAM_FOLDER}/{UUID}_VARS.fd"


@pytest.mark.parametrize(
    ("element", "path"),
    [
        ("", OWN),
        ("<nvram template='/t.fd'/>", OWN),
        (f"<nvram>{NVRAM_FOLDER}/web1_VARS.fd</nvram>", OWN),
        (f"<nvram type='file'><source file='{NVRAM_FOLDER}/web1_VARS.fd'/></nvram>", OWN),
        ("<nvram>/srv/web1_VARS.fd</nvram>", "/srv/web1_VARS.fd"),
    ],
)
def test_uefi_variables_are_shared_with_no_guest_of_either_name_also_after_an_undo(guest_cluster, element, path):
    guest_cluster.files["/proc/self/mountinfo"] = b"1 0 8:1 / / rw - ext4 /dev/sda1 rw\n"
    xml = XML.replace("</os>", f"<loader type='pflash'>/c.fd</loader>{element}</os>")
    renamed = renamed_definition.rename(guest_cluster, xml, "shop")
    back = renamed_definition.rename(guest_cluster, renamed, "web1")
    assert [parse_paths(text)[NVRAM] for text in (renamed, back)] == [path, path]
    assert [renamed_definition.follow_rename(xml, text) for text in (renamed, back)] == [renamed, back]


def test_the_seven_days_of_a_disk_begin_when_its_guest_is_removed_and_end_when_that_is_added(demo, capsys):
    assert (run(demo, "remove", "web1", "--dry-run"), disk_of(demo)) == (0, DISK)
    states = []
    demo.on_patch = lambda: states.append((bool(stored(demo)), bool(disk_of(demo).unused_since)))
    assert run(demo, "remove", "web1") == 0
    path = "/var/lib/kvmha/guests/web1.xml"
    assert f"web1-vda: kvmha pool prune deletes that after 7 days (kvmha guest add {path}" in capsys.readouterr().out
    assert run(demo, "add", path) == 0
    assert states == [(True, False), (False, True), (True, False)]

    assert run(demo, "remove", "web1") == 0
    pool_disks.write(demo.root, disk_of(demo).replace(state=DELETING))
    assert run(demo, "add", path) == 2
