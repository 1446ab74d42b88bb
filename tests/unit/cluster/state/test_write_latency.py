"""How fast guests' file systems write: once for each, with a file that does not stay."""

from __future__ import annotations

import json
import os

import pytest

from kvmha.cluster.state.write_latency import measure_write_latency
from kvmha.host import CommandError, CommandMissing, CommandTimeout
from kvmha.policy.hosts.host_facts import GuestDisk, WriteLatency
from kvmha.tools.block import fio
from kvmha.tools.linux import mountinfo
from tests.fakes import FakeHost
from tests.unit.tools import storage_recordings as recorded

# Printed by fio 3.33 for this very command, with most of its fields left out.
OUTPUT = json.dumps({"fio version": "fio-3.33", "jobs": [{"jobname": "kvmha", "error": 0, "sync": {
    "total_ios": 0, "lat_ns": {"min": 78201, "max": 16532568, "mean": 242729.67118, "stddev": 724005.634883, "N": 11742,
    "percentile": {"50.000000": 115200, "99.000000": 3031040, "99.990000": 16187392}}}}]})  # fmt: skip


def disk(source):
    return GuestDisk(definition="/etc/kvmha/guests/web1.xml", target="vda", source=source)


def argv(folder):
    return fio.measure_argv(f"{folder}/.kvmha-host-check-{os.getpid()}")


@pytest.fixture
def host():
    host = FakeHost()
    host.files[mountinfo.PATH] = recorded.MOUNTS.encode()
    return host


def test_each_file_system_is_measured_once(host):
    host.commands |= {argv("/srv/vm"): OUTPUT, argv("/var/lib"): OUTPUT}
    disks = [disk("/srv/vm/a.img"), disk("/srv/vm/old/b.img"), disk("/dev/sdb"), disk("/var/lib/c.img")]
    assert measure_write_latency(host, disks) == (
        WriteLatency(folder="/srv/vm", sync_ms=3.03104), WriteLatency(folder="/var/lib", sync_ms=3.03104)
    )  # fmt: skip


def test_a_file_that_fio_left_is_removed(host):
    host.commands[argv("/srv/vm")] = CommandTimeout
    left = f"/srv/vm/.kvmha-host-check-{os.getpid()}"
    host.files[left] = b""
    with pytest.raises(CommandError, match="did not end within 60 s"):
        measure_write_latency(host, [disk("/srv/vm/a.img")])
    assert left not in host.files


def test_what_cannot_be_measured_says_why(host):
    host.commands[argv("/srv/vm")] = CommandMissing
    with pytest.raises(CommandError, match="fio is not installed"):
        measure_write_latency(host, [disk("/srv/vm/a.img")])
    with pytest.raises(ValueError, match="no guest has its disk in a file system"):
        measure_write_latency(host, [disk("/dev/sdb")])
    with pytest.raises(ValueError, match="no times of synchronisation"):
        fio.parse_sync_ms('{"jobs": []}')
