"""The real qemu-io takes the options with which a node tries a network disk, and its errors are understood."""

from __future__ import annotations

import base64
import functools
import shutil
import socket
import subprocess

import pytest

from kvmha.host import Host
from kvmha.storage import disk_probe
from kvmha.tools.domain.disks import Image, Secret

pytestmark = pytest.mark.skipif(not shutil.which("qemu-io"), reason="not installed: qemu-io")

VIRSH = """#!/bin/sh
case "$4 ${5-}" in
    "secret-list ") echo " 1111   ceph   san disk"; echo " 2222   iscsi san disk" ;;
    "secret-get-value 2222") echo %s ;;
    *) echo "error: failed to get secret" >&2; exit 1 ;;
esac
"""


@pytest.fixture
def closed_port():
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield {"name": "127.0.0.1", "port": str(bound.getsockname()[1])}


def test_a_disk_of_nbd_is_read_until_its_server_has_gone(tmp_path, closed_port):
    host = Host()
    path = tmp_path / "s"
    (tmp_path / "disk").write_bytes(bytes(4096))
    image = Image(kind="network", protocol="nbd", name="web1", servers=({"socket": str(path)},))
    with subprocess.Popen(("qemu-nbd", "-t", "-f", "raw", "-x", "web1", "-k", path, tmp_path / "disk")) as server:
        try:
            assert any(not disk_probe.try_read(host, image, 30.0) for _ in host.poll(30.0, 0.05))
        finally:
            server.terminate()
    assert disk_probe.is_loss(disk_probe.try_read(host, image.replace(servers=(closed_port,)), 30.0))


@pytest.mark.parametrize(("usage", "is_tried"), [("san disk", True), ("another", False)])
def test_a_disk_of_iscsi_is_tried_with_the_secret_of_libvirt(tmp_path, closed_port, usage, is_tried):
    (tmp_path / "virsh").write_text(VIRSH % base64.b64encode(b"password").decode())
    (tmp_path / "virsh").chmod(0o755)
    host = Host()
    host.run = functools.partial(host.run, "env", f"PATH={tmp_path}:/usr/bin:/bin")
    image = Image(
        kind="network", protocol="iscsi", name="iqn.2026-01.example:san/1", servers=(closed_port,), user="web1",
        password=Secret(usage=usage, usage_type="iscsi"),
    )  # fmt: skip
    error = disk_probe.try_read(host, image, 30.0)
    assert (bool(error), disk_probe.is_loss(error)) == (True, is_tried), error
