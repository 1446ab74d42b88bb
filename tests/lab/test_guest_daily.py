"""The verbs of an ordinary day: start, stop, restart, console and rename, from nodes that do not run the guest."""

from __future__ import annotations

import json

import pytest

from tests.lab import small_guests
from tests.lab.shared_folder import share
from tests.lab.test_guest_commands import kvmha, pids

pytestmark = pytest.mark.covers("kvmha/actions/guest_config/", "kvmha/cli/", "kvmha/features/guests/")

NAME = "day1"
NEW = "day2"
FOLDER = "/srv/day"
DISK = f"{FOLDER}/system.img"
QUICK = "options.force_stop=true"
CONSOLES = (
    "<serial type='pty'/><graphics type='vnc'><listen type='none'/></graphics><video><model type='none'/></video>"
)

VISIT = (
    r"while printf '\035'; do sleep 1; done | script --quiet --return --command 'kvmha guest console day1' /dev/null"
)
"""Types the key that leaves the console again and again: virsh drops what was typed before it has the terminal."""

VIEWER = """\
import socket, sys
viewer = socket.socket(socket.AF_UNIX)
viewer.connect(sys.argv[1])
viewer.sendall(viewer.recv(12))
print(viewer.recv(2).hex())
"""
"""Answers the greeting of VNC, and prints the kinds of authentication that the server then offers."""


def result(cluster, node, *argv):
    return json.loads(kvmha(cluster, node, *argv, "--json").out)


def refusal(cluster, node, *argv):
    return kvmha(cluster, node, *argv, ok=(2,)).err


def configuration(cluster):
    return cluster.run("n1", "cibadmin", "--query", "--scope", "configuration").out


def has_failures(cluster, name):
    return name in cluster.list_failed()


def add(cluster, *fields, devices=CONSOLES, is_uefi=False):
    """Add a guest that takes no notice of its power button."""
    small_guests.make_image(cluster, "n1", DISK)
    xml = small_guests.definition(NAME, DISK, devices, is_uefi=is_uefi)
    cluster.run("n1", "sh", "-c", "cat > /root/day1.xml", given=xml)
    return result(cluster, "n1", "add", "/root/day1.xml", *fields)


@pytest.fixture
def tidy(cluster, tmp_path):
    """A shared folder for the guest's disk; the guest is removed afterwards."""
    for node in cluster.nodes:
        share(tmp_path, cluster.lab.leader(node), FOLDER)
    yield
    for name in (NAME, NEW):
        if cluster.status("n1").resource(name) is not None:
            kvmha(cluster, "n1", "stop", name, "--force")
            kvmha(cluster, "n1", "remove", name)
    for node in cluster.nodes:
        cluster.run(node, "sh", "-c", f"umount --lazy {FOLDER}; rmdir {FOLDER}")


@pytest.mark.usefixtures("tidy")
def test_a_guest_is_added_stopped_started_watched_restarted_stopped_and_renamed(cluster):
    assert add(cluster, "prefers=n2", "shutdown_time=300", "--stopped")["node"] == ""
    assert pids(cluster, NAME) == {}
    assert "does not run (kvmha guest start day1" in refusal(cluster, "n1", "console", NAME, "--stdio")
    assert result(cluster, "n3", "start", NAME)["node"] == "n2"

    assert kvmha(cluster, "n1", "console", NAME, "--stdio").out.startswith("RFB 003.008")
    assert "Connected to domain 'day1'" in cluster.run("n1", "sh", "-c", VISIT).out

    before = pids(cluster, NAME)
    kvmha(cluster, "n1", "set", NAME, "memory=48", "prefers=n3")
    restarted = result(cluster, "n1", "restart", NAME, "--force")
    assert (restarted["ended"], restarted["node"]) == ("power-cut", "n2")
    assert pids(cluster, NAME) != before
    assert "49152 KiB" in cluster.run("n2", "virsh", "dominfo", NAME).out

    assert "runs on n2 (run kvmha guest stop day1" in refusal(cluster, "n1", "rename", NAME, NEW)
    assert "day1: its power was cut" in kvmha(cluster, "n3", "stop", NAME, "--force").out
    assert (pids(cluster, NAME), has_failures(cluster, NAME)) == ({}, False)
    kvmha(cluster, "n1", "rename", NAME, NEW)
    assert NAME not in configuration(cluster)
    assert result(cluster, "n1", "start", NEW)["node"] == "n3"
    assert list(pids(cluster, NEW)) == ["n3"]


@pytest.mark.slow
def test_a_guest_of_a_file_shuts_down_and_its_address_follows(cluster):
    name = cluster.guests[0]
    (node,) = pids(cluster, name)
    try:
        out = kvmha(cluster, "n3", "stop", name).out
        assert f"{name}: also stops: vip\n" in out
        assert out.endswith(f"{name}: shut down\n{name}: stopped\n")
        assert "stopped on purpose" in cluster.run("n2", "kvmha", "status", ok=None).out
        assert result(cluster, "n2", "stop", name)["result"] == "unchanged"
    finally:
        kvmha(cluster, "n2", "start", name)
    cluster.wait("the cluster is well", cluster.is_well)
    restarted = result(cluster, "n3", "restart", name)
    assert (restarted["ended"], restarted["node"]) == ("shutdown", node)
    cluster.wait("the cluster is well", cluster.is_well)


@pytest.mark.slow
def test_start_clears_the_failure_of_a_guest_that_has_migrated_since_and_leaves_it_running(cluster):
    name = cluster.guests[1]
    (home,) = pids(cluster, name)
    cluster.run(home, "virsh", "destroy", name)
    cluster.wait("it runs again", lambda: has_failures(cluster, name) and pids(cluster, name))
    cluster.settled("n1")
    cluster.run("n1", "kvmha", "migrate", name, "n3", timeout=200)
    try:
        before = pids(cluster, name)
        assert (list(before), has_failures(cluster, name)) == (["n3"], True)
        assert result(cluster, "n1", "start", name)["result"] == "cleared"
        assert (pids(cluster, name), has_failures(cluster, name)) == (before, False)
    finally:
        cluster.run("n1", "kvmha", "migrate", name, home, timeout=200)
    cluster.wait("the cluster is well", cluster.is_well)


@pytest.mark.slow
@pytest.mark.usefixtures("tidy", "without_watch")
def test_a_guest_that_a_failed_migration_has_blocked_is_cleared_and_is_stopped(cluster):
    def block():
        # libvirt takes the folder for a local one, and refuses.
        cluster.run("n1", "crm_resource", "--move", "--resource", NAME, "--node", "n1")
        cluster.wait("it is blocked", lambda: cluster.status("n1").resource(NAME).is_blocked)
        cluster.run("n1", "crm_resource", "--clear", "--resource", NAME)

    add(cluster, "prefers=n2", QUICK)
    before = pids(cluster, NAME)
    block()
    assert kvmha(cluster, "n3", "console", NAME, "--stdio").out.startswith("RFB")
    assert result(cluster, "n1", "start", NAME)["result"] == "cleared"
    assert (pids(cluster, NAME), has_failures(cluster, NAME)) == (before, False)
    block()
    assert "did not shut down: its power was cut" in kvmha(cluster, "n3", "stop", NAME).out
    assert (pids(cluster, NAME), has_failures(cluster, NAME)) == ({}, False)


@pytest.mark.slow
@pytest.mark.usefixtures("tidy")
@pytest.mark.parametrize("moment", ["banned", "stopping"])
def test_a_restart_that_is_killed_leaves_no_guest_stopped(cluster, moment):
    add(cluster, "prefers=n2", QUICK)
    before = pids(cluster, NAME)
    # Its first write bans the guest, and its second ends the ban.
    killer = (
        "import os; from kvmha.cli.main import main; from kvmha.tools.pacemaker import cib\n"
        f"edit, left = cib.apply_edit, [0] * {1 if moment == 'stopping' else 0}\n"
        "cib.apply_edit = lambda *args, **how: (edit(*args, **how), left.pop() if left else os.kill(os.getpid(), 9))\n"
        f"main(['guest', 'restart', '{NAME}'])"
    )
    assert cluster.run("n1", "python3", "-c", killer, ok=None).rc != 0
    assert ("-INFINITY" in configuration(cluster).partition(f"kvmha-move-{NAME}")[2]) == (moment == "banned")
    cluster.wait("it runs again", lambda: pids(cluster, NAME) not in ({}, before), limit=120)
    assert list(pids(cluster, NAME)) == ["n2"]
    kvmha(cluster, "n3", "start", NAME)
    assert "kvmha-move-" not in configuration(cluster)


@pytest.mark.slow
@pytest.mark.usefixtures("tidy")
def test_in_a_group_and_in_maintenance_mode(cluster):
    add(cluster, "prefers=n2", QUICK)
    cluster.run("n1", "pcs", "resource", "group", "add", "days", NAME)
    cluster.run("n1", "pcs", "resource", "create", "after-day", "ocf:pacemaker:Dummy", "--group", "days", "--wait")
    try:
        assert "also restarts: after-day" in kvmha(cluster, "n1", "restart", NAME, "--force").out
        assert cluster.status("n1").resource("after-day").nodes == tuple(pids(cluster, NAME)) == ("n2",)
        cluster.run("n1", "pcs", "resource", "disable", "days", "--wait")
        assert result(cluster, "n1", "start", NAME)["node"] == "n2"
        cluster.run("n1", "pcs", "resource", "meta", "days", "maintenance=true")
        before = configuration(cluster)
        assert "not managed by the cluster" in refusal(cluster, "n1", "stop", NAME)
        assert "not managed by the cluster" in refusal(cluster, "n1", "restart", NAME, "--force")
        assert result(cluster, "n1", "start", NAME)["result"] == "unchanged"
        assert configuration(cluster) == before
    finally:
        cluster.run("n1", "pcs", "resource", "meta", "days", "maintenance=")
        cluster.run("n1", "pcs", "resource", "delete", "after-day")


@pytest.mark.slow
@pytest.mark.usefixtures("tidy")
def test_viewers_reach_the_screen_by_a_socket_of_root_and_no_port(cluster):
    add(cluster, "prefers=n2", QUICK)
    ports = [cluster.run(node, "ss", "-Hltn").out for node in ("n1", "n2")]
    cluster.run("n1", "systemd-run", "--unit", "day1-vnc", "--collect", "kvmha", "guest", "console", NAME, "--vnc")
    path = f"/run/kvmha/vnc/{NAME}"
    try:
        cluster.wait("the socket is there", lambda: cluster.run("n1", "test", "-S", path, ok=None).rc == 0)
        assert [cluster.run("n1", "python3", "-c", VIEWER, path).out for _ in range(2)] == ["0101\n"] * 2
        assert (
            "PermissionError"
            in cluster.run("n1", "runuser", "-u", "nobody", "--", "python3", "-c", VIEWER, path, ok=(1,)).err
        )
        assert [cluster.run(node, "ss", "-Hltn").out for node in ("n1", "n2")] == ports
        assert "another command offers its screen" in refusal(cluster, "n1", "console", NAME, "--vnc")
    finally:
        cluster.run("n1", "systemctl", "stop", "day1-vnc")
    assert cluster.run("n1", "test", "-e", path, ok=None).rc == 1


@pytest.mark.slow
@pytest.mark.usefixtures("tidy")
def test_a_renamed_guest_keeps_its_uefi_variables_its_tpm_and_its_earlier_definitions(cluster):
    add(cluster, "prefers=n2", QUICK, devices=small_guests.TPM, is_uefi=True)
    assert "has no screen" in refusal(cluster, "n1", "console", NAME, "--vnc")
    no_port = cluster.run("n1", "script", "-qec", f"kvmha guest console {NAME}", "/dev/null", ok=(2,)).out
    assert "has no serial port" in no_port
    uuid = small_guests.uuid_of(NAME)
    folder = "/var/lib/libvirt/qemu/nvram"
    # The end of the file is room that the firmware does not use.
    mark = "printf kept | dd of=$0 bs=1 seek=$(($(stat -c %s $0) - 4)) conv=notrunc"
    cluster.run("n2", "sh", "-c", mark, f"{folder}/{NAME}_VARS.fd")
    kvmha(cluster, "n1", "set", NAME, "memory=128", "prefers=n3")
    kvmha(cluster, "n1", "stop", NAME, "--force")
    tpm = f"/var/lib/libvirt/swtpm/{uuid}/tpm2/tpm2-00.permall"
    kvmha(cluster, "n1", "rename", NAME, NEW)
    assert f'name="kvmha-firmware-{NEW}"' in configuration(cluster)
    assert [each["revision"] for each in result(cluster, "n3", "log", NEW)["revisions"]][:3] == [3, 2, 1]
    assert result(cluster, "n1", "undo", NEW)["memory_mib"] == 96
    assert result(cluster, "n1", "start", NEW)["node"] == "n3"
    assert f"{folder}/{uuid}_VARS.fd" in cluster.run("n3", "virsh", "dumpxml", NEW).out
    assert cluster.run("n3", "tail", "-c", "4", f"{folder}/{uuid}_VARS.fd").out == "kept"
    assert "starts with new" not in cluster.run("n3", "journalctl", "--grep", f"{NEW}: starts", ok=None).out
    cluster.run("n3", "test", "-s", tpm)
