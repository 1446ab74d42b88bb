"""No guest is let go that must not move, whatever else is true; and each reason is told with its numbers."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvmha.policy.hosts.processors import CpuComparison
from kvmha.policy.migration.migration_devices import COLD, DEVICE_EFFECTS, LIVE, REFUSED, VERDICTS, GuestDevice
from kvmha.policy.migration.migration_path import MigrationPath
from kvmha.policy.migration_preflight import (
    ClusterNode,
    DrbdDisk,
    LibvirtNode,
    MigratingGuest,
    PreflightContext,
    SchedulerPlacement,
    judge_migration,
)
from tests import policy_invariants

N1 = ClusterNode(name="n1", is_online=True)
N2 = ClusterNode(name="n2", is_online=True)
WELL = PreflightContext(
    guest=MigratingGuest(name="web1", nodes=("n1",), memory_mib=4096.0, keeps_running=True, transport="tls"),
    target="n2",
    places=(N1, N2),
    is_quorate=True,
    here=LibvirtNode(version=9000000, qemu_version=7002000),
    there=LibvirtNode(version=9000000, qemu_version=7002000, free_mib=8192.0, cpu="identical", has_copy=False),
)

DEBIAN_13 = {"version": 11003000, "qemu_version": 10000002}


def changed(*, guest=None, there=None, here=None, **view):
    """Return the view in which all is well, with some things different."""
    return WELL.replace(
        guest=WELL.guest.replace(**guest or {}),
        there=WELL.there.replace(**there or {}),
        here=WELL.here.replace(**here or {}),
        **view,
    )


def test_where_all_is_well_it_moves_live_and_nothing_is_said():
    found = judge_migration(WELL)
    assert (found.verdict, found.reasons, found.source) == (LIVE, (), "n1")


@pytest.mark.parametrize(
    ("view", "verdict", "code", "said"),
    [
        (changed(is_quorate=False), REFUSED, "no-quorum", "no quorum"),
        (changed(guest={"nodes": ()}), REFUSED, "not-running", "web1: active nowhere (expected one node)"),
        (changed(guest={"nodes": ("n1", "n2")}), REFUSED, "not-running", "on n1, n2"),
        (changed(guest={"nodes": ("n2",)}), REFUSED, "already-there", "web1 already runs on n2"),
        (changed(target="n9"), REFUSED, "target-offline", "n9 is not online"),
        (changed(places=(N1, N2.replace(is_online=False))), REFUSED, "target-offline", "n2 is not online"),
        (
            changed(places=(N1, N2.replace(is_online=False)), there={"silence": "it is off"}),
            REFUSED,
            "target-offline",
            "n2 is not online",
        ),
        (changed(places=(N1, N2.replace(is_standby=True))), REFUSED, "target-standby", "n2 is in standby"),
        (
            changed(places=(N1, N2.replace(is_standby=True, is_updated=True))),
            REFUSED,
            "target-standby",
            "n2 is in standby (kvmha update status",
        ),
        (changed(places=(N1, N2.replace(is_maintenance=True))), REFUSED, "target-maintenance", "n2 is in maintenance"),
        (changed(guest={"is_managed": False}), REFUSED, "not-managed", "web1: not managed"),
        (changed(places=(N1, N2.replace(is_banned=True))), REFUSED, "target-banned", "bans web1 from n2"),
        (
            changed(places=(N1, N2, ClusterNode(name="n3", is_online=False, is_unclean=True))),
            REFUSED,
            "fencing-pending",
            "n3 is to be fenced",
        ),
        (changed(guest={"state": "paused"}), COLD, "not-well", "web1 is paused"),
        (changed(guest={"is_moving": True}), REFUSED, "moving", "web1 is already migrating to another node"),
        (changed(guest={"snapshots": 2}), COLD, "snapshots", "web1 has 2 snapshots"),
        (changed(guest={"job": "backup"}), LIVE, "backup", "a migration aborts the backup (backup_on_move=abort)"),
        (changed(guest={"job": "backup", "keeps_backup": True}), COLD, "backup", "(backup_on_move=refuse)"),
        (changed(guest={"job": "dump"}), LIVE, "job", "web1: a dump is under way, and a migration waits for its end"),
        (changed(guest={"busy_disks": ("vda",)}), COLD, "disk-busy", "vda is being backed up, copied or committed"),
        (changed(guest={"is_movable": False}), COLD, "not-allowed", "allow-migrate"),
        (changed(guest={"mode": "cold"}), COLD, "mode-cold", "migration_mode=cold"),
        (changed(guest={"keeps_running": False}), LIVE, "abort-restarts", "on-fail=block"),
        (changed(guest={"transport": "tcp"}), LIVE, "path-clear", "neither encrypted"),
        (changed(there={"silence": "refused"}), REFUSED, "libvirt-silent", "n2: libvirt does not answer: refused"),
        (changed(there={"has_copy": True}), REFUSED, "copy-there", "n2: already has a copy of web1"),
        (changed(there={"has_copy": None}), REFUSED, "copy-unknown", "n2: not known whether it already has a copy"),
        (changed(there={"cpu": "incompatible"}), COLD, "cpu-incompatible", "n2: its processor lacks"),
        (changed(there={"cpu": "superset", "cpu_changes": CpuComparison(adds=("avx2",))}), COLD, "cpu-differs", "avx2"),
        (changed(there={"cpu_changes": CpuComparison(other_vendor="AMD")}), LIVE, "cpu-vendor", "AMD"),
        (changed(guest={"has_unlisted_ht": True}, there=DEBIAN_13), COLD, "cpu-ht", "libvirt 11.3.0 takes no guest"),
        (changed(there={"cpu": None}), LIVE, "cpu-unknown", "could not be compared"),
        (changed(there={"machine_missing": "pc-q35-9.1"}), REFUSED, "machine-missing", "pc-q35-9.1"),
        (changed(there={"qemu_version": 6002000}), LIVE, "qemu-older", "6.2.0, and here 7.2.0"),
        (changed(there={"version": 8000000}), LIVE, "libvirt-older", "8.0.0, and here 9.0.0"),
        (changed(there={"free_mib": 1024.0}), REFUSED, "memory-short", "n2: short of 3.0 GiB for web1 (1.0 GiB free)"),
        (changed(there={"free_mib": None}), LIVE, "memory-unknown", "not known"),
        (
            changed(guest={"huge_pages_mib": {2048: 4096.0}}, there={"free_pages_mib": {2048: 1024.0}}),
            REFUSED,
            "huge-pages-short",
            "short of 3.0 GiB in huge pages of 2048 KiB",
        ),
        (changed(there={"moves": 2}), LIVE, "moves-under-way", "n2: 2 other migrations"),
        (changed(here={"steal_percent": 40.0}), LIVE, "steal", "the source: loses 40 %"),
        (
            changed(there={"silence": "says: authentication failed"}),
            REFUSED,
            "login-refused",
            "refuses the login of this node",
        ),
        (
            changed(path=MigrationPath(device="eth1", mtu=9000, carries_mtu=False)),
            COLD,
            "mtu-blocked",
            "9000 bytes, the MTU of",
        ),
        (changed(path=MigrationPath(mtu=1500, carries_mtu=True)), LIVE, "mtu-carried", "1500 bytes reach n2"),
        (
            changed(guest={"limit_s": 30.0}, path=MigrationPath(speed_mib_s=100.0, speed_from="measured")),
            LIVE,
            "path-slow",
            "copying its memory takes 41 s at 100 MiB/s (measured), and the migration has 30 s",
        ),
        (
            changed(guest={"limit_s": 50.0}, path=MigrationPath(speed_mib_s=100.0, speed_from="measured")),
            LIVE,
            "path-speed",
            "carries 100 MiB/s: measured",
        ),
        (
            changed(path=MigrationPath(tried_from="n3")),
            LIVE,
            "login-untried",
            "a login from n1 was not tested, only from n3",
        ),
        (
            changed(path=MigrationPath(tried_from="n1", transport="tls")),
            LIVE,
            "login-tried",
            "accepts the login of n1 (tls)",
        ),
        (changed(path=MigrationPath(tls_problem="it has expired", is_tls_expired=True)), COLD, "tls", "expired"),
        (changed(path=MigrationPath(tls_problem="it is not there")), LIVE, "tls", "not there"),
        (changed(path=MigrationPath(unprivileged_faults="0")), LIVE, "post-copy-faults", "and it is 0"),
        (changed(path=MigrationPath(unprivileged_faults="")), LIVE, "post-copy-faults", "could not be read"),
        (
            changed(
                guest={"devices": (GuestDevice(kind="interface-bridge", name="br1"),)}, there={"bridges": ("br0", "lo")}
            ),
            REFUSED,
            "bridge-missing",
            "n2: no bridge br1",
        ),
        (
            changed(guest={"devices": (GuestDevice(kind="interface-network", name="lan"),)}, there={"networks": ()}),
            REFUSED,
            "network-missing",
            "no active network lan",
        ),
        (
            changed(placing=SchedulerPlacement(asked=("n1",), held_by="cli-prefer-web1")),
            REFUSED,
            "not-followed",
            "leave it on n1: the constraint cli-prefer-web1 holds it there",
        ),
        (
            changed(placing=SchedulerPlacement(asked=())),
            REFUSED,
            "not-followed",
            "the cluster would stop it: kvmha whatif",
        ),
        (
            changed(placing=SchedulerPlacement(asked=("n2",), also=("migrate db2", "move vip"))),
            LIVE,
            "others-touched",
            "the cluster would also migrate db2, move vip",
        ),
        (
            changed(placing=SchedulerPlacement(asked=("n2",), how="move")),
            COLD,
            "not-live",
            "web1: the cluster would stop it and start it on n2",
        ),
        (
            changed(placing=SchedulerPlacement(asked=("n2",), later=("n1",))),
            LIVE,
            "returns",
            "the cluster moves it on to n1",
        ),
        (changed(local_files={"/d/web1.img": "xfs"}), COLD, "disk-local", "/d/web1.img is on xfs"),
        (changed(definition_error="has no /etc/web1.xml"), REFUSED, "definition", "n2 has no /etc/web1.xml"),
        (changed(absent_files=("/srv/x.iso",)), REFUSED, "disk-absent", "n2: no /srv/x.iso (put it there"),
        (
            changed(drbd=(DrbdDisk(name="/dev/drbd0", is_connected=False, disk_there="UpToDate"),)),
            REFUSED,
            "drbd-disconnected",
            "the two replicas would diverge",
        ),
        (
            changed(drbd=(DrbdDisk(name="/dev/drbd0", is_connected=True, disk_there="Inconsistent"),)),
            REFUSED,
            "drbd-not-current",
            "Inconsistent on n2",
        ),
    ],
)
def test_what_speaks_against_a_move_is_told(view, verdict, code, said):
    found = judge_migration(view)
    assert found.verdict == verdict
    assert [reason.code for reason in found.reasons] == [code]
    assert said in found.reasons[0].said
    policy_invariants.check_migration_preflight(view, found)


@pytest.mark.parametrize(
    ("device", "there"),
    [
        (GuestDevice(kind="interface-bridge", name="br0"), {"bridges": ("br0", "lo")}),
        (GuestDevice(kind="interface-network", name="lan"), {"networks": ("lan",)}),
        (GuestDevice(kind="cpu-passthrough", name="the processor"), {"cpu": "identical"}),
    ],
)
def test_what_the_target_provably_has_is_not_mentioned(device, there):
    assert judge_migration(changed(guest={"devices": (device,)}, there=there)).reasons == ()


@pytest.mark.parametrize(
    ("here", "there"), [({}, {}), (DEBIAN_13, DEBIAN_13), ({}, {**DEBIAN_13, "version": 11010000})]
)
def test_several_cores_migrate_within_a_release_and_to_a_mended_libvirt(here, there):
    assert judge_migration(changed(guest={"has_unlisted_ht": True}, here=here, there=there)).reasons == ()


def test_a_disk_on_drbd_that_is_current_there_is_shared():
    disk = GuestDevice(kind="disk-block", name="vda /dev/drbd0")
    ready = DrbdDisk(name="/dev/drbd0", is_connected=True, disk_there="UpToDate")
    found = judge_migration(changed(guest={"devices": (disk,)}, drbd=(ready,)))
    assert (found.verdict, [reason.code for reason in found.reasons]) == (LIVE, ["drbd-ready"])


def maybe(values):
    return st.none() | values


views = st.builds(
    PreflightContext,
    guest=st.builds(
        MigratingGuest,
        name=st.just("web1"),
        nodes=st.lists(st.sampled_from(["n1", "n2", "n3"]), max_size=2, unique=True).map(tuple),
        mode=st.sampled_from(["live", "hybrid", "cold"]),
        is_movable=st.booleans(),
        is_managed=st.booleans(),
        state=st.sampled_from(["running", "paused", "not running", "blocked"]),
        is_moving=st.booleans(),
        snapshots=st.integers(min_value=0, max_value=2),
        memory_mib=maybe(st.floats(min_value=0, max_value=1e6)),
        devices=st.lists(
            st.builds(GuestDevice, kind=st.sampled_from([*DEVICE_EFFECTS, "new"]), name=st.just("x")), max_size=3
        ).map(tuple),
        keeps_running=st.booleans(),
    ),
    target=st.sampled_from(["n1", "n2", "n3"]),
    places=st.just(("n1", "n2"))
    .flatmap(
        lambda names: st.tuples(
            *(
                st.builds(
                    ClusterNode,
                    name=st.just(name),
                    is_online=st.booleans(),
                    is_standby=st.booleans(),
                    is_maintenance=st.booleans(),
                    is_unclean=st.booleans(),
                    is_banned=st.booleans(),
                )
                for name in names
            )
        )
    )
    .map(tuple),
    is_quorate=st.booleans(),
    here=st.just(LibvirtNode()),
    there=st.builds(
        LibvirtNode,
        silence=st.sampled_from(["", "no"]),
        free_mib=maybe(st.floats(min_value=0, max_value=1e6)),
        cpu=st.sampled_from([None, "identical", "superset", "incompatible"]),
        has_copy=st.sampled_from([None, True, False]),
        bridges=st.sampled_from([None, (), ("x",)]),
        networks=st.sampled_from([None, (), ("x",)]),
    ),
    drbd=st.lists(
        st.builds(
            DrbdDisk,
            name=st.just("/dev/drbd0"),
            is_connected=st.booleans(),
            disk_there=st.sampled_from(["UpToDate", "Inconsistent", "DUnknown"]),
        ),
        max_size=2,
    ).map(tuple),
)


@given(views)
def test_no_view_of_the_world_lets_a_guest_go_that_must_not(view):
    found = judge_migration(view)
    assert found.verdict in VERDICTS
    assert found.verdict == LIVE or found.reasons
    policy_invariants.check_migration_preflight(view, found)
