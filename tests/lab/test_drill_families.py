"""Each drill of the catalogue on a real cluster; what its nodes, which are containers, cannot do is refused."""

from __future__ import annotations

import re

import pytest

from kvmha.cluster.downtime import drill_store
from kvmha.cluster.downtime.drill_records import CLUSTER, LEFT
from kvmha.features.drill import catalogue
from kvmha.features.drill.faults.plan import NFT_TABLE
from kvmha.store.files import DRILL_RECORDS
from tests.lab.test_drill import GATES, RUNNER, TARGET, drill, fencing_tried
from tests.places import FAULT_STATES

pytestmark = pytest.mark.covers("kvmha/features/drill/")

__all__ = ["drill", "fencing_tried"]

SMALL = "/var/lib/pacemaker/pengine"
"""Where the scheduler keeps what it was asked, in the lab's test a file system of its own."""

REFUSED = {
    "kernel-crash": "n2: cannot crash the kernel of a container (systemd-nspawn)",
    "qdevice-lost": "corosync.conf: no quorum device of model net",
    "self-fencing": "n2: sbd is not running",
    "drbd-cut": "n2: no DRBD resource with a peer",
    "split-brain": "n2: no DRBD resource with a peer",
    "disk-error": "/dev/vg0/none: not a device-mapper device",
    "device-full": "/var/lib/pacemaker: its file system / (overlay) is shared with other hosts",
    "nfs-lost": "n2: no NFS mount",
}
MORE = {
    "disk-error": ("--path", "/dev/vg0/none"),
    "memory-load": ("--size", "1024"),
    "io-load": ("--size", "64"),
    "hang": ("--hold", "40"),
    "rolling-reboot": ("--limit", "400"),
}
"""What the machine below can bear."""

EVERY = [each.name for each in catalogue.DRILLS if each.name not in (*REFUSED, catalogue.LINK_DELAY)]


OTHERS_OF_STORAGE = ("drbd-cut", "split-brain", "device-full", "nfs-lost")
"""One refusal of each family is enough for every day."""


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=[pytest.mark.slow] * (name in OTHERS_OF_STORAGE)) for name in REFUSED]
)
def test_what_these_nodes_cannot_do_is_refused_and_nothing_is_done(drill, name):
    before = drill.cluster.run(RUNNER, "ls", DRILL_RECORDS.path, ok=None).out
    done = drill("run", name, *drill.target_words(name), *GATES, *MORE.get(name, ()), ok=(2,))
    assert f"target: {REFUSED[name]}" in done.err
    assert drill.cluster.run(RUNNER, "ls", DRILL_RECORDS.path, ok=None).out == before
    assert not drill.cluster.run(TARGET, "ls", *FAULT_STATES, ok=None).out


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("name", EVERY)
def test_every_drill_that_a_container_can_do_ends_as_it_should(drill, name):
    outcome = drill.run(name, *MORE.get(name, ()))
    assert (outcome["result"], outcome["breaches"]) == ("passed", []), (outcome["said"], outcome["log"])
    nothing_left(drill.cluster)


STAY_APART = f"""\
until nft list tables | grep -q {NFT_TABLE}; do sleep 1; done
nft 'table inet apart {{ chain in {{ type filter hook input priority 0; udp dport 5405-5412 drop; }}; }}'
sleep 60
nft delete table inet apart
"""


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_the_last_node_to_reconnect_after_a_partition_is_fenced_and_the_drill_says_so(drill):
    drill.cluster.run(TARGET, "systemd-run", "sh", "-c", STAY_APART)
    outcome = drill.run(catalogue.PARTITION)
    assert (outcome["result"], outcome["breaches"]) == ("passed", []), (outcome["said"], outcome["log"])
    assert f"{TARGET} was fenced at" in " ".join(outcome["log"])
    assert "apart" not in drill.cluster.run(TARGET, "nft", "list", "tables").out
    nothing_left(drill.cluster)


def nothing_left(cluster):
    """Check that no node shows that there ever was a drill."""
    for node in cluster.nodes:
        assert not cluster.run(node, "ls", *FAULT_STATES, ok=None).out
        assert NFT_TABLE not in cluster.run(node, "nft", "list", "tables").out
        units = cluster.run(node, "systemctl", "list-units", "--all", "--plain", "--no-legend", "kvmha-drill-*").out
        assert not units.strip(), f"{node}: {units}"
        stopped = cluster.run(node, "sh", "-c", "ps -eo stat,comm | grep '^T' || true").out
        assert not stopped.strip(), f"{node}: {stopped}"
        commands = cluster.run(
            node, "sh", "-c", f"grep -lsz '^{drill_store.ENVIRONMENT_MARK}=' /proc/[0-9]*/environ || true"
        ).out
        assert not commands.strip(), f"{node}: what a drill has started runs on: {commands}"
    said = cluster.run(RUNNER, "cibadmin", "--query").out
    assert not re.search("cli-|kvmha-move-", said), "a move has left a constraint"
    assert 'name="standby" value="on"' not in said


@pytest.mark.slow
def test_a_full_file_system_is_emptied_again(drill):
    cluster = drill.cluster
    options = "size=32m,uid=hacluster,gid=haclient,mode=750"
    cluster.run(TARGET, "mount", "-t", "tmpfs", "-o", options, "tmpfs", SMALL)
    try:
        outcome = drill.run("device-full", "--path", SMALL)
        assert (outcome["result"], outcome["breaches"]) == ("passed", []), outcome["said"]
        assert f"{TARGET}: {SMALL} is full" in " ".join(outcome["log"])
        free = cluster.run(TARGET, "df", "--output=avail", "--block-size=1M", SMALL).out.split()[-1]
        assert int(free) > 24
        nothing_left(cluster)
    finally:
        cluster.run(TARGET, "umount", "--lazy", SMALL)


CONF = "/etc/corosync/corosync.conf"
SERVER = "n3"
DEVICE = """\
    device {
        model: net
        net {
            host: %s
            algorithm: lms
            tls: off
        }
    }
"""


@pytest.fixture
def with_quorum_device(drill):
    """A quorum device for the cluster. Its machine is one of the nodes, which is enough to lose it."""
    cluster = drill.cluster
    before = cluster.run(RUNNER, "cat", CONF).out
    device = DEVICE % cluster.plan.node(SERVER).addresses[0]
    changed = re.sub(r"(?m)^quorum\s*\{\n", lambda found: found[0] + device, before)

    def spread(text):
        for node in cluster.nodes:
            cluster.run(node, "sh", "-c", f"cat >{CONF}", given=text)
        cluster.run(RUNNER, "corosync-cfgtool", "-R")

    # Nobody makes certificates for a device that lives for a minute.
    start = "echo 'COROSYNC_QNETD_OPTIONS=\"-s off\"' >/etc/default/corosync-qnetd; systemctl start corosync-qnetd"
    try:
        cluster.run(SERVER, "sh", "-c", start)
        spread(changed)
        for node in cluster.nodes:
            cluster.run(node, "systemctl", "start", "corosync-qdevice")
        cluster.wait("all nodes have it", lambda: all(has_device(cluster, node) for node in cluster.nodes), limit=60)
        yield
    finally:
        for node in cluster.nodes:
            cluster.run(node, "systemctl", "stop", "corosync-qdevice", ok=None)
        spread(before)
        cluster.run(SERVER, "systemctl", "stop", "corosync-qnetd", ok=None)


def has_device(cluster, node):
    return "Connected" in cluster.run(node, "corosync-qdevice-tool", "-s", ok=None).out


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_nobody_notices_that_the_quorum_device_is_lost(drill, with_quorum_device):
    cluster = drill.cluster
    begun = int(float(cluster.run(RUNNER, "date", "+%s").out))
    outcome = drill.run("qdevice-lost")
    assert (outcome["result"], outcome["breaches"]) == ("passed", []), (outcome["said"], outcome["log"])
    for node in cluster.nodes:
        journal_of = ("journalctl", "--unit=corosync-qdevice", "--no-pager", f"--since=@{begun}")
        assert "echo reply" in cluster.run(node, *journal_of).out, "its server was never missed"
    cluster.wait("all nodes have it again", lambda: all(has_device(cluster, node) for node in cluster.nodes), limit=60)
    nothing_left(cluster)


KILLED = """\
kvmha drill run {words} >/tmp/drill.log 2>&1 &
for _ in $(seq 300); do
    grep -q '"state": "{state}"' {folder}/*-{name}.json 2>/dev/null && break
    sleep 0.1
done
kill -KILL $!
wait
cat /tmp/drill.log
"""

DEATHS = [
    ("cpu-load", drill_store.STRUCK),
    ("libvirt-stopped", drill_store.STRUCK),
    ("pacemaker-execd-stopped", drill_store.STRUCK),
    ("agent-killed-monitor", drill_store.STRIKING),
    ("fencing-lost", drill_store.STRIKING),
    ("drain", drill_store.STRUCK),
    ("reboot", drill_store.STRIKING),
]


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize(("name", "state"), DEATHS)
def test_the_runner_is_killed_and_nothing_is_left(drill, name, state):
    cluster = drill.cluster
    cluster.run(RUNNER, "sh", "-c", f"rm -f {DRILL_RECORDS.path}/*-{name}.*")
    words = ["run", name, *drill.target_words(name), *GATES]
    if catalogue.find_drill(name).hold_s:
        words += ["--hold", "20"]
    script = KILLED.format(words=" ".join(words[1:]), state=state, name=name, folder=DRILL_RECORDS.path)
    said = cluster.run(RUNNER, "bash", "-c", script, timeout=200, ok=None).out
    told = cluster.run(RUNNER, "sh", "-c", f"cat {DRILL_RECORDS.path}/*-{name}.json", ok=None).out
    assert '"state": "str' in told, f"it was killed too early or too late: {said} {told}"

    def is_told():
        """Nobody calls kvmha drill again: the runner's node finds that out itself."""
        said = cluster.run(RUNNER, "journalctl", "--unit=kvmha-lost-drill", "--no-pager", "--output=cat").out
        return f"-{name}: its process died" in said

    cluster.wait("it is undone", is_told, limit=200)
    cluster.wait("the cluster is well", cluster.is_well)
    cluster.wait("no node shows anything of it", lambda: is_clean(cluster), limit=60)
    cluster.restore()


def is_clean(cluster):
    try:
        nothing_left(cluster)
    except AssertionError:
        return False
    return True


def test_the_whole_cluster_is_named_where_a_drill_is_about_it(drill):
    names = [each.name for each in catalogue.DRILLS if each.aim == CLUSTER]
    assert {"partition", "qdevice-lost", "migrate-all", "rolling-reboot"} == set(names)
    done = drill("run", "partition", "--node", TARGET, "--destructive", "--confirm", TARGET, *GATES, ok=(2,))
    assert "not options of partition, which is for the whole cluster" in done.err
    done = drill("run", "rolling-reboot", "--destructive", "--confirm", TARGET, *GATES, ok=(2,))
    assert f"{TARGET} is not {drill.cluster.plan.name}" in done.err
    assert catalogue.find_drill("rolling-reboot").leads_to == LEFT
