"""DRBD's handlers: what they do to the cluster, what they tell DRBD, and that they end."""

from __future__ import annotations

import pytest

from kvmha.host import CommandMissing, CommandTimeout
from kvmha.ocf.env import OcfEnv
from kvmha.policy.drbd.replica import Peer, PeerVolume, Replica, Volume, dual_primary_mark
from kvmha.resources.drbd import (
    DRBD,
    dual_primary,
    fence_peer,
    held_mark,
    late_resume,
    lost_peer,
    migrating_guest,
    replica_state,
    unfence_peer,
)
from kvmha.resources.drbd.fencing_queue import FencingQueue, Request
from kvmha.tools import drbd
from kvmha.tools.pacemaker import attrd_updater, crm_mon, lost_nodes, promotion_constraints, stonith_admin
from tests.fakes import FakeHost
from tests.unit.resources.drbd.test_bookkeeping import make_read_only

ENVIRON = {"DRBD_RESOURCE": "r1", "DRBD_PEER": "n2", "DRBD_PEERS": "n2", "DRBD_CONF": "/etc/drbd.conf"}
RESOURCES = """
<clone id="drbd-r1-clone"><primitive id="drbd-r1" class="ocf" provider="kvmha" type="DRBD"><instance_attributes>
<nvpair name="drbd_resource" value="r1"/>{more}</instance_attributes></primitive></clone>
<primitive id="guest-r1"><instance_attributes><nvpair name="drbd_resources" value="r1"/></instance_attributes>
</primitive>"""
FENCE = "drbd-fence-r1-n1-n2"


class ScriptedNode:
    """What the handler is answered on n1, which is promoted and cut off from n2."""

    def __init__(self, host: FakeHost) -> None:
        self.host = host
        self.online = True
        self.unclean = False
        self.promoted = False
        self.quorum = True
        self.role = "Primary"
        self.disk = "UpToDate"
        self.names = ("n1", "n2")
        self.more = ""
        self.constraints: dict[str, str] = {}
        self.answers = self.is_whole = True
        self.connection = "Connecting"
        self.peer_disk = "DUnknown"
        host.files["/proc/drbd"] = b"version: 8.4.11\n"
        host.files["/proc/sys/kernel/hostname"] = b"n1\n"
        host.files["/var/lib/kvmha/drbd/r1"] = b"node x Primary 1.0 0\npeer n2 equal Secondary 1.0 0\n"
        host.commands[drbd.events_argv("r1")] = lambda: self.events
        host.commands[crm_mon.ARGV] = lambda: self.status if self.answers else (102, "", "")
        host.commands[lost_nodes.ARGV] = lambda: "" if self.unclean and not self.online else (105, "", "")
        host.commands[promotion_constraints.query_argv()] = lambda: (
            self.cib if self.answers else (102, "", "not connected")
        )
        for own, peer in (("n1", "n2"), ("n2", "n1"), ("a", "b")):
            xml = self.exclusion(own, peer)
            host.commands[promotion_constraints.create_argv(xml)] = lambda xml=xml: self.create(xml)
        host.commands[promotion_constraints.query_node_argv("n2")] = host.commands[
            promotion_constraints.query_node_argv("b")
        ] = self.peer_says
        host.commands[promotion_constraints.delete_argv(FENCE)] = lambda: self.constraints.pop(FENCE, "") and ""
        host.commands[stonith_admin.reboot_argv("n2")] = self.shoot

    def exclusion(self, own: str, peer: str) -> str:
        holder = promotion_constraints.PromotedResource(name="guest-r1", primitive="drbd-r1")
        return promotion_constraints.exclusion_xml("r1", holder, own=own, peer=peer)

    def create(self, xml: str):
        name = xml.partition('id="')[2].partition('"')[0]
        if name in self.constraints:
            return (108, "", "Call failed: File exists")
        self.constraints[name] = xml
        return ""

    def peer_says(self):
        """Be the peer's own copy of the constraints, which the cluster brings only while it reaches the peer."""
        if not self.is_whole:
            self.host.sleep(lost_peer.ANSWER_LIMIT)
            raise CommandTimeout(("cibadmin",), "did not end within 10 s")
        return f"<constraints>{''.join(self.constraints.values())}</constraints>"

    def shoot(self) -> str:
        assert self.constraints, "who shoots first has won first"
        self.online = False
        self.promoted = False
        return ""

    @property
    def cib(self) -> str:
        resources = RESOURCES.format(more=self.more) if self.role else ""
        inside = "".join(self.constraints.values())
        nodes = "".join(f'<node id="{number}" uname="{name}"/>' for number, name in enumerate((*self.names, "n3"), 1))
        return f"<cib><nodes>{nodes}</nodes><resources>{resources}</resources><constraints>{inside}</constraints></cib>"

    @property
    def status(self) -> str:
        yes = {True: "true", False: "false"}
        own, peer = self.names
        return (
            f'<pacemaker-result><summary><current_dc with_quorum="{yes[self.quorum]}"/></summary><nodes>'
            f'<node name="{own}" online="true" unclean="false"/>'
            f'<node name="{peer}" online="{yes[self.online]}" unclean="{yes[self.unclean]}"/></nodes>'
            "<resources/></pacemaker-result>"
        )

    def meets(self) -> None:
        self.connection = "Connected"
        self.peer_disk = "UpToDate"

    @property
    def events(self) -> str:
        return (
            f"exists resource name:r1 role:{self.role} suspended:fencing\n"
            f"exists connection name:r1 peer-node-id:0 conn-name:peer connection:{self.connection} role:Unknown\n"
            f"exists device name:r1 volume:0 minor:0 disk:{self.disk}\n"
            "exists peer-device name:r1 peer-node-id:0 conn-name:peer volume:0 replication:Off "
            f"peer-disk:{self.peer_disk} resync-suspended:no\nexists -\n"
        )


@pytest.fixture
def host() -> FakeHost:
    return FakeHost()


@pytest.fixture
def cluster(host: FakeHost, monkeypatch) -> ScriptedNode:
    node = ScriptedNode(host)
    held = {"n2": held_mark.PROMOTED}
    monkeypatch.setattr(attrd_updater, "query_all", lambda *_words, **_more: held if node.promoted else {})
    return node


@pytest.fixture(autouse=True)
def requested(monkeypatch):
    """Return the times at which the fencing of a lost node was requested."""
    times = []
    monkeypatch.setattr("kvmha.nodes.fencing_request.start", lambda host: times.append(host.now()))
    return times


@pytest.fixture
def guest(host: FakeHost, monkeypatch) -> None:
    """Have a guest on this node, which holds the device open."""
    host.processes[4242] = ("/usr/bin/qemu-system-x86_64",)
    host.links["/proc/4242/fd/9"] = "/dev/drbd0"
    host.devices["/proc/4242/fd/9"] = (147, 0)
    monkeypatch.setattr(migrating_guest, "locate", lambda _host, _replica: "here")


def fence(host: FakeHost, *, environ: dict[str, str] | None = None, seconds: int = 60) -> int:
    begin = host.now()
    code = fence_peer.run("fence", [str(seconds)], environ or ENVIRON, host)
    assert host.now() - begin <= seconds + 2
    return code


def test_a_link_that_is_cut_has_the_peer_excluded(host, cluster):
    assert fence(host) == 4
    assert list(cluster.constraints) == [FENCE]
    assert 'value="n2"' in cluster.constraints[FENCE]
    assert unfence_peer.is_marked(host, "r1")
    assert "peer n2 behind" in host.read("/var/lib/kvmha/drbd/r1")


def test_a_peer_that_the_cluster_is_about_to_lose_as_well_is_not_out_of_the_way(host, cluster):
    """All links are cut: the cluster still takes the peer for online, and what is written reaches this side alone."""
    cluster.is_whole = False
    assert fence(host, seconds=9) == 1
    host.after(4.0, lambda: vars(cluster).update(online=False, unclean=True))
    host.after(20.0, lambda: setattr(cluster, "unclean", False))
    begin = host.now()
    assert fence(host) == 7
    assert host.now() - begin >= 20


GONE_CLIENT = (
    "exists resource name:r1 role:{role} suspended:fencing may_promote:no promotion_score:10102\n"
    "exists connection name:r1 peer-node-id:2 conn-name:n2 connection:Connecting role:Unknown\n"
    "exists device name:r1 volume:0 minor:0 disk:UpToDate client:no quorum:yes\n"
    "exists peer-device name:r1 peer-node-id:2 conn-name:n2 volume:0 replication:Off peer-disk:DUnknown "
    "peer-client:yes resync-suspended:no\nexists -\n"
)
"""As DRBD 9.2 tells it of a peer without a disk that is away."""


def test_for_a_peer_without_a_disk_the_io_goes_on_at_once_and_no_cluster_is_asked(host, cluster):
    host.commands[drbd.events_argv("r1")] = GONE_CLIENT.format(role="Primary")
    cluster.online = False
    cluster.unclean = True
    begin = host.now()
    assert fence(host) == 4
    assert host.now() == begin
    assert host.ran == [drbd.events_argv("r1")]
    assert cluster.constraints == {}


@pytest.mark.parametrize("what", ["a-move", "the-peer-was-promoted", "a-promotion"])
def test_a_peer_without_a_disk_that_may_have_been_writing_is_fenced_as_any(host, cluster, what):
    host.commands[drbd.events_argv("r1")] = GONE_CLIENT.format(role="Secondary" if what == "a-promotion" else "Primary")
    cluster.unclean = True
    if what == "a-move":
        host.files[dual_primary_mark("r1")] = b"source n2 1.0\n"
    if what == "the-peer-was-promoted":
        host.files["/var/lib/kvmha/drbd/r1"] = b"node x Primary 1.0 0\npeer n2 client Primary 1.0 0\n"
    assert fence(host) == 1


def test_a_second_call_changes_nothing(host, cluster):
    fence(host)
    before = dict(cluster.constraints)
    assert fence(host) == 4
    assert cluster.constraints == before


def test_a_peer_that_was_fenced_is_excluded_until_it_has_the_data_again(host, cluster):
    cluster.online = False
    assert fence(host) == 7
    assert list(cluster.constraints) == [FENCE]


def test_the_io_waits_until_the_peer_has_been_fenced(host, cluster, requested):
    cluster.online = False
    cluster.unclean = True
    host.after(20.0, lambda: setattr(cluster, "unclean", False))
    begin = host.now()
    assert fence(host) == 7
    assert 20 <= host.now() - begin < 25
    assert fence_peer.REQUEST_DELAY <= requested[0] - begin < 5


@pytest.mark.parametrize("what", ["not-fenced", "no-quorum", "no-cluster"])
def test_who_is_not_out_of_the_way_stays_in_it(host, cluster, what):
    cluster.unclean = what == "not-fenced"
    cluster.online = what != "not-fenced"
    cluster.quorum = what != "no-quorum"
    cluster.answers = what != "no-cluster"
    assert fence(host) == 1
    assert cluster.constraints == {}


def test_a_promotion_does_not_wait_that_long(host, cluster):
    cluster.role = "Secondary"
    cluster.online = False
    cluster.unclean = True
    begin = host.now()
    assert fence(host, seconds=120) == 1
    assert host.now() - begin <= fence_peer.PROMOTION_LIMIT + 2


def test_of_two_that_lost_each_other_the_second_hears_that_it_is_the_one(host, cluster, guest):
    cluster.constraints[FENCE] = cluster.exclusion("n2", "n1")
    assert fence(host) == 6


def test_the_second_is_told_so_even_when_both_wrote_at_one_time(host, cluster, guest):
    def late():
        cluster.constraints[FENCE] = cluster.exclusion("n2", "n1")
        return (108, "", "Call failed: File exists")

    host.commands[promotion_constraints.create_argv(cluster.exclusion("n1", "n2"))] = late
    assert fence(host) == 6


def test_own_data_that_are_not_current_fence_nobody(host, cluster):
    cluster.disk = "Inconsistent"
    assert fence(host) == 5
    assert cluster.constraints == {}


def test_a_replica_that_may_be_old_is_not_promoted_over_its_peer(host, cluster):
    cluster.role = "Secondary"
    cluster.disk = "Consistent"
    host.files["/var/lib/kvmha/drbd/r1"] = b"node x Secondary 1.0 0\npeer n2 ahead Primary 1.0 0\n"
    assert fence(host) == 5


def test_in_a_move_the_source_has_the_target_fenced(host, cluster, guest):
    cluster.promoted = True
    host.files[dual_primary_mark("r1")] = b"source 990.0\n"
    assert fence(host) == 7
    assert stonith_admin.reboot_argv("n2") in host.ran


@pytest.fixture
def demotions(cluster, monkeypatch):
    """Return the constraints that there were at each step down."""
    seen = []

    def step_down(_call, _resources):
        seen.append(list(cluster.constraints))
        cluster.role = "Secondary"

    monkeypatch.setattr("kvmha.resources.drbd.held_role.step_down", step_down)
    return seen


@pytest.mark.parametrize("side", ["target", "source"])
def test_in_a_move_the_side_without_the_guest_steps_down(host, cluster, demotions, side):
    """On the source that is so once the guest has left it."""
    cluster.promoted = True
    host.files[dual_primary_mark("r1")] = f"{side} 990.0\n".encode()
    assert fence(host) == 1
    assert stonith_admin.reboot_argv("n2") not in host.ran
    assert (demotions, cluster.constraints) == ([[]], {})


def test_a_target_that_steps_down_meanwhile_is_not_fenced(host, cluster, guest):
    cluster.promoted = True
    host.files[dual_primary_mark("r1")] = b"source 990.0\n"
    host.after(5.0, lambda: setattr(cluster, "promoted", False))
    begin = host.now()
    assert fence(host) == 4
    assert 5 <= host.now() - begin < 10
    assert stonith_admin.reboot_argv("n2") not in host.ran


def test_a_promotable_clone_that_is_promoted_on_both_nodes_has_the_peer_fenced_at_once(host, cluster, monkeypatch):
    monkeypatch.setitem(globals(), "RESOURCES", RESOURCES.replace("<clone", "<master").replace("clone>", "master>"))
    promoted = '<resource id="drbd-r1" role="Promoted" active="true"><node name="n2"/></resource>'
    host.commands[crm_mon.ARGV] = lambda: cluster.status.replace(
        "<resources/>", f"<resources>{promoted * cluster.online}</resources>"
    )
    holder = promotion_constraints.parse(cluster.cib, "r1").holder
    xml = promotion_constraints.exclusion_xml("r1", holder, own="n1", peer="n2")
    host.commands[promotion_constraints.create_argv(xml)] = lambda: cluster.create(xml)
    begin = host.now()
    assert fence(host) == 7
    assert stonith_admin.reboot_argv("n2") in host.ran
    assert host.now() - begin < 5


def test_of_two_that_would_have_each_other_fenced_only_the_first_does(host, cluster, guest):
    """The source's power switch is slow, and the target's time to wait is over."""
    cluster.promoted = True
    host.files[dual_primary_mark("r1")] = b"source 990.0\n"
    host.commands[promotion_constraints.create_argv(cluster.exclusion("n1", "n2"))] = lambda: (
        cluster.create(cluster.exclusion("n2", "n1")) or (108, "", "Call failed: File exists")
    )
    assert fence(host) == 6
    assert stonith_admin.reboot_argv("n2") not in host.ran


def test_a_peer_that_has_come_back_is_neither_excluded_nor_fenced(host, cluster, guest):
    cluster.promoted = True
    cluster.meets()
    assert fence(host) == 1
    assert cluster.constraints == {}


def test_a_node_that_is_demoted_meanwhile_does_not_go_on_alone(host, cluster):
    cluster.unclean = True
    host.after(5.0, lambda: vars(cluster).update(role="Secondary", online=False, unclean=False))
    assert fence(host) == 1
    assert cluster.constraints == {}


def test_a_cluster_that_answers_late_is_asked_again(host, cluster):
    cluster.answers = False
    host.after(30.0, lambda: setattr(cluster, "answers", True))
    assert fence(host) == 4


def test_a_command_that_hangs_does_not_hold_the_handler(host, cluster):
    host.commands[promotion_constraints.query_argv()] = CommandTimeout
    assert fence_peer.run("fence", ["60"], ENVIRON, host) == 1


def test_without_pacemaker_the_io_stays_frozen(host, cluster):
    host.commands[promotion_constraints.query_argv()] = CommandMissing
    assert fence(host, seconds=5) == 1


@pytest.mark.parametrize("environ", [{}, {"DRBD_RESOURCE": "r1"}, {"DRBD_RESOURCE": "r1", "DRBD_PEERS": "n2 n3"}])
def test_a_call_that_names_no_resource_or_peer_does_nothing(host, cluster, environ):
    assert fence_peer.run("fence", [], environ, host) == 1
    assert cluster.constraints == {}


def test_drbd_9_names_the_peer_by_its_number(host, cluster):
    environ = {"DRBD_RESOURCE": "r1", "DRBD_PEER_NODE_ID": "7", "DRBD_NODE_ID_7": "n2", "DRBD_NODE_ID_3": "n1"}
    assert fence(host, environ=environ) == 4


def test_nodes_that_the_cluster_calls_otherwise_are_found(host, cluster):
    cluster.names = ("a", "b")
    cluster.more = '<nvpair id="c" name="node_map" value="n1:a n2:b"/>'
    assert fence(host) == 4
    assert 'value="b"' in next(iter(cluster.constraints.values()))


def test_nodes_that_the_cluster_knows_without_their_domain_are_excluded_by_its_names(host, cluster, guest):
    """DRBD has what uname says, and a constraint on a name that no node has keeps nobody from anything."""
    host.files["/proc/sys/kernel/hostname"] = b"n1.example.com\n"
    environ = {**ENVIRON, "DRBD_PEER": "n2.example.com"}
    assert fence(host, environ=environ) == 4
    assert list(cluster.constraints) == [FENCE]
    assert 'value="n2"' in cluster.constraints[FENCE]
    cluster.meets()
    assert fence_peer.run("release", [], environ, host) == 0
    assert cluster.constraints == {}
    cluster.connection = "Connecting"
    cluster.constraints[FENCE] = cluster.exclusion("n2", "n1")
    assert fence(host, environ=environ) == 6


def test_in_a_move_a_target_is_fenced_by_the_name_that_the_cluster_has(host, cluster, guest):
    host.files["/proc/sys/kernel/hostname"] = b"n1.example.com\n"
    cluster.promoted = True
    host.files[dual_primary_mark("r1")] = b"source 990.0\n"
    assert fence(host, environ={**ENVIRON, "DRBD_PEER": "n2.example.com"}) == 7
    assert stonith_admin.reboot_argv("n2") in host.ran


def test_a_peer_that_has_gone_again_stays_excluded(host, cluster):
    """The handler may be slow to start, and the peer be lost and excluded anew meanwhile."""
    fence(host)
    assert fence_peer.run("release", [], ENVIRON, host) == 1
    assert list(cluster.constraints) == [FENCE]
    assert unfence_peer.is_marked(host, "r1")


def test_the_peer_that_is_well_again_may_be_promoted(host, cluster):
    fence(host)
    cluster.meets()
    assert fence_peer.run("release", [], ENVIRON, host) == 0
    assert cluster.constraints == {}
    assert not unfence_peer.is_marked(host, "r1")
    assert fence_peer.run("release", [], ENVIRON, host) == 0


def test_what_the_handler_could_not_take_back_keeps_its_mark(host, cluster):
    fence(host)
    cluster.meets()
    cluster.answers = False
    assert fence_peer.run("release", [], ENVIRON, host) == 1
    assert unfence_peer.is_marked(host, "r1")


def test_no_file_that_cannot_be_written_holds_up_the_handler(host, cluster, monkeypatch):
    make_read_only(host, monkeypatch, "/")
    assert fence(host) == 4
    assert list(cluster.constraints) == [FENCE]


# ------------------------------------------------------------------------- many disks


def queue_up(host, resource, seconds=60.0):
    request = Request(resource=resource, is_promoted=True, started_at=host.now(), deadline=host.now() + seconds)
    queue = FencingQueue(host, "n2", request)
    queue.enter()
    return queue


@pytest.fixture
def sixty(host, cluster, monkeypatch):
    """Let r1 to r60 lose their peer; return the names of those whose constraint the cluster refuses."""
    names = [f"r{number}" for number in range(1, 61)]
    refused = []
    run = host.run

    def create_or_run(*argv, **options):
        if "--create" in argv:
            is_refused = any(f'"guest-{name}"' in argv[-1] for name in refused)
            host.commands[argv] = (78, "", "invalid") if is_refused else cluster.create(argv[-1])
        return run(*argv, **options)

    monkeypatch.setattr(host, "run", create_or_run)
    monkeypatch.setitem(globals(), "RESOURCES", "".join(RESOURCES.replace("r1", name) for name in names))
    events = cluster.events.removesuffix("exists -\n")
    host.commands[drbd.events_argv()] = "".join(events.replace("r1", name) for name in names)
    return refused


def test_sixty_disks_ask_the_cluster_once(host, cluster, sixty):
    others = [queue_up(host, f"r{number}") for number in range(2, 61)]
    assert fence(host) == 4
    assert {queue.read_answer() for queue in others} == {4}
    assert [argv[0] for argv in host.ran] == ["drbdsetup", "cibadmin", "crm_mon", "drbdsetup", "cibadmin", "cibadmin"]
    assert cluster.cib.count("<rsc_location") == 60


def test_each_disk_gets_its_own_answer(host, cluster, guest, sixty):
    sixty.append("r2")
    cluster.constraints["r3"] = cluster.exclusion("n2", "n1").replace("r1", "r3")
    others = [queue_up(host, name) for name in ("r2", "r3", "r4")]
    queue_up(host, "r5", seconds=0.0)
    assert fence(host) == 4
    assert [queue.read_answer() for queue in others] == [None, 6, 4]
    assert "drbd-fence-r5" not in cluster.cib, "its handler is gone"


def test_an_answer_that_was_not_fetched_does_not_serve_the_next_loss(host, cluster, sixty):
    queue_up(host, "r2")
    fence(host)
    assert queue_up(host, "r2").read_answer() is None


def test_one_monitor_asks_for_all_that_still_wait(host, cluster, sixty):
    for number in range(2, 61):
        host.files[f"/run/kvmha/DRBD/r{number}"] = b"life=x\npeer=n2\nsuspended=900\nfencing=yes\n"
    cluster.unclean = True
    for _ in range(60):
        monitor(host, suspended_at=900)
    host.sleep(10)
    cluster.unclean = False
    host.commands[RESUME] = ""
    monitor(host, suspended_at=900)
    assert host.ran.count(crm_mon.ARGV) == 2
    assert host.ran.count(RESUME) == 60


# ------------------------------------------------- what a handler could not do in its time


def monitor(host: FakeHost, *, suspended_at: float | None) -> None:
    """Do what the clone's monitor does for I/O that waits for a fencing."""
    if suspended_at is not None:
        host.files["/run/kvmha/DRBD/r1"] = f"life=x\npeer=n2\nsuspended={suspended_at:.0f}\n".encode()
    agent = DRBD(MONITOR, host)
    late_resume.resume_io(agent, replica_state.read_replica(agent, "r1"))


MONITOR = OcfEnv(
    action="monitor", instance="drbd-r1", params={"drbd_resource": "r1"}, interval=10.0, timeout=20.0, node="n1"
)

RESUME = ("drbdsetup", "resume-io", "0")


def test_the_monitor_lets_frozen_io_go_on_once_the_peer_is_off(host, cluster):
    cluster.online = False
    host.commands[RESUME] = ""
    monitor(host, suspended_at=900)
    assert host.ran[-1] == RESUME
    assert list(cluster.constraints) == [FENCE]
    assert "peer n2 behind" in host.read("/var/lib/kvmha/drbd/r1")


@pytest.mark.parametrize("what", ["not-fenced", "no-quorum", "no-cluster", "promoted"])
def test_the_monitor_leaves_io_frozen_while_the_peer_may_be_running(host, cluster, what):
    cluster.unclean = what == "not-fenced"
    cluster.quorum = what != "no-quorum"
    cluster.answers = what != "no-cluster"
    cluster.promoted = what == "promoted"
    host.files[dual_primary_mark("r1")] = b"source 990.0\n"
    monitor(host, suspended_at=900)
    assert RESUME not in host.ran
    assert stonith_admin.reboot_argv("n2") not in host.ran


def test_the_monitor_leaves_a_replica_that_is_connected_again_to_drbd(host, cluster):
    cluster.meets()
    monitor(host, suspended_at=900)
    assert RESUME not in host.ran


def test_the_mark_of_a_long_migration_stays_while_the_handler_needs_it(host, cluster):
    host.files[dual_primary_mark("r1")] = b"target 1.0\n"
    dual_primary.close(DRBD(MONITOR, host))
    assert host.exists(dual_primary_mark("r1"))


def test_the_monitor_counts_the_time_of_the_handler_from_its_first_look(host, cluster):
    cluster.online = False
    host.commands[RESUME] = ""
    host.files["/run/kvmha/DRBD/r1"] = b"life=x\npeer=n2\n"
    for _ in range(4):
        monitor(host, suspended_at=None)
        host.sleep(10.0)
    assert RESUME in host.ran


def test_a_slow_node_and_a_silent_cluster_do_not_make_the_monitor_time_out(host, cluster):
    delays = [12.0]

    def answer_slowly():
        host.sleep(delays.pop() if delays else 0.0)
        return cluster.events

    host.commands[drbd.events_argv("r1")] = answer_slowly
    host.commands[promotion_constraints.query_argv()] = CommandTimeout
    began = host.now()
    monitor(host, suspended_at=900)
    assert host.now() - began < 20


def test_the_handler_itself_is_given_time_first(host, cluster):
    monitor(host, suspended_at=995)
    assert promotion_constraints.query_argv() not in host.ran


# ------------------------------------------------------- what a handler did not take back


def test_the_monitor_takes_back_a_constraint_that_was_left(host, cluster):
    fence(host)
    replica = Replica(
        resource="r1",
        role="Primary",
        volumes=(Volume(number=0, minor=0, disk="UpToDate"),),
        peers=(Peer(name="n2", connection="Connected", volumes=(PeerVolume(number=0, disk="UpToDate"),)),),
    )
    agent = DRBD(MONITOR, host)
    behind = PeerVolume(number=0, disk="Inconsistent")
    gone_client = PeerVolume(number=0, replication="Off", disk="DUnknown", is_client=True)
    for leaves in (
        # DRBD 9.2.16 does not call the handler when such a peer is back: the mark has to last until then.
        replica.replace(peers=(*replica.peers, Peer(name="n3", connection="Connecting", volumes=(gone_client,)))),
        replica.replace(role="Secondary", peers=(replica.peers[0].replace(role="Primary"),)),
        replica.replace(role="Secondary", volumes=(Volume(number=0, minor=0, disk="Outdated"),)),
        replica.replace(peers=(Peer(name="n2", connection="Connected", volumes=(behind,)),)),
        replica.replace(peers=(Peer(name="n2", connection="Connecting"),)),
    ):
        unfence_peer.remove_leftover_constraints(agent, leaves)
        assert list(cluster.constraints) == [FENCE]
        assert unfence_peer.is_marked(host, "r1")
    client = PeerVolume(number=0, replication="Established", disk="Diskless", is_client=True)
    unfence_peer.remove_leftover_constraints(
        agent, replica.replace(peers=(*replica.peers, Peer(name="n3", connection="Connected", volumes=(client,))))
    )
    assert cluster.constraints == {}
    assert not unfence_peer.is_marked(host, "r1")


def test_the_mark_stays_until_the_last_constraint_is_taken_back(host, cluster):
    fence(host)
    cluster.constraints["drbd-fence-r1-n1-n3"] = cluster.exclusion("n1", "n3")
    agent = DRBD(MONITOR, host)
    unfence_peer.remove_constraints(agent, "r1", between=("n1", "n2"))
    assert list(cluster.constraints) == ["drbd-fence-r1-n1-n3"]
    assert unfence_peer.is_marked(host, "r1")
