"""The health of real guests: their own states, their agent, their storage, and checks from outside."""

from __future__ import annotations

import json

import pytest

from kvmha.lab.guest import domain_xml

pytestmark = pytest.mark.covers("kvmha/resources/virtual_domain/", "kvmha/storage/")

GUEST = "web3"
NODE = "n3"
CONFIG = "/etc/kvmha/guests/health.xml"
HOME = "/run/kvmha-test-storage"
DISK = "/run/kvmha-test-storage/disk"
DEGRADED = 190
PENDING = 193


def call(cluster, action, depth=0, *, config=CONFIG, **params):
    env = (("OCF_CHECK_LEVEL", depth),)
    meta = (("timeout", 40000), *((("interval", 10000),) if action == "monitor" else ()))
    return cluster.agent(
        NODE, "VirtualDomain", action, instance=GUEST, env=env, meta=meta, config=config, force_stop="true", **params
    )


@pytest.fixture
def guest(cluster):
    """The guest with an agent, a disk on a storage of 2 MiB, and a device that tells of a panic; not managed."""
    kvm = "<domain type='kvm'" in cluster.run(NODE, "cat", f"/etc/kvmha/guests/{GUEST}.xml").out
    xml = domain_xml(cluster.plan.guest(GUEST), suite=cluster.plan.suite, kvm=kvm, has_agent=True, disk=DISK)
    xml = xml.replace("<on_crash>destroy", "<on_crash>preserve").replace("</devices>", "<panic model='isa'/></devices>")
    cluster.pause_management(GUEST, NODE)
    try:
        assert call(cluster, "stop", config=f"/etc/kvmha/guests/{GUEST}.xml").rc == 0
        cluster.run(NODE, "sh", "-c", f"cat > {CONFIG}", given=xml)
        cluster.run(NODE, "mkdir", "-p", HOME)
        cluster.run(NODE, "mount", "-t", "tmpfs", "-o", "size=2M", "tmpfs", HOME)
        cluster.run(NODE, "truncate", "-s", "32M", DISK)
        assert call(cluster, "start").rc == 0
        cluster.wait("the guest agent is there", lambda: "guest_agent.0' state='connected'" in status(cluster))
        yield cluster
    finally:
        call(cluster, "stop")
        cluster.run(NODE, "umount", HOME, ok=None)
        cluster.run(NODE, "rm", "-f", CONFIG)
        call(cluster, "start", config=f"/etc/kvmha/guests/{GUEST}.xml")
        cluster.resume_management(GUEST, NODE)


def status(cluster):
    return cluster.run(NODE, "cat", f"/run/libvirt/qemu/{GUEST}.xml", ok=None).out


def become(cluster, state):
    cluster.wait(f"the guest is {state}", lambda: f"<domstatus state='{state}'" in status(cluster), limit=60)


def in_guest(cluster, *argv):
    """Have the guest agent start a command of the guest."""
    order = {"execute": "guest-exec", "arguments": {"path": "/bin/busybox", "arg": list(argv)}}
    cluster.run(NODE, "virsh", "qemu-agent-command", GUEST, json.dumps(order))


@pytest.mark.slow(rare="a storage that is full")
def test_a_guest_on_a_full_storage_stays_paused_until_there_is_room(guest):
    in_guest(guest, "dd", "if=/dev/zero", "of=/dev/vda", "bs=1M", "count=16")
    become(guest, "paused")
    for mode in ("failed", "resume"):
        held = call(guest, "monitor", on_ioerror=mode)
        assert (held.rc, f"its storage {HOME} (tmpfs) is full" in held.err) == (DEGRADED, True)
        assert "<domstatus state='paused'" in status(guest)
    guest.run(NODE, "mount", "-o", "remount,size=64M", HOME)
    assert call(guest, "monitor").rc == DEGRADED
    become(guest, "running")
    assert call(guest, "monitor").rc == 0


@pytest.mark.slow(rare="a guest that sleeps, hangs or panics")
def test_a_monitor_that_looks_deeper_tells_asleep_stopped_stuck_and_crashed_from_well(guest):
    assert [call(guest, "monitor", depth).rc for depth in (0, 10, 20)] == [0, 0, 0]

    guest.run(NODE, "virsh", "dompmsuspend", GUEST, "mem")
    become(guest, "pmsuspended")
    assert [call(guest, "monitor", depth).rc for depth in (0, 10)] == [DEGRADED, DEGRADED]
    guest.run(NODE, "virsh", "dompmwakeup", GUEST)
    become(guest, "running")

    (qemu,) = guest.qemu_pids(NODE, GUEST)
    guest.run(NODE, "kill", "-STOP", qemu)
    try:
        frozen = call(guest, "monitor")
        assert (frozen.rc, "is frozen" in frozen.err) == (DEGRADED, True)
        silent = call(guest, "monitor", 10)
        assert (silent.rc, "does not answer" in silent.err) == (DEGRADED, True)
    finally:
        guest.run(NODE, "kill", "-CONT", qemu)
    guest.wait("the guest answers", lambda: call(guest, "monitor", 10).rc == 0, limit=60)

    guest.run(NODE, "sh", "-c", "printf '#!/bin/sh\\necho no page; exit 3\\n' > /run/check && chmod +x /run/check")
    assert call(guest, "monitor", 20, monitor_scripts="/run/check", boot_timeout="86400").rc == 0
    refused = call(guest, "monitor", 20, monitor_scripts="/run/check", boot_timeout="1")
    assert (refused.rc, "/run/check exited with 3: no page" in refused.err) == (DEGRADED, True)

    # The port of the panic device (QEMU's docs/specs/pvpanic), written to by QEMU itself in the guest's place.
    guest.run(NODE, "virsh", "qemu-monitor-command", GUEST, "--hmp", "o /b 0x505 1")
    become(guest, "crashed")
    assert call(guest, "monitor", 10).rc == 1
    assert call(guest, "monitor", on_crashed="degraded").rc == DEGRADED


@pytest.mark.slow(rare="a guest that is paused past the cluster")
def test_a_remark_after_a_good_monitor_reaches_people_until_it_is_over(cluster):
    assert_remark_reaches_people(cluster)


@pytest.mark.slow(rare="a guest in maintenance whose monitor once had a remark")
@pytest.mark.usefixtures("without_watch")
def test_an_old_remark_of_a_guest_in_maintenance_holds_up_no_drain(cluster):
    assert_remark_reaches_people(cluster)
    cluster.pause_management(GUEST, NODE)
    try:
        waited = cluster.run(NODE, "crm_resource", "--wait", "--timeout=3s", ok=(124,))
        assert f"{GUEST}_monitor_10000" in waited.out
        cluster.run("n1", "kvmha", "drain", "n1", timeout=120)
    finally:
        cluster.run("n1", "kvmha", "undrain", "n1", timeout=120)
        cluster.resume_management(GUEST, NODE)
        cluster.restore()


@pytest.mark.slow(rare="a guest in maintenance whose monitor once had a remark")
@pytest.mark.parametrize("is_first_result", [False, True], ids=["after a good result", "as the first result"])
@pytest.mark.usefixtures("without_watch")
def test_a_monitor_with_a_remark_runs_again_after_maintenance(cluster, is_first_result):
    def change(*words):
        cluster.run(NODE, "crm_resource", "--resource", GUEST, *words)
        cluster.settled(NODE)

    def has_result(rc):
        path = f"//lrm_resource[@id='{GUEST}']/*[@on_node='{NODE}'][@interval>0][@rc-code={rc}]"
        return cluster.run(NODE, "cibadmin", "--query", "--xpath", path, ok=None).rc == 0

    def run_watch():
        cluster.run(NODE, "systemctl", "start", "kvmha-watch.service", timeout=180)

    boot = cluster.wait("the guest answers", lambda: cluster.boot_id(GUEST))
    cluster.run(NODE, "virsh", "suspend", GUEST)
    try:
        if is_first_result:
            change("--refresh")
        cluster.wait("the monitor has its remark", lambda: has_result(DEGRADED), limit=30)
        change("--meta", "--set-parameter", "maintenance", "--parameter-value", "true")
        assert has_result(PENDING) == is_first_result
        if is_first_result:
            run_watch()
    finally:
        cluster.run(NODE, "virsh", "resume", GUEST)
        change("--meta", "--delete-parameter", "maintenance")
    if not is_first_result:
        assert not has_result(0), "Pacemaker starts the monitor again by itself"
    run_watch()
    cluster.wait("the monitor runs again", lambda: has_result(0), limit=20)
    assert cluster.boot_id(GUEST) == boot


def assert_remark_reaches_people(cluster):
    """Pause a guest whose monitor was content, and resume it."""
    (node,) = cluster.settled()[GUEST]
    remark = f"{GUEST} is paused by an administrator"

    def shows(*words):
        return remark in cluster.run(node, "kvmha", *words, "--json", ok=None).out

    assert not shows("status")
    cluster.run(node, "virsh", "suspend", GUEST)
    try:
        cluster.wait("status has the remark", lambda: shows("status"), limit=60)
        # status asks libvirt itself; the others have the monitor's word.
        cluster.wait("the check has the remark", lambda: shows("cluster", "check", "--live"), limit=60)
        assert shows("preflight", GUEST)
    finally:
        cluster.run(node, "virsh", "resume", GUEST)
    cluster.wait("the remark is over", lambda: not shows("status"), limit=60)
