"""The rules about network, machine and write latency: at which numbers they find something."""

from __future__ import annotations

import pytest

from kvmha.policy.hosts.host_facts import Bond, Stall, WriteLatency
from tests.unit.cluster.check.hosts import healthy
from tests.unit.cluster.check.hosts.healthy import HOST, PATH, findings

ONE_LEG = Bond(name="bond0", legs=("enp1s0f0", "enp1s0f1"), dead_legs=("enp1s0f0",))


def test_nothing_is_wrong_with_healthy_hosts():
    assert findings() == {}


@pytest.mark.parametrize(
    ("fields", "rule", "chain"),
    [
        pytest.param(
            {"paths": (PATH.replace(carries_mtu=False),)},
            "path-mtu", "eth1: packets of 9000 bytes do not reach 10.77.1.12", id="mtu",
        ),
        pytest.param({"bonds": (ONE_LEG,)}, "bond-leg", "1 of 2 links work; not enp1s0f0", id="bond"),
        pytest.param(
            {"paths": (PATH.replace(round_trip_ms=8.0),)},
            "tcp-buffers", "buffer of 3072 KiB / 8 ms round trip = 375 MiB/s < 1120 MiB/s", id="a-long-way",
        ),
        pytest.param({"steal_percent": 23.4}, "steal", "23 % steal time since the boot", id="steal"),
        pytest.param(
            {"stalls": (Stall(resource="io", kind="full", percent=31.0),)},
            "stalls", "all processes waited for io during 31 % of the last 5 minutes", id="stalls",
        ),
        pytest.param(
            {"unattended_upgrades": ("dnf-automatic",)}, "unattended-upgrades",
            "dnf-automatic is on, and does not leave out corosync and pacemaker", id="unattended",
        ),
        pytest.param({"has_cockpit_machines": True}, "cockpit-machines", "cockpit-machines is installed", id="cockpit"),
        pytest.param(
            {"mislabelled": ("/var/lib/kvmha/drbd is var_lib_t", "/var/lib/kvmha/drbd/r0 is var_lib_t")},
            "selinux-labels", "/var/lib/kvmha/drbd is var_lib_t, and 1 more", id="labels",
        ),
        pytest.param({"clock_source": "hpet"}, "slow-clock", "clock source hpet; expected tsc", id="clock"),
        pytest.param(
            {"zoned_disks": ("sdb host-aware",)}, "zoned-disk", "/sys/block/sdb/queue/zoned: host-aware", id="zoned"
        ),
        pytest.param(
            {"kernel": "6.1.0-28-amd64"}, "kernel-differs",
            "n1: 6.1.0-28-amd64, n2: 6.1.0-32-amd64, n3: 6.1.0-32-amd64", id="kernel",
        ),
        pytest.param(
            {"microcode": "0x2006b06"}, "microcode-differs",
            "Intel(R) Xeon(R) Gold 6130: n1: 0x2006b06, n2: 0x2007006, n3: 0x2007006", id="microcode",
        ),
        pytest.param(
            {"write_latency": (WriteLatency(folder="/srv/vm", sync_ms=48.0),)},
            "slow-twin", "n1: 48.0 ms, n2: 2.0 ms, n3: 2.0 ms", id="a-slow-disk",
        ),
    ],
)  # fmt: skip
def test_what_is_found_has_the_numbers_of_the_host(fields, rule, chain):
    found = findings(**fields)
    assert {name: each.chain for name, each in found.items()} == {rule: chain}


@pytest.mark.parametrize(
    "fields",
    [
        pytest.param({"processor": "AMD EPYC 7302", "microcode": "0x830107c"}, id="another-processor"),
        pytest.param({"processor": "", "microcode": ""}, id="a-processor-that-tells-nothing"),
        pytest.param({"paths": (PATH.replace(speed_mib_s=None, round_trip_ms=50.0),)}, id="a-virtual-card"),
        pytest.param({"bonds": (Bond(name="b", legs=("a", "b", "c"), dead_legs=("a",)),)}, id="two-of-three-legs"),
        pytest.param({"bonds": (Bond(name="bond0", legs=(), dead_legs=()),)}, id="a-bond-that-nobody-uses"),
        pytest.param({"stalls": (Stall(resource="io", kind="some", percent=35.0),)}, id="a-backup-runs"),
        pytest.param({"write_latency": (WriteLatency(folder="/srv/vm", sync_ms=4.0),)}, id="both-are-fast"),
        pytest.param({"write_latency": (WriteLatency(folder="/data", sync_ms=90.0),)}, id="no-twin"),
    ],
)
def test_what_harms_nobody_is_no_finding(fields):
    assert findings(**fields) == {}


def test_what_was_not_measured_says_why():
    told = healthy.report(
        HOST.replace(write_latency=None, why_unknown={"write_latency": "write_latency: fio is not installed"}),
        HOST.replace(paths=(PATH.replace(node="n1", address="10.77.1.11", carries_mtu=None),)),
    )
    assert {(each.subject, each.said) for each in told.unknown} == {
        ("n1", "write_latency: fio is not installed"), ("n2", "n1 does not answer pings to 10.77.1.11")
    }  # fmt: skip
