"""The observer tells what is active twice, once, and asks no cluster."""

from __future__ import annotations

import pytest

from kvmha.cli.main import main
from kvmha.features.drill import double_run
from kvmha.features.drill.cluster_watch import SecondDomains
from kvmha.features.drill.node_observer import NodeObserver
from kvmha.resources.virtual_domain import started_domains
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.linux import mountinfo
from kvmha.tools.network import ip_address
from kvmha.tools.qemu.qemu_process import STATUS_FOLDER
from tests.fakes import qemu_cmdline
from tests.unit.features.drill.faults.test_node_fault import CONF
from tests.unit.features.drill.test_node_observer import UUID, Node, look


class Nodes:
    """What the nodes say, a second each, from a list of looks: n1 and n2 with a clock that is 100 s ahead."""

    script: tuple[str, ...] = ()
    deaf_until = 0.0
    """Until when nothing comes from n2."""

    def __init__(self, reach, names, *words):
        self.host = reach.host
        self.words = words
        self.offsets = {"n1": 0.0, "n2": 100.0}
        self.left = list(self.script)
        self.errors = {"n2": "root@n2: Permission denied (publickey)."}

    def __enter__(self):
        return self

    def __exit__(self, *error):
        pass

    def read(self, seconds):
        self.host.sleep(seconds)
        places = self.left.pop(0) if self.left else "-"
        return [
            (node, look(self.host.clock + self.offsets[node], pid=700 if node in places else 0))
            for node in ("n1", "n2")
            if node == "n1" or self.host.clock > self.deaf_until
        ]


@pytest.fixture
def host(monkeypatch):
    monkeypatch.setattr(double_run, "ObserverStreams", Nodes)
    monkeypatch.setattr(double_run, "refuse_old_nodes", lambda _access, _nodes: None)
    host = Node()
    host.files["/proc/sys/kernel/hostname"] = b"n1\n"
    host.files[corosync_conf.PATH] = CONF
    host.commands["logger", "--journald"] = ""
    return host


@pytest.mark.parametrize(
    ("script", "code"),
    [
        pytest.param(["n1"] * 10, 0, id="one-place"),
        pytest.param(["n1", "n1", "-", "n2", "n2", "n1"], 0, id="moves"),
        pytest.param(["n1", "n1", "n1 n2", "n2", "n2"], 0, id="one-look-shows-both"),
        pytest.param(["n1", "n1 n2", "n1 n2", "n1 n2"], 1, id="twice"),
    ],
)
def test_two_nodes_that_both_have_it_for_longer_than_a_look_are_told(host, monkeypatch, capsys, script, code):
    monkeypatch.setattr(Nodes, "script", tuple(script))
    began = host.clock
    assert main(["double-run", "--seconds", "12"], host) == code
    printed = capsys.readouterr().out
    assert printed.count("\n") == code
    assert (UUID in printed) == bool(code)
    assert host.ran == [("logger", "--journald")] * code, "nobody is asked, and the alert is all that is done"
    assert host.clock - began <= 13


def test_a_node_that_is_not_heard_is_named_and_is_no_proof_of_anything(host, monkeypatch, capsys):
    monkeypatch.setattr(Nodes, "deaf_until", float("inf"))
    assert main(["double-run", "--seconds", "40"], host) == 1
    printed = capsys.readouterr().err.splitlines()
    assert printed == [
        "kvmha: n2: not observed: root@n2: Permission denied (publickey).",
        "kvmha: never reached: n2 (root has to log in there by ssh without a password)",
    ]


def test_a_node_that_is_heard_again_is_told(host, monkeypatch, capsys):
    monkeypatch.setattr(Nodes, "deaf_until", host.clock + 30)
    assert main(["double-run", "--seconds", "40"], host) == 0
    assert [line.partition(": ")[2][:16] for line in capsys.readouterr().err.splitlines()] == [
        "n2: not observed", "n2: observed aga"
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("words", "name", "message"),
    [
        pytest.param(["--seconds", "0"], b"n1\n", "--seconds: invalid number: 0", id="seconds"),
        pytest.param([], b"web\n", "web: this host is not a node of the cluster (nodes: n1, n2", id="no-node"),
    ],
)
def test_bad_input_is_named(host, capsys, words, name, message):
    host.files["/proc/sys/kernel/hostname"] = name
    assert main(["double-run", *words], host) == 2
    assert message in capsys.readouterr().err


def test_without_a_cluster_it_says_so(host, capsys):
    del host.files[corosync_conf.PATH]
    assert main(["double-run"], host) == 2
    assert "run it on a node of the cluster" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("name", "path", "is_in_cluster", "things"),
    [
        ("erp", "/srv/other.raw", True, ["guest erp"]),
        ("test", "/srv/erp.raw", True, ["disk /srv/erp.raw (shared storage)"]),
        ("test", "/var/swap.raw", True, []),
        ("erp", "/srv/other.raw", False, []),
    ],
)
def test_a_domain_with_the_name_or_a_disk_of_a_guest_is_a_second_copy(name, path, is_in_cluster, things):
    def observe(node, name, uuid, *paths):
        host = Node()
        host.name = lambda: node
        host.commands[ip_address.ARGV] = "[]"
        host.files[mountinfo.PATH] = b"1 0 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 0:9 / /srv rw - nfs4 nas:/srv rw\n"
        host.processes[700] = qemu_cmdline(name, uuid)
        disks = "".join(f"<disk type='file'><source file='{each}'/><target dev='vda'/></disk>" for each in paths)
        status = f"<domstatus><domain type='kvm'><devices>{disks}</devices></domain></domstatus>"
        host.write(f"{STATUS_FOLDER}/{name}.xml", status)
        if is_in_cluster and uuid == UUID:
            host.write(f"{started_domains.FOLDER}/erp", f"name=erp\nuuid={UUID}\n")
        return {uuid: {**NodeObserver(host).observe()["guests"][uuid], "executes": True}}

    nodes = {
        "n1": observe("n1", "erp", UUID, "/srv/erp.raw", "/var/swap.raw"),
        "n2": observe("n2", name, UUID[:-1] + "f", path),
    }
    copies = SecondDomains()
    assert [
        each.thing for at in range(4) for node in nodes for each in copies.take(node, nodes[node], at, at)
    ] == things
