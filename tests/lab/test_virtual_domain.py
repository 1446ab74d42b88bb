"""ocf:kvmha:VirtualDomain on real libvirt and QEMU guests under a real cluster."""

from __future__ import annotations

import pytest

pytestmark = pytest.mark.covers("kvmha/resources/virtual_domain/")

GUEST = "web3"
NODE = "n3"
DEGRADED = 190


@pytest.fixture
def unmanaged(cluster):
    """The guest's own agent calls, with the cluster looking away."""
    cluster.pause_management(GUEST, NODE)
    yield cluster
    cluster.run(NODE, "systemctl", "start", "libvirtd.socket", "libvirtd.service", ok=None)
    call(cluster, "start")
    cluster.resume_management(GUEST, NODE)


def call(cluster, action, node=NODE, *, config=f"/etc/kvmha/guests/{GUEST}.xml", instance=GUEST, **rest):
    return cluster.agent(node, "VirtualDomain", action, instance=instance, config=config, **rest)


def stop_daemon(cluster):
    """Freeze libvirtd, and return how to let it go on."""
    pid = cluster.run(NODE, "pidof", "libvirtd").out.strip()
    cluster.run(NODE, "kill", "-STOP", pid)
    return lambda: cluster.run(NODE, "kill", "-CONT", pid)


@pytest.mark.slow(rare="a libvirt that is stopped")
def test_monitor_needs_no_libvirt(unmanaged):
    unmanaged.run(NODE, "systemctl", "stop", "libvirtd.service", "libvirtd.socket", "libvirtd-ro.socket",
                  "libvirtd-admin.socket", "libvirtd-tls.socket", ok=None)  # fmt: skip
    assert call(unmanaged, "monitor").rc == 0
    unmanaged.run(NODE, "systemctl", "start", "libvirtd-tls.socket", "libvirtd.socket", "libvirtd-ro.socket",
                  "libvirtd-admin.socket", ok=None)  # fmt: skip


@pytest.mark.slow(rare="a libvirt that hangs")
def test_monitor_and_probe_stay_right_while_libvirt_is_stuck(unmanaged):
    go_on = stop_daemon(unmanaged)
    try:
        assert call(unmanaged, "monitor", meta=(("interval", 10000), ("timeout", 20000))).rc == 0
        assert call(unmanaged, "monitor", meta=(("timeout", 20000),)).rc == 0
    finally:
        go_on()


@pytest.mark.slow(rare="a definition that is removed while its guest runs")
def test_stop_stops_a_guest_whose_definition_has_gone(unmanaged):
    path = f"/etc/kvmha/guests/{GUEST}.xml"
    unmanaged.run(NODE, "mv", path, f"{path}.away")
    try:
        assert call(unmanaged, "monitor").rc == 0
        assert call(unmanaged, "stop").rc == 0
        assert unmanaged.qemu_pids(NODE, GUEST) == []
    finally:
        unmanaged.run(NODE, "mv", f"{path}.away", path)
    assert call(unmanaged, "start").rc == 0


@pytest.mark.slow(rare="a parameter with a wrong value")
def test_a_wrong_tuning_parameter_neither_hides_a_guest_nor_keeps_it_from_stopping(unmanaged):
    assert call(unmanaged, "monitor", migration_speed="10M").rc == 0
    refused = call(unmanaged, "validate-all", migration_speed="10M")
    assert refused.rc == 6
    assert 'migration_speed="10M"' in refused.err
    assert call(unmanaged, "stop", migration_speed="10M").rc == 0
    assert unmanaged.qemu_pids(NODE, GUEST) == []
    assert call(unmanaged, "start").rc == 0


def test_start_and_stop_are_idempotent(unmanaged):
    before = unmanaged.qemu_pids(NODE, GUEST)
    assert call(unmanaged, "start").rc == 0
    assert unmanaged.qemu_pids(NODE, GUEST) == before
    assert [call(unmanaged, "stop").rc, call(unmanaged, "stop").rc, call(unmanaged, "monitor").rc] == [0, 0, 7]
    assert call(unmanaged, "start").rc == 0


@pytest.mark.slow(rare="a guest that is paused past the cluster")
def test_a_guest_that_an_administrator_paused_is_degraded_and_not_dead(unmanaged):
    unmanaged.run(NODE, "virsh", "suspend", GUEST)
    try:
        done = call(unmanaged, "monitor")
        assert (done.rc, "paused by an administrator" in done.err) == (DEGRADED, True)
    finally:
        unmanaged.run(NODE, "virsh", "resume", GUEST)
    assert call(unmanaged, "monitor").rc == 0


@pytest.mark.slow(rare="a QEMU that dies while the cluster does not manage it")
def test_a_killed_qemu_is_not_running(unmanaged):
    unmanaged.run(NODE, "kill", "-KILL", *unmanaged.qemu_pids(NODE, GUEST))
    unmanaged.wait("the guest is gone", lambda: call(unmanaged, "monitor").rc == 7, limit=30)
    assert call(unmanaged, "start").rc == 0


def test_probes_say_not_running_where_the_guest_is_not(cluster):
    assert [call(cluster, "monitor", node).rc for node in ("n1", "n2")] == [7, 7]


@pytest.mark.slow(rare="a target whose name is unknown")
def test_a_migration_to_a_host_that_does_not_answer_leaves_the_guest_running(unmanaged):
    done = call(
        unmanaged, "migrate_to", meta=(("timeout", 30000), ("migrate_source", NODE), ("migrate_target", "n1.invalid")),
        migration_transport="tls",
    )  # fmt: skip
    assert done.rc == 1
    assert "n1.invalid" in done.err
    assert call(unmanaged, "monitor").rc == 0


def test_a_dead_qemu_is_started_again_by_the_cluster(cluster):
    before = boot_id(cluster, "web2")
    cluster.run("n2", "kill", "-KILL", *cluster.qemu_pids("n2", "web2"))
    cluster.wait("web2 is running anew", lambda: cluster.boot_id("web2") not in ("", before))


def boot_id(cluster, guest):
    return cluster.wait(f"{guest} answers", lambda: cluster.boot_id(guest))


@pytest.mark.parametrize("agent", ["VirtualDomain", "FloatingIP"])
def test_the_help_of_pcs_crmsh_and_pacemaker_is_complete(cluster, agent):
    name = f"ocf:kvmha:{agent}"
    for argv in (
        ("pcs", "resource", "describe", name),
        ("crm", "ra", "info", name),
        ("crm_resource", "--show-metadata", name),
    ):
        done = cluster.run("n1", *argv)
        parameter = "config" if agent == "VirtualDomain" else "cidr_netmask"
        assert parameter in done.out
        assert "rror" not in done.err, done.err


def test_ocf_tester_is_content_with_virtual_domain(unmanaged):
    assert call(unmanaged, "stop").rc == 0
    done = unmanaged.run(
        NODE, "ocf-tester", "-v", "-n", GUEST, "-o", f"config=/etc/kvmha/guests/{GUEST}.xml", "-o", "force_stop=true",
        "/usr/lib/ocf/resource.d/kvmha/VirtualDomain", timeout=300, ok=None,
    )  # fmt: skip
    assert done.rc == 0, done.out + done.err
    assert call(unmanaged, "start").rc == 0


SLIPS = {
    "slip1": ("config=/etc/kvmha/gusets/web9.xml",),
    "slip2": (),
    "slip3": ("config=/x", "hypervisor=qemu:///sytem"),
}


@pytest.mark.slow(rare="a new resource with wrong parameters, beside a process that looks like a guest")
def test_a_slip_in_a_new_resource_fences_no_node(cluster, strangers):
    leaders = [cluster.lab.leader(node) for node in cluster.nodes]
    before = cluster.settled()
    try:
        for name, options in SLIPS.items():
            cluster.run(NODE, "pcs", "resource", "create", name, "ocf:kvmha:VirtualDomain", *options)
        cluster.settled(NODE)
        assert cluster.settled() == {**before, **dict.fromkeys(SLIPS, ())}
    finally:
        for name in SLIPS:
            cluster.run(NODE, "pcs", "resource", "delete", name, "--force", ok=None)
        cluster.settled(NODE)
    assert [cluster.lab.leader(node) for node in cluster.nodes] == leaders
    assert cluster.settled() == before


@pytest.fixture
def strangers(cluster):
    """On each node what looks like a guest that no resource has started, and which a new one could mean."""
    program = "/var/tmp/qemu-stranger"
    words = "-f /dev/null -- -name guest=mail -uuid 3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1aff"
    for node in cluster.nodes:
        cluster.run(node, "cp", "/usr/bin/tail", program)
        cluster.run(node, "systemd-run", "--quiet", "--collect", "--unit=kvmha-test-stranger", program, *words.split())
    yield
    for node in cluster.nodes:
        cluster.run(node, "systemctl", "stop", "kvmha-test-stranger.service", ok=None)
        cluster.run(node, "rm", program)
