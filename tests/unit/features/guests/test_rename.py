"""kvmha guest rename: the new names, and the refusals."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kvmha.actions.guest_config import renamed_definition
from kvmha.cluster.description import cluster_yaml, render, stored_description
from kvmha.features.backup import renamed_guest
from kvmha.firmware.paths import NVRAM, NVRAM_FOLDER, parse_paths
from kvmha.policy.disks.pools import DELETING, READY, PoolDisk
from kvmha.tools.domain.editor import respell
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import kept_stopped, pool_disks, resource_name
from tests.unit.features.guests.commands import UUID, XML, files_of, put, refuses, run, take_out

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


@pytest.fixture
def demo(guest_cluster, monkeypatch):
    """web1 is stopped, and has a disk of a pool, and no backup."""
    copies = SimpleNamespace(find_objections=lambda _old, _new: [])
    monkeypatch.setattr(renamed_guest, "BackupArchive", lambda _host: copies)
    put(guest_cluster, "add", "/root/web1.xml", "prefers=n2", "--stopped")
    pool_disks.write(guest_cluster.root, DISK)
    return guest_cluster


def test_a_dry_run_renames_nothing(demo):
    before = files_of(demo)
    assert (run(demo, "rename", "web1", "shop", "--dry-run"), files_of(demo)) == (0, before)


@pytest.mark.parametrize(
    ("old", "new", "prepare", "words"),
    [
        ("web9", "shop", None, "no such guest: web9"),
        ("db1", "shop", None, "db1: runs on n1 (run kvmha guest stop db1"),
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
    assert words in refuses(demo, capsys, "rename", old, new)


def test_a_guest_that_is_only_down_is_not_renamed(demo, capsys):
    demo.set_status({"db1": ""})
    assert "is not stopped on purpose" in refuses(demo, capsys, "rename", "db1", "shop")


def test_a_guest_whose_disk_is_being_deleted_does_not_come_back(demo, capsys):
    take_out(demo, "web1")
    pool_disks.write(demo.root, DISK.replace(unused_since=1.0))
    put(demo, "add", "/root/web1.xml")
    take_out(demo, "web1")
    pool_disks.write(demo.root, DISK.replace(unused_since=1.0, state=DELETING))
    assert "/srv/web1.qcow2 is being deleted" in refuses(demo, capsys, "add", "/root/web1.xml")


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
    assert [respell(renamed_definition.follow_rename(xml, text)) for text in (renamed, back)] == [renamed, back]
