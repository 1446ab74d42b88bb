"""What kvmha cluster apply and cluster setup promise beside the invariants."""

from __future__ import annotations

import base64
import json

import pytest

from kvmha.features.apply import apply_plan
from kvmha.store import blocks, decision_reader
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.pacemaker import pcs
from kvmha.tools.pacemaker.cib import own_properties
from tests.sim import clusters, faults, invariants
from tests.sim.clusters import SHARED
from tests.sim.described import (
    APPLY,
    DIFF,
    WEB1,
    WEB2,
    applied,
    by_hand,
    describe,
    described_hosts,
    list_to_do,
    live,
    put_config,
    read_description,
    unchanged,
)
from tests.sim.guests import END, STOP
from tests.sim.host import NodeHost
from tests.sim.moments import held
from tests.sim.pair import edit_cib
from tests.sim.tools.corosync import Corosync
from tests.sim.tools.pacemaker import Pacemaker
from tests.sim.verbs import cluster
from tests.sim.verbs.cluster import DESCRIPTION

WEB3 = WEB2.replace("web2", "web3")


def test_a_changed_fence_device_is_tried_first_and_a_guest_is_stopped_before_it_is_removed():
    world = cluster.changed_description()
    world.guests.allow("db1", STOP)
    with held(world, cluster.APPLY, "crm_resource --wait") as apply:
        root = invariants.find_partitions(world)[0].cib.root
        assert root.xpath("//primitive[.//nvpair[@name='cipher']]/@id") == ["fence-n1-kvmha-trial"]
        apply.command.end()
    world.kvmha("n1", cluster.APPLY, rc=0)
    root = invariants.find_partitions(world)[0].cib.root
    assert root.xpath("//primitive[.//nvpair[@name='cipher']]/@id") == ["fence-n1"]
    assert list(invariants.find_places(world)) == ["web1"]


def test_a_described_guest_is_removed_beside_one_that_was_added_and_renamed():
    world = cluster.changed_description()
    clusters.add_guest(world, "n1", "new1", "raw", fields="--stopped")
    world.kvmha("n1", "guest rename new1 shop", rc=0)
    world.guests.allow("db1", STOP)
    assert "constraint order set web1 shop " in unchanged(world, f"{DIFF} --flavour pcs", rc=1)
    world.kvmha("n1", cluster.APPLY, rc=0)
    (order,) = [each for each in live(world).records.orders if each.sets]
    assert order.sets[0].resources == ("web1", "shop")
    assert list(invariants.find_places(world)) == ["web1"]
    assert list_to_do(world) == []


def test_fence_devices_that_were_made_just_before_a_kill_are_given_the_time_to_start():
    world = cluster.bare_hosts()
    with held(world, f"cluster setup {DESCRIPTION}", "cibadmin --patch", "crm_resource --wait") as setup:
        setup.command.end()
        world.kvmha("n1", f"cluster apply {DESCRIPTION}", rc=0)
    assert cluster.is_set_up(world)


def test_a_node_that_loses_its_quorum_takes_no_further_step():
    """Its configuration would be the newest when it returns, and replace that of the others."""
    world = cluster.changed_description()
    with held(world, cluster.APPLY, "cibadmin --patch", "crm_resource --wait") as apply:
        faults.inject(world, faults.CUT, world.nodes["n1"], apply.command)
        world.wait_until(lambda: not world.nodes["n1"].part(Corosync).is_quorate, 60)
    assert apply.done.rc == 1
    assert "quorum was lost" in apply.done.err
    faults.end_all(world)
    assert invariants.find_places(world)["db1"] == "n2"


# ------------------------------------------------------------ the first set-up


@pytest.mark.parametrize("sizes", ["memory: 32768", "vcpu: 8", "memory: 32768\n    vcpu: 8"])
def test_guests_come_after_fence_devices_that_run_and_placement_never_counts_what_no_node_offers(sizes):
    world, seen = described_hosts(), set()
    world.nodes["n1"].files.put(DESCRIPTION, read_description(world).replace("memory: 32768", sizes))

    def check(world):
        records = live(world).records if invariants.find_partitions(world) else None
        if records and records.resource("web1"):
            seen.add("guests")
            running = [node.part(Pacemaker).executor.devices for node in world.nodes.values()]
            assert running == [{"fence-n2"}, {"fence-n1"}]
        if records and "placement-strategy" in records.properties:
            seen.add("placement")
            offers = {node.name: node.utilization for node in records.nodes}
            assert all(
                int(offers[node][name]) > 0 for node in world.nodes for name in ("cpu", "hv_memory", "host_memory")
            )

    world.watchers.append(check)
    world.kvmha("n1", APPLY, rc=0)
    assert (seen, invariants.find_places(world)) == ({"guests", "placement"}, {"web1": "n1", "web2": "n2"})


def test_by_ssh_a_node_s_key_becomes_that_of_all_and_shows_in_no_argument(monkeypatch):
    world = described_hosts()
    calls = []
    run = NodeHost.run

    def noted(host, *argv, **options):
        calls.append((" ".join(argv), options["timeout"]))
        return run(host, *argv, **options)

    monkeypatch.setattr(NodeHost, "run", noted)
    keys = {"/etc/corosync/authkey": b"k" * 200, "/etc/pacemaker/authkey": b"o" * 200}
    for path, key in keys.items():
        world.nodes["n2"].files.put(path, key)
    describe(world, "guests:", "timing: {patience: 5}\nguests:")
    world.kvmha("n1", APPLY, rc=0)
    assert all(node.files.read(path) == key for node in world.nodes.values() for path, key in keys.items())
    words = " ".join(line for line, _timeout in calls).encode()
    assert not [key for key in keys.values() if key in words or base64.b64encode(key) in words]
    assert max(timeout for line, timeout in calls if line.startswith("crm_mon")) == apply_plan.QUERY_TIMEOUT_S * 5


def test_by_ssh_nothing_is_written_unless_all_nodes_can_be_set_up():
    world = described_hosts()
    n1, n2 = world.nodes.values()
    for text, message in (
        ("totem {\ncluster_name: far\n}\n", "n2: in another cluster: far: "),
        ("totem {\n", "n2: /etc/corosync/corosync.conf: line 1: section totem is not closed"),
    ):
        n2.files.put(corosync_conf.PATH, text)
        assert message in unchanged(world, APPLY, rc=2)
    n2.files.remove(corosync_conf.PATH)
    world.cut_off(n2)
    told = unchanged(world, APPLY, rc=2)
    assert "n2: cannot be reached by ssh as root: ssh: connect to host n2" in told
    assert "(let root log in there" in told
    world.cut_off(n2, False)
    describe(world, "guests:", "quorum: {device: {host: 10.77.0.5}}\nguests:")
    assert "run corosync-qdevice-net-certutil -Q -n demo 10.77.0.5 n1 n2, then" in unchanged(world, APPLY, rc=2)
    n1.missing_programs = {"ssh"}
    assert "neither pcs nor ssh is installed" in unchanged(world, APPLY, rc=2)


# ----------------------------------------------------------- a running cluster


def test_a_new_pool_is_a_difference_although_no_resource_changes():
    world = applied()
    describe(world, "guests:", f"pools: [{{name: nas, folder: {SHARED}}}]\nguests:")
    assert f"pools.nas.folder: (unset) -> {SHARED}\n" in unchanged(world, DIFF, rc=1)
    assert json.loads(world.kvmha("n1", f"{APPLY} --json", rc=0).out)["applied"] == ["settings"]
    assert unchanged(world, DIFF, rc=0) == "no differences\n"


def test_a_second_application_changes_nothing_and_every_node_shows_the_description_without_its_passwords():
    world = applied()
    assert "no differences" in unchanged(world, APPLY, rc=0)
    assert "(changed by hand: nothing)" in unchanged(world, f"{APPLY} --overwrite web9", rc=2)
    assert "kvmha cluster show" in unchanged(world, "cluster describe /root/first.yaml", rc=2)
    copy = world.kvmha("n2", "cluster show", rc=0).out
    assert copy == read_description(world).replace("password: kvmha", "password: ...")
    world.nodes["n1"].files.put(DESCRIPTION, copy)
    assert "no differences" in unchanged(world, APPLY, rc=0)


def test_no_token_or_login_of_an_alert_is_printed():
    world = applied()
    alert = (
        "{name: chat, path: /bin/chat, recipients: ['https://chat.example.org/SECRET1'], options: {smtp_pwd: SECRET2}}"
    )
    for old, new in (("guests:", f"alerts: [{alert}]\nguests:"), ("SECRET1", "SECRET3")):
        describe(world, old, new)
        printed = unchanged(world, f"{APPLY} --dry-run", rc=1) + world.kvmha("n1", APPLY, rc=0).out
        assert ("chat" in printed, "SECRET" in printed) == (True, False)


def test_a_node_keeps_its_name_and_its_id():
    world = applied()
    text = read_description(world)
    world.nodes["n1"].files.put(DESCRIPTION, text.replace("n2", "n9"))
    assert "n2: a member that is not described" in unchanged(world, APPLY, rc=2)
    world.nodes["n1"].files.put(DESCRIPTION, text.replace("n1", "n0").replace("n2", "n1").replace("n0", "n2"))
    assert "n1: has the id 1, which cannot change" in unchanged(world, APPLY, rc=2)


def test_a_node_of_another_cluster_is_left_alone():
    world = applied()
    describe(world, "cluster: demo", "cluster: other")
    assert "this node is in another cluster: demo" in unchanged(world, APPLY, rc=2)


def move_config(world, name):
    """Describe what restarts a guest."""
    put_config(world, name, "new")
    describe(world, f"{name}.xml", "new.xml")


def test_a_restart_is_refused_unless_it_is_allowed():
    world = applied()
    move_config(world, "web1")
    told = unchanged(world, f"{APPLY} --dry-run", rc=1)
    assert f"web1: config {SHARED}/web1.xml -> {SHARED}/new.xml\n" in told
    assert "would be refused: it would restart web1" in told
    message = "it would restart web1 (resource definition change) (--allow-restart permits that)"
    assert message in unchanged(world, APPLY, rc=2)
    world.guests.allow("web1", END)
    world.kvmha("n1", f"{APPLY} --allow-restart", rc=0)
    assert live(world).records.resource("web1").params["config"].endswith("/new.xml")


def test_a_restart_is_refused_on_a_node_whose_cluster_was_stopped():
    """What would restart shows only when the cluster runs again, with the guests of the other nodes in it."""
    world = applied()
    move_config(world, "web2")
    before = live(world).records.resources
    by_hand(world, "n1", "systemctl stop pacemaker corosync")
    done = world.kvmha("n1", APPLY, rc=1)
    assert "the cluster is stopped on this node" in done.out
    assert "the cluster was started, nothing else was changed: it would restart web2 (resource definition" in done.err
    assert live(world).records.resources == before
    by_hand(world, "n1", "systemctl stop pacemaker corosync")
    world.guests.allow("web2", END)
    world.kvmha("n1", f"{APPLY} --allow-restart", rc=0)
    assert list_to_do(world) == []


def test_a_stopped_node_is_started_with_the_links_that_the_others_have():
    world = applied()
    by_hand(world, "n1", "systemctl stop pacemaker corosync")
    before = world.nodes["n1"].files.read(corosync_conf.PATH)
    describe(world, "10.77.0.11", "10.77.0.21")
    assert "left to do: corosync.conf: node n1.ring0_addr: " in world.kvmha("n1", APPLY, rc=1).out
    assert [node.files.read(corosync_conf.PATH) for node in world.nodes.values()] == [before, before]


def test_a_guest_may_stop_for_good_only_if_it_is_no_longer_described():
    world = applied()
    by_hand(world, "n1", "crm_attribute --node n1 --name standby --update on")
    describe(world, "prefers: n1", "nodes: [n1]")
    told = unchanged(world, f"{APPLY} --allow-restart --override", rc=2)
    assert "web1: would stop and not start again: " in told
    assert "(--allow-restart does not permit that)" in told
    describe(world, WEB1.replace("prefers: n1", "nodes: [n1]"), "")
    assert "it would stop web1" in unchanged(world, APPLY, rc=2)
    world.guests.allow("web1", STOP)
    world.kvmha("n1", f"{APPLY} --allow-restart", rc=0)
    assert invariants.find_places(world) == {"web2": "n2"}


def test_a_start_needs_no_leave_and_what_does_not_run_in_the_end_is_said():
    world = applied()
    describe(world, WEB2, WEB2 + WEB3)
    done = world.kvmha("n1", APPLY, rc=1)
    assert "waiting for all resources to start" in done.out
    assert "kvmha: web3: not running: " in done.err
    assert [each["name"] for each in json.loads(world.kvmha("n1", f"{APPLY} --json", rc=1).out)["down"]] == ["web3"]
    put_config(world, "web3")
    by_hand(world, "n1", "crm_resource --refresh --resource web3")
    world.kvmha("n1", APPLY, rc=0)


def test_a_cluster_that_was_set_up_without_apply_is_told_why_its_values_are_kept():
    world = applied()
    # As pcs.sh leaves it.
    edit_cib(world, lambda root: own_properties.write(root, blocks.APPLIED, {}))
    describe(world, "guests:", "properties: {load-threshold: 900%}\nguests:")
    out = world.kvmha("n1", APPLY, rc=0).out
    assert "load-threshold 1000% (in the description: 900%): changed by hand, kept" in out
    assert "nothing was applied here before: every difference counts as made by hand (--overwrite all" in out
    assert out.endswith("all else matches the description\n")
    out = world.kvmha("n1", f"{APPLY} --overwrite all", rc=0).out
    assert "applied here before" not in out
    assert out.endswith("the cluster matches its description\n")


def test_without_quorum_nothing_is_changed():
    world = applied()
    for node in ("n1", "n2"):
        invariants.cut_power(world, world.nodes[node])
    world.nodes["n1"].power_on()
    world.sleep(60)
    before = live(world).text
    describe(world, "guests:", "properties: {batch-limit: 4}\nguests:")
    assert "no quorum: the cluster accepts no change" in world.kvmha("n1", APPLY, rc=1).err
    assert live(world).text == before


# --------------------------------------------------------------- fence devices


def give_up(world, device, node):
    """Leave what starts that have failed do: the cluster no longer runs a device on a node."""
    invariants.find_partitions(world)[0].set_attribute(node, f"fail-count-{device}#start_0", "INFINITY")
    world.settle()


def test_a_fence_device_that_does_not_start_keeps_guests_away():
    world = applied()
    give_up(world, "fence-n2", "n1")
    put_config(world, "web3")
    describe(world, WEB2, WEB2 + WEB3)
    assert "fencing does not work (fence-n2: not started); no guest was touched" in unchanged(world, APPLY, rc=1)
    unchanged(world, f"{APPLY} --override", rc=1)
    world.kvmha("n1", f"{APPLY} --override-check", rc=0)
    assert "web3" in invariants.find_places(world)


def test_a_changed_fence_device_that_fails_its_trial_changes_nothing_and_is_tried_again_later():
    world = applied()
    before = live(world).records.resources
    describe(world, "password: kvmha", "password: geheim")
    describe(world, "prefers: n1", "prefers: n1, priority: 7")
    for option in ("", "--force"):
        give_up(world, "fence-n1-kvmha-trial", "n2")
        done = world.kvmha("n1", f"{APPLY} {option}", rc=1)
        assert "the current devices stay in use" in done.err
        assert "geheim" not in done.out + done.err
        assert live(world).records.resources == before
        world.settle()
    assert "try fence-n1 as described" in world.kvmha("n1", APPLY, rc=0).out
    assert list_to_do(world) == []


# -------------------------------------------------------------------- corosync


def read_totems(world):
    files = (node.files.read(corosync_conf.PATH).decode() for node in world.nodes.values())
    return [corosync_conf.parse(text).section("totem") for text in files]


def test_corosync_takes_over_what_it_can_once_all_nodes_are_there_and_the_rest_is_named():
    world = applied()
    by_hand(world, "n2", "systemctl stop pacemaker corosync")
    before = read_totems(world)
    describe(world, "guests:", "timing: {token: 4000, consensus: 4900}\nproperties: {batch-limit: 4}\nguests:")
    # The device of n1 runs on n2 only, which does not speak against it.
    out = world.kvmha("n1", APPLY, rc=1).out
    assert "n2: offline, gets the configuration when it joins" in out
    assert "left to do: corosync.conf: totem.token: expected 4000 (needs all nodes, and n2 is offline)" in out
    assert (read_totems(world), live(world).records.properties["batch-limit"]) == (before, "4")
    give_up(world, "fence-n2", "n1")
    assert "fencing does not work (fence-n2: " in world.kvmha("n1", APPLY, rc=1).err
    by_hand(world, "n1", "crm_resource --refresh --resource fence-n2")
    by_hand(world, "n2", "systemctl start corosync pacemaker")
    world.kvmha("n1", APPLY, rc=0)
    for node, totem in zip(world.nodes.values(), read_totems(world)):
        assert (node.part(Corosync).token, node.part(Corosync).consensus) == (4000, 4900)
        assert {link.value("knet_ping_timeout") for link in totem.all("interface")} == {"1600"}
    assert list_to_do(world) == []
    describe(world, "timing: {token: 4000", "network: {crypto_cipher: aes128}\ntiming: {token: 3900")
    message = "left to do: corosync.conf: totem.crypto_cipher: expected aes128 (needs a restart of corosync)"
    assert "cannot change while corosync runs: totem.crypto_cipher: aes128 (stop" in unchanged(world, APPLY, rc=2)
    for _ in range(2):
        assert message in world.kvmha("n1", f"{APPLY} --override", rc=1).out
        assert {totem.value("token") for totem in read_totems(world)} == {"3900"}


def test_a_quorum_device_that_a_running_cluster_is_to_have_is_named_with_its_command(monkeypatch):
    world = applied()
    monkeypatch.setattr(pcs, "is_installed", lambda _host: True)
    describe(world, "guests:", "quorum: {device: {host: 10.77.0.5}}\nguests:")
    out = world.kvmha("n1", f"{APPLY} --keep-host-files", rc=1).out
    (line,) = [line for line in out.splitlines() if line.startswith("left to do")]
    assert line.startswith(
        "left to do: the quorum device: pcs host auth 10.77.0.5 -u hacluster && pcs quorum device add "
    )


# ------------------------------------------------------------------ overriding


def crowded():
    """Return the pair, with a description in which neither node has room for both guests."""
    world = applied()
    for node in ("n1", "n2"):
        describe(world, f"prefers: {node}", f"prefers: {node}, memory: 20000")
    return world


def list_overridden(world):
    return [text for _time, _identifier, text, _fields in world.nodes["n1"].log if ", despite: " in text]


def list_admissions(world):
    entries = decision_reader.read_entries(world.nodes["n1"].host)
    return [entry.overridden for entry in entries if entry.kind == "admission"]


def test_lack_of_room_is_overridden_and_recorded_only_by_a_run_that_goes_on():
    world = applied()
    world.kvmha("n1", APPLY, rc=0)
    assert list_admissions(world) == []
    world = crowded()
    assert "; --override applies it anyway; nothing was changed" in unchanged(world, APPLY, rc=2)
    unchanged(world, f"{APPLY} --override --dry-run", rc=1)
    move_config(world, "web1")
    world.sleep(1)
    assert "it would restart web1" in unchanged(world, f"{APPLY} --override", rc=2)
    assert (list_overridden(world), list_admissions(world)) == ([], [False, False])
    describe(world, "new.xml", "web1.xml")
    world.sleep(1)
    world.kvmha("n1", f"{APPLY} --override", rc=0)
    assert (list_to_do(world), sorted(list_admissions(world))) == ([], [False, False, True])
    assert {text.partition(": ")[0] for text in list_overridden(world)} == {"cluster apply --override, despite"}


def test_errors_of_the_check_and_lack_of_room_each_need_their_own_option():
    world = crowded()
    describe(world, "guests:", "properties: {no-quorum-policy: ignore}\nguests:")
    assert "or continue with --override-check)" in unchanged(world, f"{APPLY} --override", rc=2)
    for option in ("--override-check", "--force"):
        assert "--override applies it anyway" in unchanged(world, f"{APPLY} {option}", rc=2)
    assert list_overridden(world) == []
    world.kvmha("n1", f"{APPLY} --override-check --override", rc=0)
    assert list_overridden(world)[-1].startswith("cluster apply --override-check, despite: ")
