"""A fenced node gets its power back after its guests were seen to, and only where that is known to be safe."""

from __future__ import annotations

import json

import pytest

from kvmha import alert
from kvmha.alert import boot_loop, power_on, transient_standby
from kvmha.cli.main import main
from kvmha.cluster.description import cluster_yaml, render
from kvmha.policy.fencing.power_agents import POWER_ON_ALERT, POWER_ON_NODES
from kvmha.store.files import DRILL_OBSERVER, POWER_ON_NOTES
from kvmha.tools.corosync import corosync_quorumtool
from kvmha.tools.pacemaker import cib, crm_mon, crm_node, stonith_admin
from tests.fakes import HANGS, FakeHost

EVENT = {
    power_on.NODE_VARIABLE: "n3", power_on.RC_VARIABLE: "0",
    POWER_ON_NODES: "n1 n2 n3",
}  # fmt: skip
ON = stonith_admin.on_argv("n3")
REBOOT = ("reboot", "success", "2026-12-20 03:00:00Z")
FENCED_AT = crm_mon.parse_time(REBOOT[2])


def status(*events, n3="false", dc="n1"):
    nodes = "".join(
        f'<node name="{name}" online="{n3 if name == "n3" else "true"}" is_dc="{str(name == dc).lower()}"/>'
        for name in ("n1", "n2", "n3")
    )
    fenced = "".join(
        f'<fence_event action="{action}" target="n3" status="{state}" completed="{at}"/>'
        for action, state, at in events
    )
    return (
        f'<pacemaker-result><summary><current_dc present="true" with_quorum="true"/></summary><nodes>{nodes}</nodes>'
        f"<fence_history>{fenced}</fence_history></pacemaker-result>"
    )


def configuration(*devices, listed="n1 n2 n3"):
    """Return the configuration of a cluster that has these devices for n3: their agents, or agents with options."""
    options = (
        '<instance_attributes id="{0}-o"><nvpair id="{0}-l" name="pcmk_host_list" value="n3"/></instance_attributes>'
    )
    made = "".join(
        f'<primitive id="d{at}" class="stonith" type="{agent}">{options.format(f"d{at}")}</primitive>'
        for at, agent in enumerate(devices)
    )
    alert = (
        f'<alert id="a" path="{POWER_ON_ALERT}"><instance_attributes id="a-o">'
        f'<nvpair id="a-l" name="{POWER_ON_NODES}" value="{listed}"/></instance_attributes></alert>'
    )
    nodes = "".join(f'<node id="{at}" uname="n{at}"/>' for at in (1, 2, 3))
    return (
        f"<cib><configuration><crm_config/><nodes>{nodes}</nodes><resources>{made}</resources><constraints/>"
        f"<alerts>{alert}</alerts></configuration><status/></cib>"
    )


@pytest.fixture
def host(monkeypatch):
    made = FakeHost()
    made.commands[cib.query_argv()] = configuration("fence_ipmilan")
    made.files["/proc/sys/kernel/hostname"] = b"n1\n"
    made.commands[crm_mon.ARGV] = status(REBOOT)
    made.commands[ON] = ""
    made.wall_clock = lambda: FENCED_AT + 3 + made.clock - 1000
    made.told = []
    monkeypatch.setattr(alert, "send", lambda _host, what, **_more: made.told.append(what))
    return made


def test_it_stays_off_while_the_cluster_shuts_down(host):
    mark = '<node_attributes><node name="n2"><attribute name="kvmha-shutdown" value="true"/></node></node_attributes>'
    host.commands[crm_mon.ARGV] = status(REBOOT).replace("</nodes>", f"</nodes>{mark}")
    assert power_on.run(EVENT, host) == 0
    assert ON not in host.ran


@pytest.mark.parametrize(("members", "is_switched_on"), [((1, 2), False), ((1, 2, 3), True)], ids=["lost", "ended"])
def test_a_standby_until_the_reboot_is_forgotten_only_while_its_node_is_a_member(host, members, is_switched_on):
    host.commands[crm_mon.ARGV] = status(REBOOT).replace("<fence_event ", '<fence_event client="pacemaker-controld.7" ')
    pair = '<instance_attributes><nvpair name="standby" value="on"/></instance_attributes>'
    host.commands[corosync_quorumtool.ARGV] = "".join(f"{number} 1 n{number}\n" for number in members)
    for attributes in (f"<transient_attributes>{pair}</transient_attributes>", ""):
        state = f'<status><node_state id="3" uname="n3" in_ccm="true">{attributes}</node_state></status>'
        transient_standby.update_notes(host, cib.parse_tree(configuration().replace("<status/>", state)))
    assert power_on.run(EVENT, host) == 0
    assert (ON in host.ran) is is_switched_on


def test_it_is_switched_on_where_nothing_can_be_written(host):
    host.refuse_changes()
    assert power_on.run(EVENT, host) == 0
    assert ON in host.ran


def test_it_is_switched_on_where_its_note_hangs(host, monkeypatch):
    host.files[f"{POWER_ON_NOTES.path}/n3"] = HANGS
    monkeypatch.setattr(host, "remove", host.read)
    assert power_on.run(EVENT, host) == 0
    assert ON in host.ran


def test_the_coordinator_switches_it_on(host):
    assert power_on.run(EVENT, host) == 0
    assert host.ran[-1] == ON


@pytest.mark.parametrize(
    "changes",
    [
        {power_on.RC_VARIABLE: "1"},
        # One of its devices does not switch power: it may be running, cut off from its disks.
        {POWER_ON_NODES: "n1 n2"},
        {POWER_ON_NODES: ""},
    ],
)
def test_what_has_failed_or_is_about_another_node_is_left_alone(host, changes):
    assert power_on.run({**EVENT, **changes}, host) == 0
    assert host.ran == []


@pytest.mark.parametrize(
    "seen",
    [
        status(),
        status(REBOOT, n3="true"),
        status(REBOOT, ("on", "success", "2026-12-20 03:00:02Z")),
        # Somebody stands before the open host.
        status(REBOOT, ("off", "success", "2026-12-20 03:00:02Z")),
        status(REBOOT, ("reboot", "pending", "")),
        (crm_mon.DISCONNECTED, "", ""),
    ],
    ids=[
        "no fencing",
        "it is back",
        "on already",
        "off on purpose",
        "fenced again",
        "no cluster here",
    ],
)
def test_it_is_not_switched_on_without_need(host, seen):
    host.commands[crm_mon.ARGV] = seen
    assert power_on.run(EVENT, host) == 0
    assert set(host.ran) == {crm_mon.ARGV}


@pytest.mark.parametrize("seconds", [2, 140])
@pytest.mark.parametrize(
    "first",
    [status(REBOOT, n3="true"), status(), status(REBOOT, ("reboot", "pending", ""))],
    ids=["still a member", "no history yet", "second request"],
)
def test_what_the_cluster_shows_just_after_a_fencing_leaves_no_node_off(host, first, seconds):
    host.write(f"{POWER_ON_NOTES.path}/n3", str(host.wall_clock()))
    host.commands[crm_mon.ARGV] = first
    host.after(seconds, lambda: host.commands.update({crm_mon.ARGV: status(REBOOT)}))
    power_on.run(EVENT, host)
    host.sleep(power_on.OVERDUE_S)
    power_on.power_on_overdue_nodes(host)
    assert (host.ran.count(ON), power_on.read_notes(host)) == (1, {})


def test_people_are_told_of_a_node_whose_second_fencing_never_ends(host):
    host.write(f"{POWER_ON_NOTES.path}/n3", str(host.wall_clock()))
    host.commands[crm_mon.ARGV] = status(REBOOT, ("reboot", "pending", ""))
    for seconds, kinds in ((power_on.OVERDUE_S, []), (power_on.STUCK_S, ["power-on-failed"])):
        host.sleep(seconds)
        power_on.power_on_overdue_nodes(host)
        assert [each.kind for each in host.told] == kinds
    assert ON not in host.ran


FABRIC = (
    "fence_brocade",
    "fence_ifmib",
    "fence_cisco_mds",
    "fence_scsi",
    "fence_mpath",
    "fence_sanbox2",
    "fence_compute",
)


@pytest.mark.parametrize("agents", [*((agent,) for agent in FABRIC), ("fence_ipmilan", "fence_scsi"), ()], ids=str)
def test_a_node_that_may_have_been_cut_off_only_is_never_let_in_again(host, agents):
    host.commands[cib.query_argv()] = configuration(*agents)
    host.files[NOTE] = b""
    assert power_on.run(EVENT, host) == 1
    host.files[NOTE] = b""
    assert power_on.power_on_noted_nodes(host)["n3"]
    assert ON not in host.ran
    assert {told.kind for told in host.told} == {"power-on-failed"}


def test_a_note_of_a_node_that_is_not_listed_is_dropped(host):
    host.commands[cib.query_argv()] = configuration("fence_ipmilan", listed="n1 n2 n33")
    host.files[NOTE] = b""
    assert power_on.power_on_noted_nodes(host) == {}
    assert (ON in host.ran, NOTE in host.files, host.told) == (False, False, [])


def test_an_attempt_that_fails_is_made_again_and_then_people_are_told(host):
    host.commands[ON] = (1, "", "No such device")
    assert power_on.run(EVENT, host) == 1
    assert host.ran.count(ON) == power_on.ATTEMPTS
    (told,) = host.told
    assert (told.kind, told.subject) == ("power-on-failed", "n3")
    assert "No such device" in told.sentence


def test_a_cluster_without_a_coordinator_is_asked_again(host):
    host.commands[crm_mon.ARGV] = status(REBOOT, dc="")
    assert power_on.run(EVENT, host) == 1
    assert ON not in host.ran
    assert "no coordinator" in host.told[0].sentence


def test_another_coordinator_is_left_to_it_and_looked_after(host):
    host.commands[crm_mon.ARGV] = status(REBOOT, dc="n2")
    assert power_on.run(EVENT, host) == 0
    assert ON not in host.ran


def test_who_takes_over_from_a_coordinator_that_died_before_it_did_so_does_it(host):
    host.commands[crm_mon.ARGV] = lambda: status(REBOOT, dc="n2" if host.clock < 1010 else "n1")
    assert power_on.run(EVENT, host) == 0
    assert host.ran[-1] == ON


NOTE = f"{POWER_ON_NOTES.path}/n3"


def test_a_coordinator_whose_death_is_noticed_late_is_taken_over_from(host):
    host.commands[crm_mon.ARGV] = lambda: status(REBOOT, dc="n2" if host.clock < 1031 else "n1")
    assert power_on.run(EVENT, host) == 0
    assert host.ran[-1] == ON


@pytest.mark.parametrize("events", [(), (("on", "pending", ""),)])
def test_the_note_stays_until_the_node_is_seen_with_power(host, events):
    host.files[NOTE] = f"{host.wall_clock():.0f}\n".encode()
    host.commands[crm_mon.ARGV] = status(REBOOT, *events, dc="n2")
    power_on.run(EVENT, host)
    assert (power_on.power_on_overdue_nodes(host), NOTE in host.files) == ({}, True)
    host.files[NOTE] = f"{host.wall_clock() - 180:.0f}\n".encode()
    host.commands[crm_mon.ARGV] = status(REBOOT, dc="n2")
    assert (power_on.power_on_overdue_nodes(host), NOTE in host.files) == ({"n3": ""}, False)
    assert host.ran.count(ON) == 1


def test_a_coordinator_that_has_tried_in_vain_tells_people_alone(host):
    host.files[NOTE] = b""
    host.commands[crm_mon.ARGV] = status(REBOOT, ("on", "failed", "2026-12-20 03:00:05Z"), dc="n2")
    assert (power_on.run(EVENT, host), NOTE in host.files, host.told) == (0, False, [])


@pytest.mark.parametrize(
    ("names", "is_switched"), [("standby", False), ("maintenance", False), ("standby kvmha-ups-standby", True)]
)
def test_a_note_does_not_switch_on_a_node_that_somebody_has_set_aside(host, names, is_switched):
    pairs = "".join(f'<nvpair id="n3-{name}" name="{name}" value="1"/>' for name in names.split())
    aside = f'uname="n3"><instance_attributes id="n3-a">{pairs}</instance_attributes></node>'
    host.commands[cib.query_argv()] = configuration("fence_ipmilan").replace('uname="n3"/>', aside)
    host.files[NOTE], host.commands[crm_mon.ARGV] = b"", status()
    power_on.power_on_noted_nodes(host)
    assert (ON in host.ran, NOTE in host.files) == (is_switched, False)


def test_the_note_goes_when_all_is_done(host):
    host.files[NOTE] = b"1\n"
    power_on.run(EVENT, host)
    assert NOTE not in host.files


def test_a_node_that_died_before_it_switched_another_on_does_so_after_its_boot(host):
    host.files[NOTE] = f"{host.wall_clock() - 300:.0f}\n".encode()
    nobody = status(n3="false", dc="")
    alone = status(n3="false")
    host.commands[crm_mon.ARGV] = lambda: nobody if host.clock < 1060 else alone
    assert power_on.power_on_noted_nodes(host) == {"n3": ""}
    assert (host.ran.count(ON), NOTE in host.files) == (1, False)


@pytest.mark.parametrize("text", [b"", b"?", b"1.5", b"9999999999"], ids=["empty", "no-time", "long-ago", "to-come"])
def test_a_note_counts_whatever_its_time(host, text):
    host.files[NOTE] = text
    power_on.power_on_noted_nodes(host)
    assert (host.ran.count(ON), NOTE in host.files) == (1, False)


def test_people_are_told_of_one_that_does_not_come_on_after_the_boot(host):
    host.files[NOTE] = b""
    host.commands[ON] = (1, "", "No such device")
    assert "No such device" in power_on.power_on_noted_nodes(host)["n3"]
    assert [told.subject for told in host.told] == ["n3"]


@pytest.mark.parametrize("is_dry_run", [True, False])
def test_the_command_prints_json_and_its_dry_run_switches_nothing(host, capsys, is_dry_run):
    host.files[NOTE] = b""
    assert main(["fence", "power-on", "--json", *(["--dry-run"] if is_dry_run else [])], host) == 0
    assert json.loads(capsys.readouterr().out) == {"n3": "", "dry_run": is_dry_run}
    assert (ON not in host.ran, NOTE in host.files) == (is_dry_run, is_dry_run)


def test_a_dry_run_neither_waits_for_the_cluster_nor_sends_an_alert(host, capsys):
    host.files[NOTE] = b""
    host.commands[crm_mon.ARGV] = (crm_mon.DISCONNECTED, "", "")
    assert main(["fence", "power-on", "--dry-run"], host) == 1
    assert "n3: may still be off: the cluster did not start" in capsys.readouterr().out
    assert (host.clock, host.told, NOTE in host.files) == (1000.0, [], True)


CLUSTER = """\
cluster: demo
nodes:
  - {{name: n1, addresses: [10.0.0.1], fencing: {first}}}
  - {{name: n2, addresses: [10.0.0.2], fencing: {{agent: fence_ipmilan, options: {{ip: 10.9.0.2}}}}}}
  - {{name: n3, addresses: [10.0.0.3], fencing: {{agent: fence_ipmilan, options: {{ip: 10.9.0.3}}}}}}
{more}
"""
IPMI = "{agent: fence_ipmilan, options: {ip: 10.9.0.1}}"


def rendered(first=IPMI, more=""):
    return render.render_cib(cluster_yaml.parse(CLUSTER.format(first=first, more=more), "cluster.yaml"))


def named(xml):
    """Return the nodes that are switched on later, and those whose devices only switch off."""
    found = cib.parse(xml, "rendered")
    alerts = [each.params[POWER_ON_NODES] for each in found.alerts if each.path == POWER_ON_ALERT]
    only_off = [
        each.params["pcmk_host_list"] for each in found.primitives() if each.params.get("pcmk_reboot_action") == "off"
    ]
    return " ".join(alerts).split(), only_off


@pytest.mark.parametrize(
    ("first", "more", "want"),
    [
        (IPMI, "", ["n1", "n2", "n3"]),
        (IPMI, "timing: {power_on: at-once}", []),
        # It cuts the node off from its disks; the node may go on writing once it is let in again.
        ("{agent: fence_scsi, options: {devices: /dev/sda}}", "", ["n2", "n3"]),
        (f"[{IPMI}, {{agent: fence_scsi, level: 2, options: {{devices: /dev/sda}}}}]", "", ["n2", "n3"]),
        ("{agent: fence_ipmilan, options: {ip: 10.9.0.1, pcmk_reboot_action: reboot}}", "", ["n2", "n3"]),
    ],
)
def test_a_device_that_only_switches_off_always_has_somebody_to_switch_on(first, more, want):
    assert named(rendered(first, more)) == (want, want)


@pytest.mark.parametrize(("members", "is_switched_on"), [("n1 n2 \n", True), ("n1 n2 n3 \n", False), ("", False)])
def test_a_node_that_is_shown_as_joining_is_back_only_if_it_is_a_member(host, members, is_switched_on):
    host.commands[crm_mon.ARGV] = status(REBOOT, n3="true").replace('name="n3"', 'name="n3" pending="true"')
    host.commands[crm_node.MEMBERS_ARGV] = members
    assert power_on.run(EVENT, host) == 0
    assert (ON in host.ran) is is_switched_on
    commands = [remedy.command for each in host.told for remedy in each.sentence.remedies]
    assert commands == (["kvmha cluster start --without n3"] if is_switched_on else [])


@pytest.mark.parametrize("action", ["on", "off"])
@pytest.mark.parametrize("at", ["2026-12-20 03:02:00Z", "2027-01-03 03:00:00Z", "2036-12-20 03:00:00Z"])
def test_an_earlier_event_by_a_clock_that_was_ahead_keeps_no_node_off(host, action, at):
    host.commands[crm_mon.ARGV] = status(REBOOT, (action, "success", at))
    assert power_on.run(EVENT, host) == 0
    assert ON in host.ran


@pytest.mark.parametrize("step_s", [-300, 300, -14 * 86_400, 14 * 86_400, -3650 * 86_400, 3650 * 86_400])
def test_nor_does_a_clock_that_is_set_just_after_the_fencing(host, step_s):
    host.write(NOTE, str(FENCED_AT))
    earlier = (("off", "success", "2016-01-01 03:00:00Z"), ("on", "success", "2026-12-20 03:01:00Z"))
    host.commands[crm_mon.ARGV] = status(REBOOT, *earlier)
    host.wall_clock = lambda: FENCED_AT + step_s + host.clock - 1000
    power_on.run(EVENT, host)
    for _minute in range(6):
        host.sleep(60)
        power_on.power_on_overdue_nodes(host)
    assert host.ran.count(ON) == 1


BY_CLUSTER = "Operation reboot of n3 by n1 for pacemaker-controld.99@n1: OK (complete)"
BY_REQUEST = "Operation reboot of n3 by n1 for (null).kvmha-lost-node.7@n1: OK (complete)"
BY_HAND = "Operation reboot of n3 by n1 for stonith_admin.7@n1: OK (complete)"
SWITCHED_ON = "Operation on of n3 by n1 for (null).kvmha-power-on.7@n1: OK (complete)"


def fence_after(host, mocker, *events, pause_s=30, is_needed=False):
    """Have the agent hear of these events, and act on the last one; tell whether it has switched the node on."""
    mocker.patch.object(boot_loop, "is_needed", return_value=is_needed)
    for description in events[:-1]:
        boot_loop.count_event(host, "n3", description)
        host.sleep(pause_s)
    host.write(NOTE, str(FENCED_AT))
    assert power_on.run({**EVENT, power_on.DESCRIPTION_VARIABLE: events[-1]}, host) == 0
    return ON in host.ran


TWICE = (BY_CLUSTER, SWITCHED_ON, BY_REQUEST, SWITCHED_ON)


def test_the_third_fencing_in_an_hour_leaves_the_node_off_until_guests_need_it(host, mocker):
    assert not fence_after(host, mocker, *TWICE, BY_CLUSTER)
    host.sleep(86_400)
    assert (power_on.power_on_overdue_nodes(host), ON in host.ran) == ({}, False)
    assert [told.kind for told in host.told] == ["boot-loop"]
    boot_loop.is_needed.return_value = True
    assert (power_on.power_on_overdue_nodes(host), ON in host.ran) == ({"n3": ""}, True)


def test_a_node_in_a_boot_loop_that_guests_need_is_switched_on(host, mocker):
    assert fence_after(host, mocker, *TWICE, BY_CLUSTER, is_needed=True)


@pytest.mark.parametrize(
    ("events", "pause_s"),
    [
        pytest.param((*TWICE, BY_CLUSTER), 900, id="in more than an hour"),
        pytest.param((*TWICE, BY_HAND), 30, id="by hand"),
        pytest.param((BY_CLUSTER, BY_REQUEST, SWITCHED_ON, BY_CLUSTER, BY_REQUEST), 1, id="two requests each"),
    ],
)
def test_what_is_no_boot_loop(host, mocker, events, pause_s):
    assert fence_after(host, mocker, *events, pause_s=pause_s)


@pytest.mark.parametrize("is_alive", [True, False])
def test_fencings_are_not_counted_while_a_drill_lasts(host, mocker, is_alive):
    boot_loop.note_drill(host)
    if is_alive:
        host.processes[int(host.read(DRILL_OBSERVER.path))] = ("kvmha", "drill", "at-node", "watch")
    assert fence_after(host, mocker, *TWICE, BY_CLUSTER) is is_alive
