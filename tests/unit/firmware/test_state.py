"""A guest's UEFI variables and TPM on three nodes, through starts, migrations and losses."""

from __future__ import annotations

import random
from types import SimpleNamespace

import pytest

from kvmha.firmware import copies, paths, state
from kvmha.firmware.state import FirmwareError, GuestFirmware
from kvmha.host import CommandTimeout
from kvmha.policy.guests import firmware_copies
from kvmha.store import blocks
from kvmha.store.files import FIRMWARE_COPIES
from kvmha.tools.libvirt.node_files import Folder
from tests.fakes import HANGS, FakeHost

UUID = "8f1c1e2c-52a4-4d0e-9a56-0d2f5b2b7a10"
XML = (
    f"<domain><name>web1</name><uuid>{UUID}</uuid><os firmware='efi'/>"
    "<devices><tpm><backend type='emulator' persistent_state='yes'/></tpm></devices></domain>"
)
PATHS = paths.parse_paths(XML)
TPM = "tpm2-00.permall"


class Files:
    """A node's files as its libvirt shows them."""

    def __init__(self, host):
        self.host = host

    def read_file(self, path, limit):
        return self.host.files.get(path)

    def write_secret_file(self, path, content, limit):
        self.host.write(path, content, mode=0o600)

    def read_folder(self, path):
        return Folder(free_bytes=1, names=tuple(self.host.list_names(path)))

    def remove_file(self, path):
        self.host.remove(path)


class ScriptedHosts:
    """Three hosts for the copies of one guest's firmware, with the one property that these read and write."""

    def __init__(self, monkeypatch):
        self.hosts = {name: FakeHost() for name in ("n1", "n2", "n3")}
        self.offline = set()
        self.properties = {}
        for name, host in self.hosts.items():
            host.files["/proc/sys/kernel/hostname"] = name.encode()
        monkeypatch.setattr(state.crm_mon, "query", self.query_status)
        monkeypatch.setattr(state.libvirt, "import_binding", lambda: None)
        monkeypatch.setattr(state.libvirt, "Libvirt", lambda _host, node, _limit: Files(self.hosts[node]))
        monkeypatch.setattr(
            state.crm_attribute, "read_property", lambda _h, name, timeout: self.properties.get(name, "")
        )
        monkeypatch.setattr(
            state.crm_attribute,
            "write_property",
            lambda _h, _b, name, text, timeout: self.properties.update({name: text}),
        )

    def query_status(self, _host, timeout):
        nodes = [SimpleNamespace(name=name, is_guest=False, is_online=name not in self.offline) for name in self.hosts]
        return SimpleNamespace(nodes=nodes)

    def firmware(self, node):
        return GuestFirmware(self.hosts[node], "web1", UUID, PATHS, peer_uri=str)

    def change(self, node, word):
        self.hosts[node].files.update({path: f"{name} {word}".encode() for name, path in PATHS.items()})

    def run(self, node, word):
        self.change(node, word)
        return self.firmware(node).copy_own(is_trusted=True)

    def start(self, node):
        """Return the word that a start finds, and whether it says that it is old."""
        older = self.firmware(node).put_in_place()
        (word,) = {self.hosts[node].files.get(path, b" ").decode().partition(" ")[2] for path in PATHS.values()}
        return word, bool(older)

    @property
    def record(self):
        return blocks.FIRMWARE.load(self.properties["kvmha-firmware-web1"], firmware_copies.FirmwareRecord)


@pytest.fixture
def cluster(monkeypatch):
    return ScriptedHosts(monkeypatch)


def test_a_new_guest_starts_with_nothing(cluster):
    assert cluster.start("n1") == ("", False)
    assert cluster.properties == {}


def test_the_survivor_has_the_state_of_the_dead_node_and_the_configuration_has_none_of_it(cluster):
    assert cluster.run("n1", "sealed") == {}
    cluster.offline = {"n1", "n3"}
    assert cluster.start("n2") == ("sealed", False)
    assert "sealed" not in str(cluster.properties)
    assert {cluster.hosts["n2"].permissions[path] for path in PATHS.values()} == {0o600}


def test_a_node_that_was_away_fetches_the_newest_copy(cluster):
    cluster.run("n1", "first")
    cluster.offline = {"n2"}
    assert list(cluster.run("n1", "second")) == ["n2"]
    cluster.offline = {"n1"}
    assert cluster.start("n2") == ("second", False)


def test_a_node_with_an_older_copy_starts_the_guest_says_so_and_its_state_is_the_newest_then(cluster):
    cluster.run("n1", "first")
    cluster.offline = {"n2", "n3"}
    cluster.run("n1", "second")
    cluster.offline = {"n1"}
    assert cluster.start("n2") == ("first", True)
    cluster.firmware("n2").copy_own(is_trusted=True)
    cluster.offline = set()
    assert cluster.start("n1") == ("first", False)


def test_a_node_without_a_copy_refuses_also_with_an_empty_tpm_of_its_own(cluster):
    cluster.offline = {"n2", "n3"}
    cluster.run("n1", "sealed")
    cluster.offline = {"n1"}
    cluster.change("n2", "empty")
    with pytest.raises(FirmwareError, match=r"web1: no copy of its UEFI variables and TPM on this node \(start n1\)"):
        cluster.start("n2")


def test_the_state_of_a_guest_that_was_started_by_hand_is_not_spread(cluster):
    cluster.run("n1", "sealed")
    before = cluster.record
    cluster.change("n2", "empty")
    with pytest.raises(FirmwareError, match="not started by the cluster"):
        cluster.firmware("n2").copy_own(is_trusted=False)
    assert cluster.record == before
    assert cluster.start("n2") == ("sealed", False)
    replaced = cluster.hosts["n2"].files[f"{FIRMWARE_COPIES.path}/{UUID}/replaced.tar.gz"]
    assert copies.unpack(replaced)[TPM].endswith(b"empty")


def test_what_changed_after_the_last_copy_is_kept_on_the_same_node(cluster):
    cluster.run("n1", "copied")
    cluster.change("n1", "later")
    assert cluster.start("n1") == ("later", False)


def test_the_tpm_that_a_live_migration_has_deleted_comes_back(cluster):
    cluster.run("n1", "sealed")
    cluster.hosts["n1"].remove(PATHS[TPM])
    assert cluster.start("n1") == ("sealed", False)


def test_a_guest_that_was_stopped_before_the_upgrade_gets_the_files_of_the_node_that_ran_it(cluster):
    cluster.change("n3", "sealed")
    cluster.hosts["n1"].files[PATHS[paths.NVRAM]] = b"nvram left behind"
    assert cluster.start("n1") == ("sealed", False)


@pytest.mark.parametrize(
    "damage", [lambda packed: packed[:-9], lambda packed: bytes(len(packed))], ids=["cut", "zeros"]
)
def test_a_copy_that_is_not_whole_does_not_count_and_is_sent_again(cluster, damage):
    cluster.run("n1", "first")
    cluster.run("n1", "second")
    path = f"{FIRMWARE_COPIES.path}/{UUID}/{cluster.record.generation}.tar.gz"
    files = cluster.hosts["n2"].files
    files[path] = damage(files[path])
    cluster.offline = {"n1", "n3"}
    assert cluster.start("n2") == ("first", True)
    cluster.offline = set()
    cluster.firmware("n1").copy_own(is_trusted=True)
    assert cluster.start("n2") == ("second", False)


def test_a_restored_state_is_the_newest_on_all_nodes(cluster):
    cluster.run("n1", "today")
    cluster.firmware("n2").replace({name: f"{name} yesterday".encode() for name in PATHS})
    assert [cluster.start(node) for node in cluster.hosts] == [("yesterday", False)] * 3


def test_few_copies_are_kept_and_an_unchanged_state_makes_none(cluster):
    for number in range(15):
        cluster.run("n1", str(number))
    before = cluster.record
    cluster.run("n1", "14")
    assert cluster.record == before
    for host in cluster.hosts.values():
        assert len(copies.parse_generations(host.list_names(f"{FIRMWARE_COPIES.path}/{UUID}"))) == copies.KEPT


@pytest.mark.parametrize("seed", range(30))
def test_whatever_nodes_and_clocks_do_a_start_has_the_last_copied_state_or_says_that_it_has_not(cluster, seed):
    chance = random.Random(seed)
    node = "n1"
    last = "0"
    cluster.run(node, last)
    for step in range(1, 40):
        for host in cluster.hosts.values():
            host.wall_clock = (1e9 + chance.uniform(-3600, 3600)).__float__
        node = chance.choice(sorted(cluster.hosts))
        cluster.offline = {name for name in cluster.hosts if name != node and chance.random() < 0.5}
        word, is_old = cluster.start(node)
        assert word
        assert is_old or word == last
        last = str(step) if chance.random() < 0.7 else word
        cluster.run(node, last)


@pytest.mark.parametrize(
    ("more", "expected"),
    [
        ("<os><type>hvm</type></os>", {}),
        ("<os firmware='efi'><loader stateless='yes'/></os>", {}),
        ("<os><loader type='pflash' format='qcow2'>/c</loader></os>", {"nvram": f"{paths.NVRAM_FOLDER}/a_VARS.qcow2"}),
        ("<os><nvram type='file'><source file='/v.fd'/></nvram></os>", {"nvram": "/v.fd"}),
        ("<os firmware='efi'><nvram type='network'><source name='x'/></nvram></os>", {}),
        ("<devices><tpm><backend type='passthrough'/></tpm></devices>", {}),
        ("<devices><tpm><backend type='emulator' persistent_state='no'/></tpm></devices>", {}),
        (
            "<devices><tpm><backend type='emulator' version='1.2'/></tpm></devices>",
            {"tpm-00.permall": f"{paths.TPM_FOLDER}/{UUID}/tpm1.2/tpm-00.permall"},
        ),
        (
            "<devices><tpm><backend type='emulator'><source type='dir' path='/t'/></backend></tpm></devices>",
            {TPM: f"/t/{TPM}"},
        ),
    ],
)
def test_the_files_are_where_libvirt_has_them(more, expected):
    assert paths.parse_paths(f"<domain><name>a</name><uuid>{UUID}</uuid>{more}</domain>") == expected


def test_a_state_that_lacks_a_file_does_not_replace_the_whole_copy(cluster):
    cluster.run("n1", "first")
    cluster.change("n1", "second")
    del cluster.hosts["n1"].files[PATHS[TPM]]
    with pytest.raises(FirmwareError, match="no such file"):
        cluster.firmware("n1").copy_own(is_trusted=True)
    assert cluster.start("n2") == ("first", False)


@pytest.mark.parametrize("folder", [paths.NVRAM_FOLDER, FIRMWARE_COPIES.path])
def test_the_copy_of_a_stop_gives_up_on_a_disk_that_hangs(cluster, folder):
    cluster.run("n1", "first")
    files = cluster.hosts["n1"].files
    files.update({path: HANGS for path in files if path.startswith(folder)})
    with pytest.raises(CommandTimeout, match="its disk did not answer"):
        cluster.firmware("n1").copy_own(is_trusted=True)


def test_no_state_is_put_in_place_while_another_process_copies_it(cluster, monkeypatch):
    cluster.run("n1", "first")
    host = cluster.hosts["n2"]
    before = dict(host.files)
    monkeypatch.setattr(host, "lock", lambda _path, timeout: None)
    with pytest.raises(FirmwareError, match="another process is copying"):
        cluster.start("n2")
    assert host.files == before


def test_copies_that_arrive_incomplete_do_not_push_out_the_whole_one(cluster, monkeypatch):
    cluster.run("n1", "first")
    monkeypatch.setattr(
        Files, "write_secret_file", lambda files, path, content, limit: files.host.write(path, content[:9])
    )
    for number in range(copies.KEPT + 1):
        assert "has arrived incomplete" in cluster.run("n1", f"later{number}")["n2"]
    cluster.offline.add("n1")
    assert cluster.start("n2") == ("first", True)


@pytest.mark.parametrize("folder", [paths.NVRAM_FOLDER, FIRMWARE_COPIES.path])
def test_a_start_gives_up_on_a_disk_that_answers_no_read(cluster, folder):
    cluster.run("n1", "first")
    files = cluster.hosts["n1"].files
    files.update({path: HANGS for path in files if path.startswith(folder)})
    with pytest.raises(CommandTimeout, match="its disk did not answer"):
        cluster.start("n1")


@pytest.mark.parametrize("offline", [set(), {"n2"}], ids=["has its copy", "fetches it"])
def test_a_start_gives_up_on_a_disk_that_takes_no_write(cluster, monkeypatch, offline):
    cluster.offline = offline
    cluster.run("n1", "first")
    cluster.offline = set()
    host = cluster.hosts["n2"]
    host.files["/var"] = HANGS
    monkeypatch.setattr(host, "write", lambda *_arguments, **_options: host.read("/var"))
    with pytest.raises(TimeoutError, match="its disk has not answered"):
        cluster.start("n2")
