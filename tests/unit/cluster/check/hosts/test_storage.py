"""The rules about the storage below guests, on a cluster in which nothing else is wrong."""

from __future__ import annotations

import pytest

from kvmha.cluster.check.hosts import HOST_RULES, check_hosts
from kvmha.policy.hosts.host_facts import GuestDisk, StorageLayer
from tests.unit.cluster.check import examples
from tests.unit.cluster.check.hosts import healthy

WEB1 = "/etc/kvmha/guests/web1.xml"

ISCSI = StorageLayer(
    kind="iscsi", name="iqn.2015-12.com.oracleiaas:1", identity="naa.600d", wait_s=20.0,
    setting="iSCSI replacement_timeout 20 s",
)  # fmt: skip
MULTIPATH = StorageLayer(
    kind="multipath", name="mpatha", identity="3600d", wait_s=25.0, polling_interval_s=5, live_paths=2,
    setting="no_path_retry 5 x polling_interval 5 s", cards=("10.0.1.1", "10.0.2.1"),
)  # fmt: skip
HARD = StorageLayer(kind="nfs", name="nas:/export", identity="export", is_endless=True, setting="NFS hard")
SOFT = StorageLayer(
    kind="nfs", name="nas:/export", identity="export", wait_s=180.0, is_soft=True,
    setting="NFS soft,timeo=600,retrans=2",
)  # fmt: skip


def disk(*layers, definition=WEB1, policy="stop", **more):
    return GuestDisk(
        definition=definition, target="vda", domain=definition[-8:-4], error_policy=policy, layers=layers, **more
    )


def report(*disks, others=None, running=("web1", "web2")):
    """Check three nodes: n1 with these disks, the others with the same ones or with others."""
    other = healthy.HOST.replace(disks=others or disks)
    return healthy.report(healthy.HOST.replace(disks=disks, running=running), other, other)


def found(*disks, **more):
    return {finding.code for finding in report(*disks, **more).findings} - {"write-latency"}


@pytest.mark.parametrize(
    "layers",
    [
        pytest.param((), id="in-the-host"),
        pytest.param((ISCSI,), id="iscsi"),
        pytest.param((MULTIPATH, ISCSI), id="multipath-over-iscsi"),
        pytest.param((HARD,), id="nfs"),
    ],
)
def test_storage_that_fits_gives_no_finding(layers):
    told = report(disk(*layers))
    assert ([each.code for each in told.findings], told.unknown) == (["write-latency"], ())
    assert told.rules == len(HOST_RULES)


def test_times_that_add_up_to_more_than_a_stop_are_an_error_with_the_sum():
    slow = MULTIPATH.replace(wait_s=60.0, setting="no_path_retry 12 x polling_interval 5 s")
    told = report(disk(slow, ISCSI.replace(wait_s=120.0, setting="iSCSI replacement_timeout 120 s")))
    finding = told.findings[0]
    assert (finding.code, finding.severity, finding.subjects) == ("storage-wait", "error", ("web1",))
    assert finding.said.endswith("the stop fails, and n1 is fenced with 1 other guest")
    assert finding.chain.startswith(
        "iSCSI replacement_timeout 120 s + no_path_retry 12 x polling_interval 5 s = 180 s >= stop 90 s, then fencing "
    )
    assert finding.by_hand == (
        "no_path_retry 8 and fast_io_fail_tmo 5, each on a line of the section overrides in /etc/multipath.conf; then "
        "multipathd reconfigure   # on n1",
    )


def test_iscsi_by_itself_has_its_own_remedy():
    finding, *_ = report(disk(ISCSI.replace(wait_s=120.0))).findings
    assert finding.by_hand[0].startswith(
        "iscsiadm -m node -T iqn.2015-12.com.oracleiaas:1 -o update -n node.session.timeo.replacement_timeout -v 45"
    )


DRBD = StorageLayer(kind="drbd", name="drbd1", setting="DRBD's configuration is not known")


def report_on_drbd(*, stop="90s", fencing="resource-and-stonith"):
    change = examples.Change(
        cib=(('name="stop" interval="0s" timeout="90s"', f'name="stop" interval="0s" timeout="{stop}"'),),
        drbd=(("fencing resource-and-stonith", f"fencing {fencing}"),),
    )
    return healthy.report(healthy.HOST.replace(disks=(disk(DRBD),)), example="drbd", change=change)


def test_drbd_waits_for_the_fencing_of_its_peer():
    assert [each.code for each in report_on_drbd().findings] == ["write-latency"]
    finding = report_on_drbd(stop="30s").findings[0]
    assert finding.code == "storage-wait"
    assert finding.chain.startswith("DRBD until its peer is fenced, up to ")
    assert [command.split(" timeout=")[0] for command in finding.commands] == [
        "pcs resource update web1 op stop interval=0s"
    ]
    assert [each.code for each in report_on_drbd(stop="30s", fencing="dont-care").findings] == ["write-latency"]


def test_two_disks_wait_at_the_same_time():
    assert found(disk(ISCSI.replace(wait_s=50.0), ISCSI.replace(wait_s=50.0))) == set()


def test_a_queue_without_an_end_names_what_goes_down_with_it():
    told = report(disk(MULTIPATH.replace(wait_s=None, is_endless=True, setting="no_path_retry queue"), ISCSI))
    finding = told.findings[0]
    assert (finding.code, finding.severity) == ("storage-queue", "warning")
    assert "a stop hangs in the kernel, and n1 is fenced with 1 other guest" in finding.said
    assert finding.chain.startswith("no_path_retry queue; stop 90 s, then fencing ")


def test_a_hard_mount_wants_a_drill_from_any_node():
    hosts = [healthy.HOST.replace(disks=(disk(HARD),), drills=()) for _ in range(3)]
    finding, _ = healthy.report(*hosts).findings
    assert finding.chain == "nas:/export: NFS hard; no drill nfs-lost that passed"
    assert [each.code for each in healthy.report(*hosts[:2]).findings] == ["write-latency"]


def test_a_soft_mount_is_an_error():
    finding = report(disk(SOFT)).findings[0]
    assert (finding.code, finding.severity) == ("nfs-soft", "error")
    assert finding.chain == "nas:/export: NFS soft,timeo=600,retrans=2: error after 180 s without an answer"


def test_what_qemu_does_with_an_error_is_checked_with_who_resumes_the_guest():
    assert found(disk(ISCSI, policy="report")) == {"disk-error-policy"}
    assert found(disk(ISCSI, policy="")) == found(disk(HARD, policy="report")) == set()
    change = examples.Change(cib=(('provider="kvmha" type="V', 'provider="heartbeat" type="V'),))
    finding, _ = healthy.report(healthy.HOST.replace(disks=(disk(ISCSI),)), change=change).findings
    assert finding.chain == "error_policy=stop; ocf:heartbeat:VirtualDomain reports a paused guest as running"
    finding, _ = healthy.report(healthy.HOST.replace(disks=(disk(ISCSI, policy=""),)), change=change).findings
    assert finding.chain == "vda: error_policy not set"


@pytest.mark.parametrize(
    ("changes", "rules"),
    [
        pytest.param({"live_paths": 1, "cards": ("10.0.1.1",)}, {"one-path"}, id="one"),
        pytest.param({"live_paths": 0, "cards": ()}, {"one-path"}, id="none"),
        pytest.param({"cards": ("0000:00:03.0",)}, {"one-card"}, id="two-over-one-card"),
        pytest.param({"cards": ()}, set(), id="cards-not-known"),
        pytest.param({"cards": ("10.0.1.1",)}, set(), id="an-address-that-may-be-on-the-bond"),
    ],
)
def test_paths_are_counted_with_their_cards(changes, rules):
    assert found(disk(MULTIPATH.replace(**changes), ISCSI)) == rules


def test_another_disk_by_the_same_name_is_found():
    assert found(disk(ISCSI), others=(disk(ISCSI.replace(identity="naa.other")),)) == {"disk-differs"}
    assert found(disk(HARD), others=(disk(HARD.replace(identity="other")),)) == {"export-differs"}
    # One node may use multipath and the other may not, and a file system may be mounted on one node only.
    assert found(disk(MULTIPATH, ISCSI), others=(disk(ISCSI),)) == set()
    assert found(disk(HARD), others=(disk(),)) == set()
    # Below DRBD each node has its own.
    assert found(disk(DRBD, ISCSI), others=(disk(DRBD, ISCSI.replace(identity="naa.other")),)) == set()


def test_what_is_not_known_is_listed_and_not_guessed():
    lost = MULTIPATH.replace(wait_s=None, live_paths=None, setting="multipathd is not installed")
    told = report(disk(lost, ISCSI), disk(definition="/etc/kvmha/guests/web2.xml", why_unknown="rbd: not known"))
    assert [each.code for each in told.findings] == ["write-latency"]
    assert {(each.subject, each.said) for each in told.unknown} >= {
        ("web1", "n1: vda: mpatha: time-outs not known: multipathd is not installed"),
        ("web2", "n1: vda: rbd: not known"),
    }


def test_a_node_that_was_not_asked_is_named_once():
    facts = examples.facts("three")
    told = check_hosts(facts.replace(nodes=(facts.nodes[0].replace(host=healthy.HOST),)))
    assert [subject for subject, _reason in told.group_unknown()] == ["n2", "n3"]


@pytest.mark.parametrize(
    ("changed", "rules"),
    [
        pytest.param(disk(HARD.replace(lock_s=20)), set(), id="short-lease"),
        pytest.param(disk(HARD.replace(lock_s=300)), {"locks-outlast-start", "long-lease"}, id="cephfs"),
        pytest.param(disk(HARD.replace(lock_s=90, has_endless_locks=True)), {"locks-outlast-start"}, id="nfs-3"),
        pytest.param(disk(HARD, is_refused_to_root=True), {"root-squash"}, id="root-squash"),
        pytest.param(disk(HARD.replace(missing_boolean="virt_use_nfs")), {"selinux-boolean"}, id="selinux"),
    ],
)
def test_what_a_file_server_keeps_from_a_guest_is_named(changed, rules):
    assert found(changed) == rules
