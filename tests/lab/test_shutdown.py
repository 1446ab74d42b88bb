"""kvmha cluster shutdown with real NUT, and with what can go wrong meanwhile. The drill blackout has the plain case."""

from __future__ import annotations

import contextlib
import json
import re

import pytest

from kvmha.features.power.shutdown import UNIT
from kvmha.lab.cluster_setup import NODE_FOLDER
from kvmha.store.files import SHUTDOWN_REQUEST
from tests.lab.cluster_backups import STORE
from tests.lab.node_packages import unpack_packages

pytestmark = [pytest.mark.slow, pytest.mark.covers("kvmha/features/power/")]

PASSWORD = "sesame$1"

PREPARE = """\
set -e
getent passwd nut > /dev/null || useradd --system --user-group nut
install -d -o root -g nut -m 770 /run/nut
systemctl daemon-reload
cat > /root/power.yaml
rm -rf /root/power
kvmha cluster render /root/power.yaml --out /root/power > /dev/null
sh /root/power/node.sh
"""

SERVE = r"""
set -e
cd /etc/nut
printf '[%s]\ndriver = dummy-ups\nport = %s.dev\n' b b a a > ups.conf
printf 'ignorelb\noverride.battery.runtime.low = 120\n' >> ups.conf
echo 'LISTEN 0.0.0.0' > upsd.conf
printf '%s\n' '[mon]' 'password = sesame$1' 'upsmon primary' > upsd.users
getent passwd nut > /dev/null || useradd --system --user-group nut
install -d -o root -g nut -m 770 /run/nut
chgrp nut ups.conf upsd.conf upsd.users
for ups in a b; do systemd-run --quiet --collect --unit=test-ups-$ups /lib/nut/dummy-ups -F -a $ups; done
systemd-run --quiet --collect --unit=test-upsd /lib/nut/upsd -F
"""

REMOVE = """\
systemctl stop nut-monitor test-upsd test-ups-a test-ups-b
rm -f /etc/systemd/system/multi-user.target.wants/nut-monitor.service /etc/nut/upsmon.conf /etc/killpower
"""


def set_ups(cluster, ups, status, runtime_s):
    # The status last: the driver takes the lines one by one.
    if status.startswith("OB"):
        cluster.lab.story.touch(*(cluster.nodes if ups == "a" else ["n3"]))
    text = f"battery.charge: 80\nbattery.runtime: {runtime_s}\nups.status: {status}\n"
    cluster.lab.write_file("n1", f"/etc/nut/{ups}.dev", text)


@contextlib.contextmanager
def with_ups(cluster, power):
    """Have n1 serve two UPSes, a and b, and the cluster have this section power."""
    if cluster.run("n1", "test", "-e", "/lib/nut/dummy-ups", ok=None).rc:
        unpack_packages(cluster.lab, cluster.nodes, "nut-client", "nut-server")
    text = cluster.run("n1", "cat", f"{NODE_FOLDER}/cluster.yaml").out + f"power: {json.dumps(power)}\n"
    for ups in "ab":
        set_ups(cluster, ups, "OL", 900)
    try:
        cluster.run("n1", "sh", "-c", SERVE)
        cluster.wait("the UPS answers", lambda: "OL" in cluster.run("n3", "upsc", "b@n1", ok=None).out, limit=60)
        for node in cluster.nodes:
            cluster.run(node, "sh", "-c", PREPARE, given=text, timeout=180)
        cluster.run("n1", "python3", "-c", STORE, "", given=text.replace("{", "{{").replace("}", "}}"))
        yield
    finally:
        cluster.restore()
        cluster.run("n1", "python3", "-c", STORE)
        for node in cluster.nodes:
            cluster.run(node, "sh", "-c", REMOVE, ok=None)


def ignore_power_button(cluster, guest, node):
    """Have a guest ignore its power button until its next start."""
    path = f"/etc/kvmha/guests/{guest}.xml"
    cluster.run(node, "sed", "-i", "s/kvmha.name=/kvmha.ignore_acpi &/", path)
    cluster.run(node, "kvmha", "guest", "restart", guest, "--force", timeout=240)
    cluster.run(node, "sed", "-i", "s/kvmha.ignore_acpi //", path)


def begin(cluster):
    """Wait until all guests have booted, and return the time."""
    for guest in cluster.guests:
        cluster.wait(f"{guest} answers", lambda guest=guest: cluster.boot_id(guest))
    return cluster.host.wall_clock()


def is_held(cluster, node="n1"):
    return "kvmha-shutdown-" in cluster.run(node, "cibadmin", "--query", "--scope=constraints").out


def wait_until_off(cluster, nodes=None, limit=240):
    for _ in cluster.host.poll(limit, 0.5):
        on = [node for node in nodes or cluster.nodes if cluster.lab.leader(node)]
        if not on:
            return
    pytest.fail("\n".join(cluster.run(node, "journalctl", f"--unit={UNIT}", "--lines=30").out for node in on))


def switch_on(cluster):
    for node in cluster.nodes:
        cluster.lab.power(node, "on")
    wait_until_released(cluster)


def wait_until_released(cluster):
    for node in cluster.nodes:
        cluster.lab.wait_booted(node)
    for node in cluster.nodes:
        cluster.wait(
            "the mark is gone", lambda node=node: cluster.run(node, "test", "-e", SHUTDOWN_REQUEST.path, ok=None).rc
        )
    assert not is_held(cluster)


def read_journals(cluster, since):
    """Return what the shutdown and Pacemaker have written on all nodes, and print the former."""
    texts = []
    for node in cluster.nodes:
        journal = ("journalctl", f"--since=@{since:.0f}", "--output=short-unix", f"--unit={UNIT}*")
        print(cluster.run(node, *journal, "--unit=nut-monitor").out)
        texts.append(cluster.run(node, *journal, "--unit=pacemaker").out)
    return "\n".join(sorted("".join(texts).splitlines()))


def read_ending(cluster, guest, node):
    log = cluster.run(node, "cat", f"/var/log/libvirt/qemu/{guest}.log").out
    return re.findall(r"(?m)^(.*): shutting down, reason=(\w+)", log)[-1]


def assert_undisturbed(journal):
    assert not re.findall(r".*(?:migrate_to|Requesting fencing|will be fenced|Traceback).*", journal)


def test_a_low_battery_shuts_all_nodes_down_before_it_is_empty(cluster):
    order = '<rsc_order id="web2-after-web1" first="web1" then="web2" kind="Optional"/>'
    with with_ups(cluster, {"ups": "a@n1", "login": {"user": "mon", "password": PASSWORD}}):
        ignore_power_button(cluster, "web2", "n2")
        began_at = begin(cluster)
        cluster.run("n1", "cibadmin", "--create", "--scope=constraints", "--xml-text", order)
        try:
            assert len(cluster.run("n1", "upsc", "-c", "a@n1").out.split()) == 3, "all have logged in"
            assert PASSWORD not in cluster.run("n2", "kvmha", "cluster", "show").out
            plan = cluster.run("n2", "kvmha", "cluster", "shutdown", "--dry-run").out
            assert "web2 (90 s), then web1, web3 (90 s)" in plan
            assert "a@n1 warns with 2 min left: too late" in plan
            assert (
                "battery-warning" in cluster.run("n2", "kvmha", "cluster", "check", "--live", ok=None, timeout=180).out
            )
            set_ups(cluster, "a", "OB", 100)
            wait_until_off(cluster)
            switch_on(cluster)
            cluster.wait("all guests are back", cluster.is_well)
            journal = read_journals(cluster, began_at)
            assert_undisturbed(journal)
            assert re.findall(r"(\S+) kvmha\S+ powering off", journal)[-1].startswith("n1"), "the primary is the last"
            web1 = read_ending(cluster, "web1", "n1")
            web2 = read_ending(cluster, "web2", "n2")
            assert (web1[1], web2[1], web1 > web2) == ("shutdown", "destroyed", True)
            assert max(map(int, re.findall(r"powering off after (\d+) s", journal))) < 100
        finally:
            cluster.restore()
            cluster.run("n1", "cibadmin", "--delete", "--xml-text", order)


def test_in_maintenance_and_a_drill_killed_and_typed_again(cluster):
    command = ("kvmha", "cluster", "shutdown", "--confirm", cluster.plan.name)
    drill = ("kvmha", "drill", "run", "link-cut", "--node", "n2", "--hold", "600", "--confirm", "n2")
    began_at = begin(cluster)
    refused = cluster.run("n1", *command[:3], ok=(2,))
    assert "not confirmed" in refused.err
    cluster.run("n3", "kvmha", "fence", "prove", "--count", "1", timeout=240)
    cluster.run("n1", "kvmha", "guest", "stop", "web3", timeout=180)
    try:
        cluster.run("n3", "systemd-run", "--collect", "--unit=test-drill", *drill)
        has_drill = cluster.wait(
            "the drill runs, or has ended",
            lambda: cluster.run("n3", "sh", "-c", "ls /var/lib/kvmha/drill-under-way || systemctl show test-drill "
                                "-p ActiveState | grep inactive", ok=None).out,
        )  # fmt: skip
        print(cluster.run("n3", "journalctl", "--unit=test-drill").out)
        cluster.run("n1", "crm_attribute", "--name", "maintenance-mode", "--update", "true")
        assert "web1, web2: not managed" in cluster.run("n1", *command).out
        cluster.wait("the hold is there", lambda: is_held(cluster))
        cluster.run("n1", "systemctl", "stop", UNIT)
        cluster.run("n2", "systemctl", "kill", "--signal=KILL", UNIT)
        cluster.run("n1", *command)
        wait_until_off(cluster)
        switch_on(cluster)
        assert_undisturbed(read_journals(cluster, began_at))
        assert [read_ending(cluster, f"web{n}", f"n{n}")[1] for n in (1, 2)] == ["shutdown", "shutdown"]
        cluster.run("n1", "crm_attribute", "--name", "maintenance-mode", "--delete")
        cluster.wait("the guests run", lambda: all(cluster.guest_nodes().get(name) for name in ("web1", "web2", "vip")))
        assert cluster.settled()["web3"] == ()
        assert "drill-under-way" in has_drill
        assert cluster.run("n3", "test", "-e", "/var/lib/kvmha/drill-under-way", ok=None).rc
    finally:
        switch_on(cluster)
        cluster.run("n1", "crm_attribute", "--name", "maintenance-mode", "--delete")
        cluster.run("n1", "kvmha", "guest", "start", "web3", timeout=180)


def test_a_node_that_dies_meanwhile_is_fenced_and_stays_off(cluster):
    ignore_power_button(cluster, "web2", "n2")
    began_at = begin(cluster)
    cluster.run("n1", "kvmha", "cluster", "shutdown", "--confirm", cluster.plan.name)
    cluster.wait(
        "n3 takes part", lambda: is_held(cluster) and cluster.run("n3", "cat", SHUTDOWN_REQUEST.path, ok=None).out
    )
    cluster.lab.power("n3", "off")
    wait_until_off(cluster, limit=300)
    off_at = cluster.host.wall_clock()
    switch_on(cluster)
    cluster.wait("all guests are back", cluster.is_well)
    journal = read_journals(cluster, began_at)
    assert re.search(r"Requesting fencing .*n3", journal)
    starts = re.findall(r"(?m)^([\d.]+) .*Result of (?:start|migrate_to) operation for web", journal)
    assert starts
    assert min(map(float, starts)) > off_at
    assert read_ending(cluster, "web2", "n2")[1] == "destroyed"


def test_without_quorum_a_node_shuts_its_own_guests_down(cluster):
    began_at = begin(cluster)
    for node in ("n2", "n3"):
        cluster.lab.power(node, "dead")
    cluster.wait("quorum is lost", lambda: not cluster.status("n1").is_quorate)
    assert "no quorum" in cluster.run("n1", "kvmha", "cluster", "shutdown", "--ups").out
    wait_until_off(cluster)
    switch_on(cluster)
    read_journals(cluster, began_at)
    assert read_ending(cluster, "web1", "n1")[1] == "shutdown"
    cluster.wait("all guests are back", cluster.is_well)


def test_a_node_whose_own_ups_fails_is_drained_and_in_use_after_its_boot(cluster):
    with with_ups(cluster, {"ups": "a@n1", "nodes": {"n3": "b@n1"}}):
        began_at = begin(cluster)
        boots = [cluster.boot_id(guest) for guest in cluster.guests]
        set_ups(cluster, "b", "OB LB", 600)
        wait_until_off(cluster, ("n3",))
        assert [cluster.boot_id(guest) for guest in cluster.guests] == boots
        assert not cluster.status("n1").node("n3").is_unclean
        set_ups(cluster, "b", "OL", 900)
        switch_on(cluster)
        assert "Requesting fencing" not in read_journals(cluster, began_at)
        cluster.wait("n3 is in use", cluster.is_well)


def test_nodes_boot_again_if_the_mains_return_and_nobody_switches_the_ups_off(cluster):
    with with_ups(cluster, {"ups": "a@n1"}):
        began_at = begin(cluster)
        leaders = {node: cluster.lab.leader(node) for node in cluster.nodes}
        set_ups(cluster, "a", "OB", 100)
        cluster.wait("it has begun", lambda: cluster.run("n1", "cat", SHUTDOWN_REQUEST.path, ok=None).out)
        set_ups(cluster, "a", "OL", 900)
        cluster.wait(
            "all have booted", lambda: all(cluster.lab.leader(n) not in (None, 0, leaders[n]) for n in leaders)
        )
        wait_until_released(cluster)
        cluster.wait("all guests are back", cluster.is_well)
        assert_undisturbed(read_journals(cluster, began_at))


def read_power(cluster, node="n1"):
    points = json.loads(cluster.run(node, "kvmha", "status", "--json", ok=(0, 1)).out)["points"]
    return "; ".join(point["said"] for point in points if point["name"] == "power")


@contextlib.contextmanager
def slow_migration(cluster, guest):
    argv = ("crm_resource", "--resource", guest)
    cluster.run("n1", *argv, "--set-parameter", "migration_speed", "--parameter-value", "1")
    try:
        cluster.settled()
        yield
    finally:
        cluster.run("n1", *argv, "--delete-parameter", "migration_speed")
        cluster.settled()


def test_the_guest_of_a_node_whose_battery_ends_in_its_drain_starts_after_the_fencing(cluster):
    def is_moved_cold():
        return "kvmha-cold-web3" in cluster.run("n1", "cibadmin", "--query").out

    # The end of with_ups migrates the guest home.
    with with_ups(cluster, {"ups": "a@n1", "nodes": {"n3": "b@n1"}}), slow_migration(cluster, "web3"):
        ignore_power_button(cluster, "web3", "n3")
        began_at = begin(cluster)
        set_ups(cluster, "b", "OB", 600)
        cluster.wait("status shows the battery", lambda: "b@n1 feeds n3 from" in read_power(cluster), limit=30)
        assert 'kvmha_ups_on_battery{ups="b@n1"} 1.0' in cluster.run("n3", "kvmha", "metrics").out
        # The drain is given up after 25 s, and the guest's power would be cut after 50 s.
        set_ups(cluster, "b", "OB LB", 100)
        cluster.wait("the guest moves cold", is_moved_cold, limit=60)
        cluster.lab.power("n3", "dead")
        cluster.wait("web3 runs elsewhere", lambda: cluster.guest_nodes("n1").get("web3") in (("n1",), ("n2",)), 90)
        assert not is_held(cluster)
        cluster.run("n2", "systemctl", "start", "kvmha-power.service", timeout=120)
        assert not is_moved_cold()
        set_ups(cluster, "b", "OL", 900)
        switch_on(cluster)
        read_journals(cluster, began_at)
        cluster.wait("n3 is in use", cluster.is_well)


def test_a_node_that_boots_during_the_shutdown_goes_off_too(cluster):
    ignore_power_button(cluster, "web2", "n2")
    cluster.run("n3", "systemctl", "poweroff", ok=None)
    wait_until_off(cluster, ("n3",))
    began_at = begin(cluster)
    cluster.run("n1", "kvmha", "cluster", "shutdown", "--confirm", cluster.plan.name)
    cluster.wait("the hold is there", lambda: is_held(cluster))
    cluster.host.sleep(10)
    cluster.lab.power("n3", "on")
    cluster.wait("n3 is on", lambda: cluster.lab.leader("n3"))
    wait_until_off(cluster)
    off_at = cluster.host.wall_clock()
    switch_on(cluster)
    cluster.wait("all guests are back", cluster.is_well)
    starts = re.findall(r"(?m)^([\d.]+) .*Result of start operation for web", read_journals(cluster, began_at))
    assert min(map(float, starts)) > off_at
