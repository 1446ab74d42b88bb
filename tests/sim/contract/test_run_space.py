"""A /run that is made writable: the played one beside a real tmpfs."""

from __future__ import annotations

import os

import pytest

from kvmha.host import Host
from kvmha.tools.linux import run_space
from tests.sim.contract.two_hosts import run_played

pytestmark = [pytest.mark.system, pytest.mark.covers("kvmha/policy/", "tests/sim/tools/")]


def enlarge_twice(host):
    for _ in range(2):
        was_full = bool(run_space.make_writable(host, timeout=60))
        space = os.statvfs(run_space.FOLDER)
        yield was_full, space.f_bavail * space.f_frsize


def play(host, _folder):
    host.files.fill("/run")
    return enlarge_twice(host)


def test_it_grows_once(tmp_path, monkeypatch):
    if os.geteuid() != 0:
        pytest.skip("only root can mount")
    folder = str(tmp_path)
    played = run_played(play, folder)
    monkeypatch.setattr(run_space, "FOLDER", folder)
    host = Host()
    host.run("mount", "-t", "tmpfs", "-o", "size=4k", "none", folder, timeout=60)
    try:
        (tmp_path / "filler").write_bytes(bytes(4096))
        real = list(enlarge_twice(host))
    finally:
        host.run("umount", folder, timeout=60)
    assert played == real == [(True, run_space.ADDED_BYTES), (False, run_space.ADDED_BYTES)]


@pytest.mark.parametrize("options", ["ro", "nr_inodes=1", "ro,size=4k,nr_inodes=1"])
def test_a_real_one_takes_a_file_afterwards(tmp_path, monkeypatch, options):
    if os.geteuid() != 0:
        pytest.skip("only root can mount")
    monkeypatch.setattr(run_space, "FOLDER", str(tmp_path))
    host = Host()
    host.run("mount", "-t", "tmpfs", "-o", options, "none", str(tmp_path), timeout=60)
    try:
        with pytest.raises(OSError, match=r"Read-only|No space"):
            (tmp_path / "mark").write_text("x")
        assert run_space.make_writable(host, timeout=60)
        (tmp_path / "mark").write_text("x")
        assert not run_space.make_writable(host, timeout=60)
    finally:
        host.run("umount", str(tmp_path), timeout=60)
