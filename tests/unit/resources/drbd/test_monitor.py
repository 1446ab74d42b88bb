"""What the monitor says in each state, and what it does beside that."""

from __future__ import annotations

import pytest

from kvmha import FENCE_MARKS
from kvmha.host import CommandMissing, CommandTimeout
from kvmha.ocf import state_file
from kvmha.resources.drbd import fencing_wait, lasting_file, late_resume


def test_a_replica_in_step_is_running(act, reasons):
    assert (act("monitor"), reasons) == (0, [])


def test_a_promoted_one_is_running_promoted(act, drbd, reasons):
    drbd.role = "Primary"
    assert (act("monitor"), reasons) == (8, [])


def test_what_is_down_is_not_running(act, drbd):
    drbd.is_up = False
    assert act("monitor") == 7


def test_without_the_module_nothing_runs_and_no_command_is_started_that_would_load_it(act, drbd, host):
    del host.files["/proc/drbd"]
    assert act("monitor") == 7
    assert act("monitor", interval=0.0) == 7
    assert drbd.ran == []


def test_a_healthy_monitor_is_one_command_and_changes_nothing(act, drbd, host):
    act("monitor")
    before = dict(host.files)
    drbd.ran.clear()
    assert act("monitor") == 0
    assert drbd.ran == [("drbdsetup", "events2", "--now", "r0")]
    assert host.files == before


@pytest.mark.parametrize(
    ("state", "code", "word"),
    [
        pytest.param({"peer_disk": "Inconsistent", "replication": "SyncSource"}, 190, "SyncSource", id="resync"),
        pytest.param({"disk": "Diskless"}, 190, "the disk of volume 0 is Diskless", id="diskless"),
        pytest.param({"role": "Primary", "disk": "Diskless"}, 191, "is Diskless", id="diskless-promoted"),
        pytest.param({"connection": "StandAlone"}, 190, "n2 is cut off (StandAlone)", id="split-brain"),
        pytest.param(
            {"role": "Primary", "disk": "Diskless", "peer_disk": "Inconsistent"}, 9, "no peer has its data", id="failed"
        ),
        pytest.param({"role": "Primary", "suspended": "fencing"}, 191, "suspended (fencing)", id="suspended"),
    ],
)
def test_a_shortfall_has_its_code_and_reason(act, drbd, reasons, state, code, word):
    vars(drbd).update(state)
    assert act("monitor") == code
    assert reasons[-1].startswith("r0: ")
    assert word in reasons[-1]


MISMATCH = "drbd {}: incompatible allow-two-primaries settings\n"
ATTEMPT = "drbd {}: conn( StandAlone -> Unconnected ) \n"


@pytest.mark.parametrize(
    ("log", "connected"),
    [
        pytest.param(ATTEMPT.format("r0") + MISMATCH.format("r0"), ["r0"], id="8.4"),
        pytest.param(MISMATCH.format("r0 n2") + ATTEMPT.format("r0 n3"), ["r0:n2"], id="9"),
        pytest.param(MISMATCH.format("r0") + ATTEMPT.format("r0"), [], id="an-earlier-attempt"),
        pytest.param(MISMATCH.format("r01"), [], id="another-resource"),
        pytest.param((1, "dmesg: read kernel buffer failed"), [], id="no-log"),
    ],
)
def test_a_closed_connection_is_made_again_only_after_unequal_permissions(act, drbd, log, connected):
    drbd.connection = "StandAlone"
    drbd.kernel_log = log
    assert act("monitor") == 190
    assert [argv[-1] for argv in drbd.ran if "connect" in argv] == connected


def test_but_not_by_a_probe_or_between_replicas_that_were_written_apart(act, drbd, mocker):
    drbd.connection, drbd.kernel_log = "StandAlone", MISMATCH.format("r0")
    act("monitor", interval=0.0)
    mocker.patch("kvmha.resources.drbd.before_resync.peers_to_keep_apart", return_value={"n2": "both were written"})
    assert act("monitor") == 190
    assert not any("connect" in argv for argv in drbd.ran)


def test_two_primaries_are_well_only_while_a_guest_moves(act, drbd, host, reasons):
    drbd.role = "Primary"
    drbd.find_peer(role="Primary")
    assert act("monitor") == 191
    assert reasons == ["r0: n2 is promoted too, and no guest is migrating"]
    host.files["/run/kvmha/drbd-window/r0"] = f"target {host.now():.1f}\n".encode()
    assert act("monitor") == 8


def test_a_shortfall_is_only_running_where_that_is_wanted(act, drbd, reasons):
    drbd.disk = "Diskless"
    assert (act("monitor", on_degraded="running"), reasons) == (0, [])
    drbd.role = "Primary"
    assert act("monitor", on_degraded="running") == 8


def test_io_that_stays_suspended_is_a_failure_after_its_time(act, drbd, host, reasons):
    drbd.role = "Primary"
    drbd.suspended = "user"
    assert act("monitor") == 191
    host.sleep(59)
    assert act("monitor") == 191
    host.sleep(2)
    assert act("monitor") == 9
    assert "has been suspended for 61 s (user)" in reasons[-1]
    drbd.suspended = "no"
    assert act("monitor") == 8
    drbd.suspended = "user"
    assert act("monitor") == 191, "a new suspension has its own time"


@pytest.fixture
def resumed(drbd, monkeypatch):
    """Let the I/O wait for a fencing; return the replicas for which a monitor has tried to end that."""
    replicas = []
    drbd.role = "Primary"
    drbd.suspended = "fencing"
    monkeypatch.setattr(
        late_resume, "_resume", lambda _agent, _call, waiting: replicas.append(waiting[0].resource) or ([], [])
    )
    return replicas


def test_io_waits_for_a_fencing_without_a_limit_and_is_resumed_in_a_promotable_clone(act, host, resumed):
    assert act("monitor", suspended_grace="0") == 191
    host.sleep(7 * 86400)
    assert act("monitor", suspended_grace="0") == 191
    assert resumed == ["r0"]
    assert state_file.read(host, *fencing_wait.STATE_FILE) == {"seen": f"{host.now():.1f}"}


def test_no_answer_during_that_wait_is_no_failure(act, drbd, host, resumed, monkeypatch):
    assert act("monitor") == 191
    monkeypatch.setattr(drbd, "_drbdsetup", lambda argv: CommandTimeout)
    for _ in range(3):
        assert act("monitor") == 191
        host.sleep(600)


def test_a_suspension_that_outlasts_that_wait_has_its_own_time(act, drbd, host, resumed):
    assert act("monitor") == 191
    host.sleep(600)
    drbd.suspended = "user"
    assert act("monitor") == 191
    host.sleep(61)
    assert act("monitor") == 9


def test_in_a_plain_clone_the_role_is_not_shown(act, drbd):
    plain = {"clone": "0", "clone_max": "2", "notify": "true"}
    drbd.role = "Primary"
    assert act("monitor", meta=plain) == 0
    drbd.disk = "Diskless"
    assert act("monitor", meta=plain) == 190
    drbd.peer_disk = "Inconsistent"
    assert act("monitor", meta=plain) == 1
    assert "drbd-r0" not in drbd.attributes


def test_a_resource_without_volumes_is_neither_up_nor_down(act, drbd, reasons, monkeypatch):
    monkeypatch.setattr(drbd, "_events", lambda: "exists resource name:r0 role:Secondary suspended:no\nexists -\n")
    assert act("monitor") == 1
    assert "half brought up" in reasons[-1]


@pytest.mark.parametrize("trouble", [CommandMissing, CommandTimeout, (20, "Failed to open netlink\n")])
def test_what_cannot_be_told_is_1_and_never_7(act, drbd, reasons, trouble, monkeypatch):
    monkeypatch.setattr(drbd, "_drbdsetup", lambda argv: trouble)
    assert act("monitor") == 1
    assert act("monitor", interval=0.0) == 1
    assert "drbdsetup" in reasons[-1]


def test_slow_is_not_dead_for_a_while(act, drbd, host, reasons, monkeypatch):
    drbd.role = "Primary"
    assert act("monitor") == 8
    answers = drbd._drbdsetup
    monkeypatch.setattr(drbd, "_drbdsetup", lambda argv: CommandTimeout)
    assert act("monitor", timeout=20.0) == 191
    assert reasons[-1].startswith("r0: no answer about its state: drbdsetup did not end within 18")
    assert act("monitor", timeout=20.0) == 191
    assert act("monitor", timeout=20.0, interval=0.0) == 1, "a probe has to know"
    host.sleep(20)
    assert act("monitor", timeout=20.0) == 1
    monkeypatch.setattr(drbd, "_drbdsetup", answers)
    assert act("monitor") == 8
    monkeypatch.setattr(drbd, "_drbdsetup", lambda argv: CommandTimeout)
    assert act("monitor", timeout=20.0) == 191, "it has been seen since"


def test_an_answer_without_an_end_is_not_believed(act, drbd, monkeypatch, reasons):
    monkeypatch.setattr(drbd, "_events", lambda: "")
    assert act("monitor") == 1
    assert "gave an incomplete answer" in reasons[-1]


def test_a_configuration_that_has_gone_changes_nothing(act, drbd):
    drbd.dump = ""
    assert act("monitor") == 0


# ------------------------------------------------------------------------ the score


def test_the_score_is_written_once(act, drbd):
    for _ in range(3):
        act("monitor")
    assert drbd.attributes == {"drbd-r0": "10000"}
    assert len(drbd.orders("crm_attribute")) == 1


def test_a_probe_writes_it_anew(act, drbd):
    act("monitor")
    drbd.attributes.clear()
    act("monitor", interval=0.0)
    assert drbd.attributes == {"drbd-r0": "10000"}


def test_a_new_executor_stands_for_a_new_pacemaker_that_has_forgotten_it(act, drbd, monkeypatch):
    act("monitor")
    drbd.attributes.clear()
    monkeypatch.setattr("posix.getppid", lambda: 4711)
    act("monitor")
    assert drbd.attributes == {"drbd-r0": "10000"}


def test_it_is_compared_now_and_then_with_what_the_cluster_has(act, drbd, host):
    act("monitor")
    drbd.attributes.clear()
    host.sleep(601)
    act("monitor")
    assert drbd.attributes == {"drbd-r0": "10000"}
    drbd.ran.clear()
    host.sleep(601)
    act("monitor")
    assert drbd.orders("crm_attribute") == [], "it is the same, and only compared"


def test_in_a_plain_clone_it_has_the_name_that_the_rules_use(act, drbd):
    act("monitor", meta={"clone_max": "2"})
    assert drbd.attributes == {"drbd-promotion-score-r0": "10000"}


@pytest.mark.parametrize("key", ["promoted_max", "master_max"])
def test_in_a_promotable_clone_it_is_pacemakers(act, drbd, key):
    act("monitor", meta={"clone_max": "2", key: "1"})
    assert drbd.attributes == {"drbd-r0": "10000"}


def test_it_never_decides_how_the_monitor_ends(act, drbd, logged):
    drbd.cluster_hangs = True
    assert act("monitor") == 0
    assert "cannot write the promotion score" in logged[-1]
    drbd.cluster_hangs = False
    drbd.cluster = None
    logged.clear()
    assert act("monitor") == 0
    assert logged == [], "without a cluster nobody wants it"
    drbd.ran.clear()
    assert act("monitor") == 0
    assert drbd.orders("crm_attribute") == [], "and it is not offered again"


def test_a_state_without_a_score_takes_it_away(act, drbd):
    act("monitor")
    drbd.disk = "Negotiating"
    act("monitor")
    assert drbd.attributes == {}


def test_changed_figures_count_at_the_reload(act, drbd):
    act("monitor")
    assert act("reload-agent", adjust_master_score="1 2 3 4") == 0
    assert drbd.attributes == {"drbd-r0": "4"}


def test_drbd_9_bounds_it(act, drbd):
    drbd.nine = "may_promote:yes promotion_score:101"
    act("monitor")
    assert drbd.attributes == {"drbd-r0": "101"}


@pytest.fixture
def frozen(act, drbd, host):
    """A promoted replica that has lost the majority of its nodes; a stop would hang as its I/O does."""
    drbd.nine = "may_promote:no promotion_score:10102"
    drbd.role = "Primary"
    act("monitor", meta=PLAIN)
    drbd.lose_peer()
    drbd.nine = "may_promote:no promotion_score:0"
    drbd.suspended = "quorum"
    drbd.quorum = "no"
    drbd.cluster["n2"] = "unclean"
    return drbd


PLAIN = {"clone": "0", "clone_max": "2", "notify": "true"}


def test_who_waits_for_quorum_stays_promoted_while_nobody_else_could_be(act, frozen, host, reasons):
    for _ in range(10):
        assert act("monitor", meta=PLAIN) == 190, "a failure would be answered with a stop"
        assert frozen.attributes["drbd-promotion-score-r0"] == "10000"
        host.sleep(20)
    assert "I/O is suspended (quorum)" in reasons[-1]
    frozen.cluster["n2"] = "online"
    assert act("monitor", meta=PLAIN) == 190, "it is back in the cluster, and its replica is not up yet"
    assert frozen.attributes["drbd-promotion-score-r0"] == "10000"
    frozen.cluster_hangs = True
    assert act("monitor", meta=PLAIN) == 190


def test_who_waits_for_quorum_gives_way_to_a_replica_that_has_it(act, frozen, host):
    frozen.cluster["n2"] = "online"
    frozen.words["n2"] = {"drbd-promotion-score-r0": "1000"}
    act("monitor", meta=PLAIN)
    assert "drbd-promotion-score-r0" in frozen.attributes, "the cluster may not know yet that n2 is lost"
    host.sleep(20)
    act("monitor", meta=PLAIN)
    assert "drbd-promotion-score-r0" not in frozen.attributes
    host.sleep(60)
    assert act("monitor", meta=PLAIN) == 1


def test_in_a_promotable_clone_too(act, frozen, host):
    frozen.cluster["n2"] = "online"
    assert act("monitor", interval=0.0) == 191
    for _ in range(5):
        host.sleep(20)
        assert act("monitor") == 191
    assert frozen.attributes["drbd-r0"] == "10000"
    frozen.words["n2"] = {"master-drbd-r0": "1000"}
    assert act("monitor") == 9
    assert "drbd-r0" not in frozen.attributes


# ---------------------------------------------------------------------- what is known


def test_what_is_seen_of_the_peer_is_kept(act, drbd, known, host):
    act("monitor")
    assert (known().of("n2").standing, known().of("n2").role) == ("equal", "Secondary")
    drbd.find_peer(role="Primary")
    act("monitor")
    assert known().of("n2").role == "Primary"


def test_a_peer_that_went_on_is_known_only_once_that_is_sure(act, drbd, host, known, reasons):
    drbd.find_peer(role="Primary")
    act("monitor")
    drbd.lose_peer()
    assert act("monitor") == 190
    assert known().of("n2").standing == "equal"
    host.sleep(20)
    assert act("monitor") == 190
    assert known().of("n2").standing == "ahead"
    assert "must not be promoted: n2 may hold newer data" in reasons[-1]
    assert drbd.attributes == {}


def test_a_peer_that_died_has_not_gone_on(act, drbd, host, known):
    drbd.find_peer(role="Primary")
    act("monitor")
    drbd.lose_peer()
    drbd.cluster["n2"] = "unclean"
    for _ in range(3):
        act("monitor")
        host.sleep(20)
    assert known().of("n2").standing == "equal"
    assert drbd.attributes == {"drbd-r0": "1000"}


def test_the_peers_own_word_is_enough(act, drbd, known):
    drbd.find_peer(role="Primary")
    act("monitor")
    drbd.lose_peer()
    drbd.words["n2"] = {"drbd-data-r0": "went-on"}
    act("monitor")
    assert known().of("n2").standing == "ahead"


def test_who_goes_on_alone_tells_it_once_and_takes_it_back(act, drbd, known):
    drbd.role = "Primary"
    act("monitor")
    drbd.lose_peer()
    act("monitor")
    act("monitor")
    assert drbd.attributes["drbd-data-r0"] == "went-on"
    assert known().of("n2").standing == "behind"
    assert len([argv for argv in drbd.orders("crm_attribute") if "drbd-data-r0" in argv]) == 1
    drbd.find_peer()
    act("monitor")
    assert "drbd-data-r0" not in drbd.attributes


def test_the_same_disk_is_named_once(act, drbd, reasons):
    drbd.disk = "Attaching"
    assert act("monitor") == 190
    assert reasons[-1].count("the disk of volume 0 is Attaching") == 1


@pytest.mark.parametrize("is_readable", [True, False])
def test_a_peer_that_the_kernel_does_not_know_of_may_be_newer(act, drbd, reasons, monkeypatch, is_readable):
    if not is_readable:
        drbd.dump = ""
    lines = drbd._events().splitlines(keepends=True)
    alone = "".join(line for line in lines if " connection " not in line and " peer-device " not in line)
    monkeypatch.setattr(drbd, "_events", lambda: alone)
    assert act("monitor") == 190
    assert f"must not be promoted: {'n2' if is_readable else 'peer'} may hold newer data" in reasons[-1]
    assert act("promote") == 1
    assert drbd.attributes == {}


def test_a_resource_of_one_node_has_no_peer_to_wait_for(act, drbd, monkeypatch):
    drbd.dump = drbd.dump.replace("n2", "")
    drbd.dump = "\n".join(line for line in drbd.dump.splitlines() if 'name=""' not in line)
    lines = drbd._events().splitlines(keepends=True)
    alone = "".join(line for line in lines if " connection " not in line and " peer-device " not in line)
    monkeypatch.setattr(drbd, "_events", lambda: alone)
    assert act("monitor") == 0
    assert drbd.attributes == {"drbd-r0": "10000"}


def test_after_a_boot_a_peer_that_was_not_met_may_be_newer(act, drbd, host, known, reasons):
    act("monitor")
    host.files.pop("/run/kvmha/DRBD/r0")
    host.files["/proc/sys/kernel/random/boot_id"] = b"boot-2\n"
    drbd.lose_peer()
    assert act("monitor") == 190
    assert "n2 may hold newer data: it has not been connected since this node came up" in reasons[-1]
    assert drbd.attributes == {}


def test_what_cannot_be_kept_is_said(act, drbd, host, reasons, monkeypatch):
    def full(path, text, mode=0o644):
        if "/var/lib" in path:
            raise OSError(28, "No space left on device")
        host.files[path] = text.encode()

    monkeypatch.setattr(host, "write", full)
    assert act("monitor") == 190
    assert "cannot record the state of the peers' data: [Errno 28] No space left on device" in reasons[-1]


def test_a_name_that_the_cluster_does_not_have_is_said(act, drbd, reasons):
    drbd.cluster = {"alpha": "online", "beta": "online"}
    assert act("start") == 0
    assert act("monitor") == 190
    assert reasons == ["r0: no such node in the cluster: n2 (see node_map)"]
    assert act("start", node_map="n1:alpha n2:beta") == 0
    assert act("monitor", node_map="n1:alpha n2:beta") == 0


def test_a_fence_mark_is_looked_into(act, drbd, host, monkeypatch):
    seen = []
    monkeypatch.setattr(
        "kvmha.resources.drbd.unfence_peer.remove_leftover_constraints",
        lambda agent, replica: seen.append(replica.role),
    )
    act("monitor")
    assert seen == []
    lasting_file.write(host, f"{FENCE_MARKS}/r0", "")
    act("monitor")
    assert seen == ["Secondary"]
