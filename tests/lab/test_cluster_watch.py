"""On a real cluster: stale history restarts no guest, and a name is not taken for the thing."""

from __future__ import annotations

import contextlib
import json

import pytest

from kvmha.policy.disks import disk_places
from tests.lab import small_guests
from tests.lab.new_guests import QUICK, kvmha, remove_guests

pytestmark = pytest.mark.covers("kvmha/features/reconcile/")

NAME = "new1"
FILE = "/root/new1.xml"
DISK = "/var/lib/libvirt/images/new1.qcow2"


@pytest.fixture
def undo(cluster):
    """What is to be done after the test, when its guest is removed."""
    with contextlib.ExitStack() as stack:
        yield stack
        remove_guests(cluster, NAME)


def on_all(cluster, script):
    for node in cluster.nodes:
        cluster.run(node, "sh", "-ec", script)


def add(cluster, xml, *fields, code=0):
    cluster.lab.write_file("n1", FILE, xml)
    return kvmha(cluster, "n1", "guest", "add", FILE, QUICK, "prefers=n2", *fields, code=code)


def with_devices(devices):
    return small_guests.diskless_definition(NAME).replace("</devices>", f"{devices}</devices>")


def find_pids(cluster, node):
    return cluster.run(node, "pgrep", "--full", f"[-]uuid {small_guests.uuid_of(NAME)}", ok=(0, 1)).out.split()


def read_history(cluster):
    return cluster.run("n1", "cibadmin", "--query", "--scope", "status").out


def read_history_of(cluster, node):
    return cluster.run("n1", "cibadmin", "--query", "--xpath", f"//node_state[@uname='{node}']").out


def find_bad(cluster, node="n1"):
    points = json.loads(cluster.run(node, "kvmha", "status", "--json", ok=None, timeout=120).out)["points"]
    return " ".join(point["said"] for point in points if point["level"] == "bad")


def find_rules(cluster):
    argv = ("kvmha", "cluster", "check", "--live", "--via", "ssh -o BatchMode=yes root@%n", "--json")
    return {each["rule"] for each in json.loads(cluster.run("n1", *argv, ok=None, timeout=300).out)["findings"]}


@pytest.mark.slow(guards=("history-after-migration",))
@pytest.mark.parametrize("mover", ["pacemaker", "kvmha"])
def test_a_migrated_guest_outlives_the_executor_of_its_new_node(cluster, mover):
    if mover == "kvmha":
        kvmha(cluster, "n1", "migrate", "web3", "n2", "--no-probe")
    else:
        cluster.move("web3", "n2")
    cluster.wait("the migration is forgotten", lambda: "web3_migrate_to_0" not in read_history(cluster), limit=30)
    pids = cluster.qemu_pids("n2", "web3")
    executor = cluster.run("n2", "pidof", "pacemaker-execd").out.strip()
    cluster.run("n2", "kill", "-KILL", executor)
    # n3 keeps the entry of an earlier way home.
    cluster.wait("n2 has a new history", lambda: "web3_migrate_from_0" not in read_history_of(cluster, "n2"))
    cluster.wait("the cluster is back", lambda: cluster.guest_nodes("n1").get("web3"))
    assert (cluster.settled("n1")["web3"], cluster.qemu_pids("n2", "web3")) == (("n2",), pids)


@pytest.mark.slow(guards=("history-before-change",))
@pytest.mark.usefixtures("without_watch")
def test_a_guest_that_a_probe_has_found_running_is_reloaded(cluster, undo):
    add(cluster, with_devices(""))
    pids = find_pids(cluster, "n2")
    cluster.run("n1", "crm_resource", "--refresh", "--resource", NAME, "--node", "n2")
    cluster.wait("the probe is recorded twice", lambda: f"{NAME}_last_failure_0" in read_history(cluster))
    cluster.settled()
    kvmha(cluster, "n1", "guest", "set", NAME, "downtime_limit=500")
    assert (cluster.settled()[NAME], find_pids(cluster, "n2")) == (("n2",), pids)


@pytest.mark.slow(guards=("network-cut-target",))
def test_a_guest_leaves_a_bridge_without_a_carrier(cluster, undo):
    undo.callback(on_all, cluster, "ip link delete br9; ip link delete eth9; rm -rf /run/kvmha/watch*")
    on_all(
        cluster,
        "ip link add br9 up type bridge; ip link add eth9 type veth peer name switch9; "
        "ip link set eth9 master br9 up; ip link set switch9 up",
    )
    add(cluster, with_devices("<interface type='bridge'><source bridge='br9'/><model type='virtio'/></interface>"))
    for node in ("n2", "n1"):
        cluster.run(node, "ip", "link", "set", "switch9", "down")
    cluster.wait("the guest has left", lambda: cluster.guest_nodes().get(NAME) == ("n3",))
    cluster.wait("the move is over", lambda: "kvmha-move" not in cluster.run("n1", "cibadmin", "--query").out)
    assert "migrated" in cluster.run("n3", "virsh", "domstate", "--reason", NAME).out
    assert "no working uplink on br9: eth9 has no carrier" in find_bad(cluster)
    assert "could not be reached there" in kvmha(cluster, "n1", "migrate", NAME, "n2", code=2).err
    on_all(cluster, "ip link set switch9 up")
    cluster.wait("all is forgotten", lambda: "network" not in list_marks(cluster))
    for node in cluster.nodes:
        is_idle = ("/usr/lib/kvmha/has-work", "watch")
        cluster.wait("no command is started", lambda node=node, argv=is_idle: cluster.run(node, *argv, ok=None).rc)
    assert cluster.settled()[NAME] == ("n3",)


def list_marks(cluster):
    words = cluster.run("n1", "cibadmin", "--query").out.split('"')
    return " ".join(word for word in words if word.startswith(("kvmha-cut-", "kvmha-network-")))


@pytest.mark.slow(guards=("start-other-disk",))
def test_a_guest_does_not_start_from_the_old_copy_of_another_node(cluster, undo):
    undo.callback(on_all, cluster, f"rm -f {DISK}")
    for node in cluster.nodes:
        small_guests.make_image(cluster, node, DISK)
    xml = small_guests.definition(NAME, DISK)
    assert f"{DISK} is no shared disk" in add(cluster, xml, code=2).err
    add(cluster, xml, "migrate=no", "--override")
    assert disk_places.property_name(small_guests.uuid_of(NAME)) in cluster.run("n1", "cibadmin", "--query").out
    assert "[local-disk]" in find_bad(cluster)
    cluster.run("n1", "crm_resource", "--ban", "--resource", NAME, "--node", "n2")
    cluster.wait("it is refused", lambda: f"last wrote {DISK} on storage of n2 alone" in read_history(cluster))
    assert cluster.settled()[NAME] == ()
    cluster.run("n1", "crm_resource", "--clear", "--resource", NAME)
    cluster.wait("it is back", lambda: cluster.guest_nodes().get(NAME) == ("n2",))


@pytest.mark.slow(guards=("secret-differs",))
def test_a_secret_with_another_value_is_named(cluster, undo):
    uuid = small_guests.uuid_of("secret")
    undo.callback(on_all, cluster, f"virsh secret-undefine {uuid}")
    for node in cluster.nodes:
        secret = f"<secret private='yes'><uuid>{uuid}</uuid><usage type='vtpm'><name>new1</name></usage></secret>"
        cluster.run(node, "virsh", "secret-define", "/dev/stdin", given=secret)
        cluster.run(node, "virsh", "secret-set-value", uuid, "bWlzdHlwZWQ=" if node == "n3" else "ZXhhbXBsZQ==")
    tpm = f"<tpm model='tpm-tis'><backend type='emulator' version='2.0'><encryption secret='{uuid}'/></backend></tpm>"
    assert "has another value on n3 than on n1" in add(cluster, with_devices(tpm), code=2).err


@pytest.mark.slow(rare="the remedy for a guest of an older release")
def test_an_open_screen_is_named_until_its_remedy_is_done(cluster, undo):
    add(cluster, with_devices("<graphics type='vnc' port='-1'/><video><model type='none'/></video>"), "--override")
    listeners = ("ss", "--listening", "--tcp", "--processes")
    assert "qemu" in cluster.run("n2", *listeners).out
    kvmha(cluster, "n1", "guest", "set", NAME, "--", "--edit", "all", "--graphics", "listen=none")
    assert "open-screen" in find_rules(cluster)
    kvmha(cluster, "n1", "guest", "restart", NAME)
    assert "qemu" not in cluster.run("n2", *listeners).out
    assert "open-screen" not in find_rules(cluster)
    assert kvmha(cluster, "n1", "guest", "console", NAME, "--stdio").out.startswith("RFB 003")
