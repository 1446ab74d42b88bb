"""A cluster is set up, changed, interrupted and refused by kvmha cluster apply, on nodes that begin with nothing."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from kvmha.cluster.description import cluster_yaml
from kvmha.features.apply import apply_plan, difference_commands
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import difference
from tests.lab.fresh_cluster import HELD, YAML, assert_never_unfenced, bare_nodes
from tests.lab.story_lab import LONG_TOKEN_MS

pytestmark = pytest.mark.covers("kvmha/features/apply/")

TRIAL = "-kvmha-trial"


@pytest.fixture(scope="module")
def bare(request):
    """Two nodes that have kvmha and no cluster."""
    with bare_nodes(request, "apply") as nodes:
        yield nodes


@pytest.fixture(scope="module")
def applied(bare):
    """The cluster, set up by runs that were each killed one step after the one before."""
    bare.describe()
    killed = 0
    # Trust is made anew by every run that finds no cluster, and so is the start at boot; then each further step.
    for after, uncounted in ((1, ""), (1, "auth"), (2, ""), *[(1, "auth,enable")] * 10):
        done = bare.kvmha("apply", after=after, uncounted=uncounted, ok=(0, 137))
        if done.rc == 0:
            break
        killed += 1
        assert_never_unfenced(bare)
    # Trust, set-up, at boot, start, fencing, guests: no step was passed over by the kills.
    assert (done.rc, killed >= 6) == (0, True)
    bare.wait("the cluster is well", bare.is_well)
    return bare


@pytest.fixture
def cluster(applied):
    """The cluster as it was first described, every test."""
    yield applied
    applied.text = applied.first
    applied.describe().kvmha("apply", "--overwrite", "all", "--allow-restart")
    applied.wait("the cluster is well", applied.is_well)


@pytest.mark.slow(rare="a first set-up that is killed after each step")
def test_it_was_killed_after_every_step_and_is_what_the_description_says(cluster):
    assert (cluster.to_do(), cluster.by_hand()) == ([], [])
    assert set(cluster.settled()) == {"fence-n1", "fence-n2", *cluster.guests, "vip"}
    pids = cluster.pids()
    before = cluster.settle_epoch()
    assert "the cluster matches its description" in cluster.kvmha("apply").out
    assert (cluster.configuration().attributes["epoch"], cluster.pids()) == (before, pids)


@pytest.mark.slow(rare="a guest whose files are removed from all nodes when cluster.yaml gets its definition")
def test_a_definition_beside_the_description_and_its_limits_are_known_on_every_node(cluster):
    path = "/etc/kvmha/guests/web2.xml"
    xml = cluster.run("n1", "cat", path).out
    cluster.lab.write_file("n1", "/root/guests/web2.xml", xml)
    cluster.describe(f"config: {path}", "definition: guests/web2.xml\n    recovery_limit: 299")
    try:
        for node in cluster.nodes:
            cluster.run(node, "rm", path)
        cluster.kvmha("apply", "--allow-restart")
        cluster.wait("the cluster is well", cluster.is_well)
        (before,) = cluster.settled()["web2"]
        other = next(node for node in cluster.nodes if node != before)
        cluster.run(other, "test", "!", "-e", "/etc/kvmha/cluster.yaml")
        measured = json.loads(cluster.run(other, "kvmha", "rto", "--json", "--here", ok=(0, 1)).out)
        assert {each["guest"]: each["limit_s"] for each in measured}["web2"] == 299
        # A start, not a move: no node has a file.
        cluster.run("n1", "pcs", "resource", "disable", "web2", "--wait=60")
        cluster.run("n1", "pcs", "resource", "ban", "web2", before)
        cluster.run("n1", "pcs", "resource", "enable", "web2", "--wait=60")
        assert cluster.settled()["web2"] == (other,)
        assert cluster.to_do() == []
    finally:
        cluster.run("n1", "pcs", "resource", "clear", "web2", ok=None)
        for node in cluster.nodes:
            cluster.lab.write_file(node, path, xml)


@pytest.mark.slow(guards=("apply-restart-needs-leave",))
def test_what_would_restart_is_said_before_and_needs_leave(cluster):
    cluster.run("n1", "cp", "/etc/kvmha/guests/web2.xml", "/etc/kvmha/guests/web2-new.xml")
    cluster.run("n2", "cp", "/etc/kvmha/guests/web2.xml", "/etc/kvmha/guests/web2-new.xml")
    cluster.describe("guests/web2.xml", "guests/web2-new.xml")
    assert "this causes: restart web2" in cluster.kvmha("diff", ok=(1,)).out
    cluster.refuses(said="it would restart web2 (resource definition change) (--allow-restart permits that)")
    pids = cluster.pids()
    cluster.kvmha("apply", "--allow-restart")
    cluster.wait("the cluster is well", cluster.is_well)
    changed = {guest for (guest, node), found in cluster.pids().items() if found != pids[guest, node]}
    assert changed == {"web2"}


@pytest.mark.slow(guards=("apply-keeps-by-hand",))
def test_changes_by_hand_are_shown_and_kept_until_they_are_asked_for(cluster):
    cluster.run("n1", "crm_resource", "--resource", "web1", "--set-parameter", "migration_speed",
                "--parameter-value", "11")  # fmt: skip
    cluster.run("n1", "crm_attribute", "--type", "crm_config", "--name", "migration-limit", "--update", "7")
    assert set(cluster.by_hand()) == {"web1", "properties"}
    assert "changed by hand, kept" in cluster.kvmha("apply").out
    assert cluster.configuration().resource("web1").params["migration_speed"] == "11"
    cluster.kvmha("apply", "--overwrite", "web1")
    assert "migration_speed" not in cluster.configuration().resource("web1").params
    assert cluster.by_hand() == ["properties"]
    done = cluster.kvmha("apply", "--overwrite", "wbe1", ok=(2,))
    assert "not changed by hand: " in done.err


@pytest.mark.slow(guards=("apply-fence-device-tried",))
def test_a_fence_device_that_would_not_work_never_takes_the_place_of_one_that_does(cluster):
    cluster.describe("password: kvmha", "password: wrong")
    done = cluster.kvmha("apply", ok=(1,))
    assert "fencing does not work" in done.err
    assert "wrong" not in done.err + done.out
    seen = cluster.configuration()
    assert {seen.resource(f"fence-{node}").params["password"] for node in cluster.nodes} == {"kvmha"}
    assert not [each.id for each in seen.primitives() if each.id.endswith(TRIAL)]
    assert cluster.is_well()


@pytest.mark.slow(rare="a change of a fence device that is killed")
def test_a_fence_device_is_tried_before_it_takes_over_and_a_kill_in_between_does_no_harm(cluster):
    cluster.describe("power_wait: 0", "power_wait: 1")
    tried = []
    for after in (1, 2, 2, 1, 1, 99):
        done = cluster.kvmha("apply", after=after, ok=(0, 137))
        seen = cluster.configuration()
        tried += [each.id for each in seen.primitives() if each.id.endswith(TRIAL)]
        assert all(seen.resource(f"fence-{node}") is not None for node in cluster.nodes)
        assert all(cluster.settled()[f"fence-{node}"] for node in cluster.nodes)
        if done.rc == 0:
            break
    assert tried
    assert cluster.configuration().resource("fence-n1").params["power_wait"] == "1"
    assert cluster.to_do() == []


@pytest.mark.slow(guards=("apply-restart-needs-leave",))
def test_what_is_no_longer_described_is_stopped_and_removed(cluster):
    cluster.describe(cluster.text[cluster.text.index("floating_ips:") :], "")
    cluster.refuses(said="it would stop vip")
    cluster.kvmha("apply", "--allow-restart")
    assert "vip" not in cluster.settled()
    assert cluster.lab.plan.floating_ip not in cluster.run("n1", "ip", "-o", "addr").out
    assert cluster.is_well()


@pytest.mark.slow
def test_a_node_that_is_down_gets_the_change_when_it_joins(cluster):
    for guest in cluster.guests:
        if cluster.guest_nodes()[guest] == ("n2",):
            cluster.move(guest, "n1")
    cluster.run("n1", "pcs", "cluster", "stop", "n2", timeout=200)
    try:
        cluster.describe("prefers: n1", "prefers: n1\n    options: {migration_speed: 66}")
        done = cluster.kvmha("apply")
        assert "n2: offline, gets the configuration when it joins" in done.out
    finally:
        cluster.run("n1", "pcs", "cluster", "start", "n2", timeout=200)
    cluster.wait("n2 is back", lambda: cluster.status("n2") and cluster.is_well())
    seen = cib.parse(cluster.run("n2", "cibadmin", "--query", "--local").out)
    assert seen.resource("web1").params["migration_speed"] == "66"


@pytest.mark.slow(rare="a node that dies during a change")
def test_a_node_that_dies_in_the_middle_is_fenced_and_the_change_is_finished(cluster):
    home = cluster.guest_nodes()["web1"][0]
    other = next(node for node in cluster.nodes if node != home)
    if home == "n2":
        cluster.move("web1", "n1")
        home = "n1"
        other = "n2"
    cluster.run("n1", "rm", "-f", "/run/held", "/run/let-go")
    cluster.describe("prefers: n1", "prefers: n1\n    options: {migration_speed: 88}")
    try:
        with ThreadPoolExecutor(1) as pool:
            doing = pool.submit(cluster.kvmha, "apply", ok=None, program=("python3", "-c", HELD))
            cluster.wait("it is held", lambda: cluster.run("n1", "test", "-e", "/run/held", ok=(0, 1)).rc == 0)
            cluster.lab.power(other, "off")
            cluster.run("n1", "touch", "/run/let-go")
            done = doing.result()
    finally:
        cluster.run("n1", "touch", "/run/let-go")
        cluster.lab.power(other, "on")
    assert (done.rc, f"{other}: was lost during this command" in done.out) == (1, True), done.out + done.err
    assert cluster.configuration().resource("web1").params["migration_speed"] == "88"
    cluster.wait("the cluster is well", cluster.is_well)
    assert cluster.settled()["web1"] == (home,)
    assert cluster.to_do() == []


@pytest.mark.slow
def test_corosync_takes_over_new_times_while_it_runs(cluster):
    pids = cluster.pids()
    cluster.describe(f"token: {LONG_TOKEN_MS}", "token: 2500, consensus: 700")
    cluster.kvmha("apply")
    for node in cluster.nodes:
        assert "= 2500" in cluster.run(node, "corosync-cmapctl", "-g", "runtime.config.totem.token").out
        assert (
            "= 1000" in cluster.run(node, "corosync-cmapctl", "runtime.config.totem.interface.1.knet_ping_timeout").out
        )
    assert (cluster.pids(), cluster.to_do()) == (pids, [])


@pytest.mark.slow(guards=("apply-check-errors",))
def test_what_the_checks_refuse_needs_force_and_force_is_logged(cluster):
    cluster.describe("guests:", "properties: {stonith-enabled: 'false'}\nguests:")
    cluster.refuses(said="continue with --override-check")
    cluster.kvmha("apply", "--override-check")
    log = cluster.run("n1", "journalctl", "--identifier", "kvmha", "--output", "cat").out
    assert "cluster apply --override-check, despite:" in log


@pytest.mark.slow
@pytest.mark.parametrize("away", [("pcs",), ("crm",), ("pcs", "crm")])
def test_changes_need_neither_pcs_nor_crmsh(cluster, away):
    for program in away:
        cluster.run("n1", "mv", f"/usr/sbin/{program}", f"/usr/sbin/{program}.away")
    try:
        cluster.describe("prefers: n1", "prefers: n1\n    options: {migration_speed: 55}")
        shown = cluster.kvmha("diff", ok=(1,)).out
        assert ("crm resource param web1 set" in shown) is (away == ("pcs",))
        assert ("pcs resource update web1" in shown) is (away != ("pcs",))
        cluster.kvmha("apply")
        assert cluster.configuration().resource("web1").params["migration_speed"] == "55"
    finally:
        for program in away:
            cluster.run("n1", "mv", f"/usr/sbin/{program}.away", f"/usr/sbin/{program}")


@pytest.mark.slow
def test_the_commands_that_are_shown_make_the_same_configuration(cluster):
    cluster.run("n1", "sh", "-c", "cibadmin --empty > /root/empty.xml")
    wanted = apply_plan.render_wanted(cluster_yaml.parse(cluster.text, YAML))
    empty = cib.parse(cluster.run("n1", "cat", "/root/empty.xml").out)
    made = difference.compare(wanted.cib(), empty)
    for line in difference_commands.command_lines(made.to_do(), wanted.cib(), empty, "pcs"):
        line = line.replace("...", "kvmha").replace("pcs ", "pcs -f /root/empty.xml ", 1)
        cluster.run("n1", "sh", "-c", line, timeout=60)
    seen = cib.parse(cluster.run("n1", "cat", "/root/empty.xml").out)
    left = difference.compare(wanted.cib(), seen)
    assert [(each.act, each.item.id, each.fields, each.kept) for each in left.differences] == []


@pytest.mark.slow(guards=("apply-foreign-cluster",))
def test_a_node_of_another_cluster_is_left_alone(cluster):
    cluster.describe(f"cluster: {cluster.plan.name}", "cluster: other")
    cluster.refuses(said="(described: other)")
