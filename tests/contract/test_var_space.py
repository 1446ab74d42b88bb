"""The reserve of /var, as Pacemaker's drop-in makes it and a guest's start frees it, on a real file system."""

from __future__ import annotations

import os
import re
import shlex

import pytest

from kvmha.host import Host
from kvmha.store.files import RESERVE
from kvmha.tools.linux import var_space
from tests.places import relocate

pytestmark = pytest.mark.system


@pytest.fixture
def var(tmp_path, monkeypatch, checkout, size):
    if os.geteuid() != 0:
        pytest.skip("only root can mount")
    drop_in = (checkout / "cluster-templates/shared/systemd/pacemaker.conf").read_text()
    (line,) = re.findall(r"ExecStartPre=-(.*fallocate.*)", drop_in)
    relocate(monkeypatch, RESERVE, RESERVE.path.replace("/var", str(tmp_path)))
    host = Host()
    host.run("mount", "-t", "tmpfs", "-o", f"size={size}", "none", str(tmp_path), timeout=60)
    try:
        host.run(*shlex.split(line.replace("/var", str(tmp_path))), timeout=60, ok=None)
        yield tmp_path
    finally:
        host.run("umount", str(tmp_path), timeout=60)


@pytest.mark.parametrize("size", ["101m"])
def test_it_is_kept_until_the_file_system_is_full(var):
    var_space.free_reserve(Host(), pytest.fail)
    with pytest.raises(OSError, match="No space"):
        (var / "filler").write_bytes(bytes(101 << 20))
    var_space.free_reserve(Host(), print)
    assert (var / "log").write_bytes(bytes(1 << 20))


@pytest.mark.parametrize("size", ["20m"])
def test_it_does_not_take_the_last_room(var):
    assert os.listdir(var / "lib/kvmha") == []
