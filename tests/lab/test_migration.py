"""Live migrations of a real guest, killed, hung and too slow: it never runs twice, and is where the agent says."""

from __future__ import annotations

import pytest

from tests.lab import guest_migration
from tests.lab.guest_migration import (
    begin_move,
    call,
    hear,
    log,
    signal_daemon,
    status,
    when_it_begins,
    when_it_is_handed_over,
    when_memory_flows,
)

pytestmark = pytest.mark.covers("kvmha/features/migration/", "kvmha/resources/virtual_domain/")

GUEST = guest_migration.GUEST
NODE = guest_migration.NODE
TARGET = guest_migration.TARGET


@pytest.mark.slow(rare="an agent that is killed during a move")
@pytest.mark.parametrize(
    ("moment", "leader"),
    [
        pytest.param(when_it_begins, "", id="as-it-begins"),
        pytest.param(when_memory_flows, "", id="as-memory-flows"),
        pytest.param(when_it_is_handed_over, "", id="in-the-last-step"),
        pytest.param(when_memory_flows, "--p2p", id="as-memory-flows-led-by-libvirt"),
    ],
)
def test_after_a_killed_migrate_to_probes_and_stops_leave_no_guest_and_never_two(unmanaged, census, moment, leader):
    pid = begin_move(unmanaged, migration_speed="20", migrate_options=leader)
    moment(unmanaged)
    unmanaged.run(NODE, "kill", "-KILL", pid)
    signal_daemon(unmanaged, TARGET, "CONT")
    probes = [call(unmanaged, "monitor", node).rc for node in (TARGET, NODE)]
    assert probes != [7, 7], "somewhere it is"
    # Pacemaker stops the target of a failed migrate_to first.
    for node in (TARGET, NODE):
        done = call(unmanaged, "stop", node, force_stop="true")
        assert (done.rc, unmanaged.qemu_pids(node, GUEST)) == (0, []), done.err
    assert [call(unmanaged, "monitor", node).rc for node in (TARGET, NODE)] == [7, 7]


@pytest.mark.slow(rare="a guest that writes faster than it can move")
def test_a_guest_that_dirties_memory_faster_than_it_may_move_stays_and_runs(unmanaged, census):
    before = hear(unmanaged, "dirty 20 100\n")
    done = call(unmanaged, "migrate_to", timeout=20, migration_speed="1", migration_downtime="50")
    assert done.rc == 1
    assert "was aborted, and the guest runs on here" in done.err
    after = hear(unmanaged, "dirty 0\n")
    assert (after.boot, after.ticks > before.ticks) == (before.boot, True)
    assert [call(unmanaged, "monitor", node).rc for node in (NODE, TARGET)] == [0, 7]


CONFIG = guest_migration.CONFIG


@pytest.fixture
def definition(unmanaged):
    """What changes the guest's definition on the target by a script of the shell; it is put back afterwards."""
    text = unmanaged.run(TARGET, "cat", CONFIG).out
    yield lambda script: unmanaged.run(TARGET, "sh", "-c", script, "sh", CONFIG)
    unmanaged.run(TARGET, "sh", "-c", 'cat > "$1"', "sh", CONFIG, given=text)


ANOTHER_UUID = """sed -i 's/<uuid>......../<uuid>00000000/' "$1\""""


@pytest.mark.slow(guards=("migrate-target-definition",))
@pytest.mark.parametrize(
    ("script", "said"),
    [
        pytest.param('rm "$1"', f"has no {CONFIG}", id="missing"),
        pytest.param('truncate --size=100 "$1"', "is not a domain definition", id="half-copied"),
        pytest.param(ANOTHER_UUID, f"defines {GUEST} (00000000-", id="another-uuid"),
    ],
)
def test_a_guest_does_not_move_to_a_node_that_could_not_start_it_again(unmanaged, definition, script, said):
    before = unmanaged.qemu_pids(NODE, GUEST)
    definition(script)
    done = call(unmanaged, "migrate_to", timeout=60)
    assert (done.rc, said in done.err) == (1, True), done.err
    assert (unmanaged.qemu_pids(NODE, GUEST), unmanaged.qemu_pids(TARGET, GUEST)) == (before, [])


@pytest.mark.slow(rare="a definition that changes during a move")
def test_a_guest_whose_definition_changed_while_it_moved_runs_on_and_is_known(unmanaged, census, definition):
    before = hear(unmanaged)
    begin_move(unmanaged, migration_speed="20")
    when_memory_flows(unmanaged)
    definition(ANOTHER_UUID)
    unmanaged.wait("it runs there", lambda: status(unmanaged, TARGET).startswith("running"), limit=60)
    unmanaged.wait("it has left", lambda: not unmanaged.qemu_pids(NODE, GUEST), limit=60)
    # First as Pacemaker does it after a move of which it lost sight: nobody has taken the guest over.
    assert [call(unmanaged, action, TARGET).rc for action in ("monitor", "migrate_from")] == [0, 0]
    assert "wrong=" in unmanaged.run(TARGET, "cat", f"/run/kvmha/VirtualDomain/{GUEST}").out
    assert hear(unmanaged).boot == before.boot
    assert call(unmanaged, "stop", TARGET, force_stop="true").rc == 0
    assert unmanaged.qemu_pids(TARGET, GUEST) == []


@pytest.mark.slow(rare="a target that hangs in the last step")
def test_a_target_that_hangs_in_the_last_step_and_goes_on_later_makes_no_second_guest(unmanaged, census):
    """Half a minute is what libvirt's own keepalive has patience for; left to itself it would resume the guest here."""
    begin_move(unmanaged, timeout=50, migration_speed="50")
    when_it_is_handed_over(unmanaged)
    unmanaged.wait("the agent has given up", lambda: "ocf-exit-reason" in log(unmanaged), limit=60)
    assert f"the guest is paused here, and {TARGET} does not answer" in log(unmanaged)
    signal_daemon(unmanaged, TARGET, "CONT")
    # It carries out what it was asked to, or drops the copy, because who asked has gone.
    unmanaged.wait("the target has decided", lambda: status(unmanaged, TARGET) != "paused migration", limit=30)
    assert status(unmanaged, NODE) == "paused migration"


@pytest.mark.slow(rare="a parameter that is changed past cluster.yaml; the story of apply reloads one")
@pytest.mark.parametrize(
    ("name", "value"),
    [
        pytest.param("migration_downtime", "500", id="downtime"),
        pytest.param("monitor_scripts", "/usr/bin/true", id="scripts"),
        pytest.param("migration_speed", "10M", id="a-slip"),
    ],
)
def test_a_changed_tuning_parameter_is_reloaded_without_a_restart(cluster, name, value):
    give_history(cluster)
    before = hear(cluster)
    reloads = count_reloads(cluster)
    resource = ("crm_resource", "--resource", GUEST)
    try:
        cluster.run(NODE, *resource, "--set-parameter", name, "--parameter-value", value)
        cluster.settled(NODE)
        # The log of what was done may be written a moment after the cluster is at rest.
        cluster.wait("the agent was reloaded", lambda: count_reloads(cluster) > reloads)
        assert count_reloads(cluster) == reloads + 1
        assert (cluster.settled()[GUEST], hear(cluster).boot) == ((NODE,), before.boot)
    finally:
        cluster.run(NODE, *resource, "--delete-parameter", name)
        cluster.settled(NODE)
    assert hear(cluster).boot == before.boot


def give_history(cluster):
    """Have Pacemaker know what may be reloaded: a probe of a guest that runs, as after a cleanup, makes it forget."""
    last = f"//node_state[@uname='{NODE}']//lrm_rsc_op[@id='{GUEST}_last_0']"
    if "op-force-restart" not in cluster.run(NODE, "cibadmin", "--query", "--xpath", last, ok=None).out:
        cluster.move(GUEST, "n2")
        cluster.move(GUEST, NODE)


def count_reloads(cluster):
    """Return how often Pacemaker had the guest's agent reload: it records that as a start, so its log tells."""
    log = cluster.run(NODE, "cat", "/var/log/pacemaker/pacemaker.log").out
    return log.count(f"Result of reload-agent operation for {GUEST} on")
