"""What kvmha cluster setup does to a device, with real LVM on loop devices.

LVM makes no thin pool without the kernel's device mapper, so these runs end before lvcreate's work or have a stand-in
for it; tests/lab/drbd/test_getting_started_pair.py makes the pool.
"""

from __future__ import annotations

import os
import shutil
import subprocess
from types import SimpleNamespace

import pytest

from kvmha.cluster.description.fields import Pool
from kvmha.features.apply import new_thin_pools
from kvmha.features.apply.apply_steps import ApplyError
from kvmha.host import Host

pytestmark = pytest.mark.system

GROUP = f"kvmhatest{os.getpid()}"
MIB = 1 << 20

OWN = "# mine\nglobal { activation = 0 }\ndevices { scan_lvs = 0 }\n"


def run(*argv):
    return subprocess.run(argv, check=True, capture_output=True, text=True).stdout


class Node:
    """This machine, with one loop device and a configuration of LVM in which it sees no other."""

    def __init__(self, folder, device):
        self.folder = folder
        self.device = device
        self.pool = Pool(name="fast", drbd=f"{GROUP}/pool", device=device)
        self.access = SimpleNamespace(host_of=lambda _node: Host())
        (folder / "lvm.conf").write_text(f'devices {{ filter = [ "a|^{device}$|", "r|.*|" ] }}\n')
        (folder / "lvmlocal.conf").write_text(OWN)
        self.give_lvcreate(f'echo "$@" > {folder}/lvcreate-was')

    def give_lvcreate(self, body):
        (self.folder / "lvcreate").write_text(f"#!/bin/sh\n{body}\n")
        (self.folder / "lvcreate").chmod(0o755)

    def run(self, node, script, *arguments):
        done = subprocess.run(["sh", "-c", script, "sh", *arguments], check=False, capture_output=True, text=True)
        if done.returncode:
            raise ApplyError(f"{node}: {done.stderr}")
        return done.stdout

    def inspect(self):
        return new_thin_pools.inspect_pool(self, self.pool, "n1")

    def write(self, offset):
        with open(self.device, "r+b") as file:
            file.seek(offset, os.SEEK_END if offset < 0 else os.SEEK_SET)
            file.write(b"x")


@pytest.fixture
def node(tmp_path, monkeypatch):
    if os.geteuid() != 0 or not shutil.which("lvm"):
        pytest.skip("needs root and LVM")
    run("truncate", "--size", "8T", tmp_path / "disk")
    device = run("losetup", "--find", "--show", tmp_path / "disk").strip()
    monkeypatch.setenv("LVM_SYSTEM_DIR", str(tmp_path))
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    yield Node(tmp_path, device)
    run("losetup", "--detach", device)


def test_an_empty_device_gets_the_pool_also_in_a_second_run(node):
    new = node.inspect().new
    assert new_thin_pools.describe(new).endswith(f"{node.device}: 8.0 TiB, chunks of 64 KiB, 15.8 GiB of metadata")
    node.give_lvcreate("exit 5")
    with pytest.raises(ApplyError):
        new_thin_pools.make_pool(node, new)
    node.give_lvcreate(f'echo "$@" > {node.folder}/lvcreate-was')
    assert new_thin_pools.make_pool(node, node.inspect().new) == []
    assert "--chunksize 64k --poolmetadatasize 16128m --zero y" in (node.folder / "lvcreate-was").read_text()
    conf = (node.folder / "lvmlocal.conf").read_text()
    assert (conf.startswith(OWN), conf.count("global_filter")) == (True, 1)
    assert {"scan_lvs=0", f"global_filter={new_thin_pools.FILTER}"} <= set(run("lvmconfig", "devices").split())
    profile = run("lvmconfig", "--metadataprofile", "kvmha", "activation/thin_pool_autoextend_threshold")
    assert profile == "thin_pool_autoextend_threshold=95\n"
    # Now it is a volume group like any other, whose pool somebody may have removed.
    assert f"no such thin pool: {GROUP}/pool (lvcreate --type thin-pool" in node.inspect().problem
    with pytest.raises(ApplyError, match="has a volume group"):
        new_thin_pools.make_pool(node, new)


@pytest.mark.parametrize(
    ("use", "problem"),
    [
        (lambda node: run("mkswap", node.device, "1024"), "holds swap"),
        (lambda node: run("pvcreate", node.device), "holds LVM2_member"),
        (lambda node: node.write(MIB + 1024), "holds data"),
        (lambda node: node.write(-1), "holds data"),
        (lambda node: open(node.device, "rb"), "is open in the process"),  # noqa: SIM115
    ],
)
def test_a_device_that_holds_anything_is_not_written_even_if_it_was_empty_at_the_check(node, use, problem):
    new = node.inspect().new
    user = use(node)
    assert node.inspect().problem.startswith(f"{node.device} {problem}")
    with pytest.raises(ApplyError, match=problem):
        new_thin_pools.make_pool(node, new)
    getattr(user, "close", int)()
    assert (GROUP in run("vgs"), (node.folder / "lvmlocal.conf").read_text()) == (False, OWN)


def test_a_filter_of_the_administrator_stays(node):
    own = f'{OWN}devices {{ global_filter = [ "r|/dev/zd|" ] }}\n'
    (node.folder / "lvmlocal.conf").write_text(own)
    (warning,) = new_thin_pools.make_pool(node, node.inspect().new)
    assert (new_thin_pools.FILTER in warning, (node.folder / "lvmlocal.conf").read_text()) == (True, own)
