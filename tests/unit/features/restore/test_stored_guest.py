"""What is read from the files beside a backup's disks."""

from __future__ import annotations

from pathlib import Path

import pytest

from kvmha.actions.backup_store.stored_guest import parse_stored_guest, read_guest_files
from kvmha.cluster.description import cluster_yaml, render
from kvmha.errors import UserError
from kvmha.features.restore import old_description
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import guest_part, target_role
from kvmha.tools.restic import StoredFile
from tests.unit.features.restore.stored import BACKUP, UUID, disk, domain, stored_guest

CARD = "<interface type='bridge'><source bridge='br0'/>{}</interface>"

DESCRIPTION = """\
cluster: demo  # ours
nodes:
  - {name: n1, addresses: [10.0.0.1], fencing: {agent: fence_ipmilan}}
  - {name: n2, addresses: [10.0.0.2], fencing: {agent: fence_ipmilan}}
drbd:
  - {name: r0, minor: 0, disk: /dev/vg0/r0, port: 7788}
guests:
  - name: web1
    priority: 20
    prefers: n1
    nodes: [n1]
    never_with: [db1]
    shutdown_time: 300
    options: {on_paused: failed}
  - {name: db1, disks: [r0]}
floating_ips:
  - {name: near, ip: 10.0.0.8, cidr_netmask: 24, nic: br0, follows: web1}
  - {name: free, ip: 10.0.0.9, cidr_netmask: 24, nic: br0}
backup: {repository: /srv/guests}
"""


def test_the_next_definition_gets_the_identity_that_the_guest_ran_with():
    waiting = domain(CARD.format(""), "<title>new</title>").replace(f"<uuid>{UUID}</uuid>", "")
    stored = stored_guest(domain(CARD.format("<mac address='52:54:00:00:00:07'/>")), files={"next-start.xml": waiting})
    assert [part for part in ("<title>new", UUID, "52:54:00:00:00:07") if part not in stored.definition] == []
    assert stored.notes == ()


@pytest.mark.parametrize(
    "waiting",
    [domain(disks=""), domain(disks=disk("vda", "/old/b.img") + disk("vdb")), domain().replace("0001", "0002"), "<dom"],
    ids=["disk removed", "disks exchanged", "another guest", "half written"],
)
def test_a_next_definition_that_the_data_do_not_belong_to_is_not_used(waiting):
    stored = stored_guest(files={"next-start.xml": waiting})
    assert (stored.definition, len(stored.notes)) == (domain(), 1)


def test_a_renamed_guest_has_its_new_name():
    assert "<name>www</name>" in stored_guest(backup=BACKUP.replace(guest="www", made_as="web1")).definition


def test_without_fields_the_resource_tells_them():
    root = cib.load(render.render_cib(cluster_yaml.parse(DESCRIPTION, "it"))).copy_tree()
    target_role.write(root, "web1", target_role.STOPPED)
    stored = stored_guest(files={"resource.xml": guest_part.format_part(root, "web1")})
    wanted = {"priority=20", "prefers=n1", "never_with=db1", "shutdown_time=300", "options.on_paused=failed"}
    assert set(stored.fields) == wanted | {"options.domain=web1", "options.definition=cluster"}
    assert (stored.banned, stored.stopped, stored.guests) == (("n2",), ("web1",), None)


def test_fields_that_are_not_valid_are_named_and_left_out():
    fields = {"priority": "high", "later": 1, "nodes": [["n1"]], "options": {"x y": "1"}, "migrate": False}
    stored = stored_guest(fields={**fields, "service": {"probe": "/usr/local/bin/ask", "interval": 60}})
    assert (stored.fields, stored.probe) == (("migrate=false", "service.probe=/usr/local/bin/ask"), "")
    assert len(stored.notes) == 4


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"xml": "<domain/>"}, "not a guest's definition"),
        ({"xml": domain().replace("web1", "../web1")}, "<name>: not valid"),
        ({"xml": domain().replace("0001", "0002")}, "another UUID"),
        ({"xml": domain().replace("<uuid>", "<uuid><x/>")}, "elements within"),
        ({"xml": domain(disks="")}, 'has no disk "vda"'),
        ({"files": {"facts.json": "[]"}}, "facts.json is damaged"),
        ({"backup": BACKUP.replace(guest="a/b")}, "not the name of a guest"),
        ({"backup": BACKUP.replace(uuid="../x")}, "another UUID"),
    ],
)
def test_a_backup_that_is_no_guest_is_refused(changes, message):
    with pytest.raises(UserError, match=message):
        stored_guest(**changes)


@pytest.mark.parametrize(("offset", "byte"), [(15, 1), (79, 4)], ids=["backing file", "data file"])
def test_uefi_variables_that_name_a_file_are_refused(offset, byte):
    header = bytearray(b"QFI\xfb\0\0\0\3".ljust(104, b"\0"))
    assert parse_stored_guest(BACKUP, {"domain.xml": domain().encode(), "nvram": bytes(header)}).files
    header[offset] = byte
    with pytest.raises(UserError, match="names another file"):
        parse_stored_guest(BACKUP, {"domain.xml": domain().encode(), "nvram": bytes(header)})


class Repository:
    """It lists a file, and restores a link in its place."""

    def __init__(self, size, target):
        self.size = size
        self.target = target

    def list_files(self, _id, _folder):
        return {"/nvram": StoredFile(size=self.size, stamp=0)}

    def restore(self, _id, folder, only):
        Path(folder, "nvram").symlink_to(self.target)


@pytest.mark.parametrize(("size", "message"), [(5, "is not the file that it lists"), (1 << 40, "has over 128 MiB")])
def test_links_and_huge_files_are_not_read(tmp_path, size, message):
    (tmp_path / "own").write_text("own")
    with pytest.raises(UserError, match=message):
        read_guest_files(Repository(size, tmp_path / "own"), BACKUP)


def test_only_a_later_backup_of_the_same_cluster_tells_that_a_guest_was_removed():
    witness = stored_guest(guests=["web1", "db1"])
    old = BACKUP.replace(guest="old1", at=900.0)
    others = (
        old.replace(at=1100.0),
        old.replace(cluster="other"),
        old.replace(guest="db1"),
        old.replace(made_as="db1"),
    )
    assert witness.knows_removed(old)
    assert not any(map(witness.knows_removed, others))
    assert not stored_guest().knows_removed(old)


def test_the_description_for_a_new_cluster_is_valid_without_its_guests():
    text = old_description.format_for_new_cluster(stored_guest(files={"cluster.yaml": DESCRIPTION}))
    new = cluster_yaml.parse(text, "it")
    assert (new.guests, new.drbd, [each.name for each in new.floating_ips]) == ((), (), ["free"])
    assert [part for part in ("# ours", "# Add pools", "nic: br0, follows: web1}") if part not in text] == []
    with pytest.raises(UserError, match="is damaged"):
        old_description.format_for_new_cluster(stored_guest(files={"cluster.yaml": "- ["}))
