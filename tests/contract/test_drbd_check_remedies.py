"""What kvmha cluster check offers for DRBD, drbdadm takes: in the words of DRBD 8.4, and of 9."""

from __future__ import annotations

from pathlib import Path

import pytest

from kvmha.host import Host
from tests.contract.test_node_files import need, need_root
from tests.unit.cluster.check.test_drbd_configuration import (
    FENCED,
    NUMBERS,
    POOR,
    QUORUM,
    THIRD,
    findings,
    offered,
    offered_for,
    resource,
)

pytestmark = pytest.mark.system

HOST = Host()
MODULES = {"8.4": "8.4.11", "9": "9.1.0"}


@pytest.mark.parametrize("version", NUMBERS)
@pytest.mark.parametrize("poor", POOR)
def test_drbdadm_takes_what_is_offered(version, poor, tmp_path):
    for line in offered(resource(version, POOR[poor])):
        assert "resource r1 {" in drbdadm(version, tmp_path, resource(version, line), "dump", "all")


def test_a_host_without_a_disk_is_connected_once_and_not_fenced(tmp_path):
    found = findings(resource("9", QUORUM, THIRD, FENCED, "connection-mesh { hosts n1 n2 n3; }"))
    said = drbdadm("9", tmp_path, resource("9", QUORUM, THIRD, FENCED, *offered_for(found)), "-d", "up", "r1")
    peers = [line.split() for line in said.splitlines() if " new-peer " in line]
    assert {words[3]: words[-1] for words in peers} == {
        "2": "--fencing=resource-and-stonith", "3": "--fencing=dont-care",
    }  # fmt: skip
    assert len(peers) == 2


def drbdadm(version: str, folder: Path, text: str, *words: str) -> str:
    """Return what drbdadm of a DRBD version says of a configuration on n1. Fails the test if it refuses it."""
    need("drbdadm", "unshare", "hostname", "ip")
    need_root()
    conf = folder / "drbd.conf"
    conf.write_text("global { usage-count no; }\n" + text)
    script = 'hostname n1 && ip link set lo up && ip address add 10.77.1.11 dev lo && exec drbdadm -c "$@"'
    argv = ("unshare", "--uts", "--net", "sh", "-c", script, "sh", str(conf), *words)
    done = HOST.run(*argv, timeout=60, ok=None, env={"DRBD_DRIVER_VERSION_OVERRIDE": MODULES[version]})
    assert (done.rc, done.err) == (0, ""), f"{text}\n{done.err}"
    return done.out
