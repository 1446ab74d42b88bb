"""Each rule is broken once, and finds that and nothing else; next to the break it finds nothing."""

from __future__ import annotations

import re

import pytest

from kvmha.cluster import check
from kvmha.cluster.check import properties
from kvmha.cluster.check.rule import NODES, RING, Rule
from kvmha.cluster.facts import DESCRIPTION
from kvmha.cluster.facts.from_files import sbd_facts
from kvmha.problem import Problem
from kvmha.tools.fencing.sbd import node_name
from tests.unit.cluster.check import breaks_fencing, breaks_ring, breaks_rooms, breaks_workload, examples

BREAKS = {**breaks_ring.BREAKS, **breaks_rooms.BREAKS, **breaks_fencing.BREAKS, **breaks_workload.BREAKS}

ONLY_SAYS_UNKNOWN = {"guest-size", "cib-unread"}
"""Rules that find no fault, and only say what is not known."""

IDS = [rule.id for rule in check.RULES]


def found(facts) -> set[str]:
    return {finding.code for finding in check.check(facts).findings}


def test_every_rule_has_a_break_and_every_break_a_rule():
    assert sorted(set(IDS) - ONLY_SAYS_UNKNOWN) == sorted(BREAKS)
    assert len(IDS) == len(set(IDS)) >= 50


@pytest.mark.parametrize("example", examples.NODES)
def test_nothing_is_wrong_with_the_examples_and_everything_is_known(example):
    report = check.check(examples.facts(example))
    assert report.findings == ()
    assert report.unknown == ()
    assert report.rules == len(check.RULES)


@pytest.mark.parametrize("rule", BREAKS)
def test_a_break_is_found_and_nothing_else_and_told_with_what_mends_it(rule):
    example, change, _, also = BREAKS[rule]
    report = check.check(examples.facts(example, change))
    assert {finding.code for finding in report.findings} == {rule, *also}
    finding = next(each for each in report.findings if each.code == rule)
    assert all(finding.subjects)
    assert finding.said
    assert finding.said[-1] not in ".!"
    assert finding.yaml or finding.commands or finding.by_hand
    assert not [each for each in finding.commands if not each.startswith("pcs ") or "#" in each], "that is by_hand"
    told = " ".join((finding.said, finding.chain, finding.yaml, *finding.commands, *finding.by_hand))
    assert not re.search(r"\bNone\b|object at|\bnan\b|\binf\b", told)


@pytest.mark.parametrize("rule", [rule for rule, case in BREAKS.items() if case[2] is not None])
def test_what_is_next_to_a_break_is_not_found(rule):
    example, _, near, also = BREAKS[rule]
    assert found(examples.facts(example, near)) <= set(also)


def test_a_monitor_of_the_stopped_role_does_not_watch_a_running_guest():
    stopped = breaks_workload.monitor('interval="10s" timeout="30s" role="Stopped"')
    assert found(examples.facts("three", stopped)) == {"monitor-missing"}


@pytest.mark.parametrize("idle", ['role="Stopped"', 'enabled="false"'])
def test_a_monitor_that_does_not_watch_the_guest_hides_no_slow_one(idle):
    both = f'interval="24h" timeout="30s"/><op id="idle" name="monitor" interval="11s" timeout="30s" {idle}'
    assert found(examples.facts("three", breaks_workload.monitor(both))) == {"monitor-slow"}


def test_a_monitor_has_the_timeout_of_the_defaults_of_operations():
    facts = examples.facts("three", breaks_workload.monitor('interval="10s"'))
    assert found(facts) == set()
    assert found(facts.replace(cib=facts.cib.replace(operation_defaults={"timeout": "1ms"}))) >= {"monitor-timeout"}


def test_a_cluster_that_only_switches_off_is_told_of():
    only_off = breaks_fencing.prop("stonith-action", "off")
    assert found(examples.facts("three", only_off)) == {"fencing-stays-off"}


def test_a_device_with_ffsplit_needs_its_one_vote_written_down():
    assert found(examples.facts("device", examples.Change(conf=(breaks_ring.UNSAID,)))) == {"device-votes"}


RIGHT = {
    # The same guest with the agent's own schedule, which slows it down until it can be copied.
    "a-guest-that-writes-too-fast-is-pushed": examples.Change(
        cib=breaks_workload.BREAKS["migration-endless"][1].cib[:1],
        facts=breaks_workload.BREAKS["migration-endless"][1].facts,
    ),
    "a-remote-node-may-be-fenced": examples.Change(
        cib=(
            ('name="pcmk_host_list" value="n3"', 'name="pcmk_host_list" value="n3 far"'),
            ('uname="n3"/>', 'uname="n3"/><node id="far" uname="far" type="remote"/>'),
        )
    ),
    "devices-of-one-address-by-maps": examples.Change(
        cib=tuple((f'          <nvpair id="power-n{n}-plug" name="plug" value="{n}"/>\n', "") for n in (1, 2, 3))
    ),
    "devices-of-one-address-by-names": examples.Change(
        cib=tuple(
            change
            for n in (1, 2, 3)
            for change in (
                (f'          <nvpair id="power-n{n}-plug" name="plug" value="{n}"/>\n', ""),
                (f'name="pcmk_host_map" value="n{n}:{n}"', f'name="pcmk_host_list" value="n{n}"'),
            )
        )
    ),
    "settings-of-an-sbd-that-nobody-uses": examples.Change(
        fields={"sbd": {"SBD_WATCHDOG_TIMEOUT": "5"}, "sbd_header": {}}
    ),
    "timeouts-of-the-shell-agents-defaults": examples.Change(
        cib=(
            ('provider="kvmha" type="VirtualDomain"', 'provider="heartbeat" type="VirtualDomain"'),
            ('timeout="120s"', 'timeout="105s"'),
        )
    ),
}


@pytest.mark.parametrize("change", RIGHT.values(), ids=RIGHT)
def test_what_is_right_in_another_way_is_right(change):
    assert found(examples.facts("three", change)) == set()


def test_a_delay_that_was_laid_over_a_device_for_the_survivor_is_nothing_to_mend():
    first = '<instance_attributes id="fence-n2-instance_attributes">'
    laid = (
        '<instance_attributes id="fence-n2-kvmha-survivor" score="INFINITY">'
        '<nvpair id="fence-n2-kvmha-survivor-d" name="pcmk_delay_base" value="16s"/></instance_attributes>'
    )
    assert found(examples.facts("pair", examples.Change(cib=((first, laid + first),)))) == set()
    by_hand = (first, f'{first}<nvpair id="by-hand" name="pcmk_delay_base" value="16s"/>')
    assert found(examples.facts("pair", examples.Change(cib=(by_hand,)))) == {"priority-delay-short"}


@pytest.mark.parametrize("rule", [rule for rule in check.RULES if NODES in rule.needs], ids=lambda rule: rule.id)
def test_a_node_that_says_nothing_is_told_and_not_taken_for_well(rule):
    example, change, _, _ = BREAKS[rule.id]
    facts = examples.facts(example, change)
    silent = facts.replace(nodes=())
    report = check.check(silent, (rule,))
    said = [each for each in report.unknown if rule.id == each.code]
    assert said or report.findings
    assert check.check(silent.replace(source=DESCRIPTION), (rule,)).elsewhere == (rule.id,)


def test_a_guest_of_unknown_size_is_told():
    facts = examples.facts("three")
    facts = facts.replace(guests=tuple(guest.replace(memory_mib=None) for guest in facts.guests))
    report = check.check(facts)
    assert {each.subject for each in report.unknown} == {"web1", "web2"}
    assert report.findings == ()


@pytest.mark.parametrize(
    ("old", "new", "subject"),
    [
        pytest.param(
            "    <constraints>\n", "    <constraints>\n      <rsc_wish/>\n", "constraints/rsc_wish", id="part"
        ),
        pytest.param(
            '        <meta_attributes id="web1-meta_attributes">\n',
            '        <meta_attributes id="web1-at-night"><rule id="r" score="1"><date_expression id="d" operation="gt" '
            'start="2030-01-01"/></rule><nvpair id="n" name="priority" value="5"/></meta_attributes>\n'
            '        <meta_attributes id="web1-meta_attributes">\n',
            "web1",
            id="rule",
        ),
    ],
)
def test_what_the_cib_says_and_nobody_understands_is_told(old, new, subject):
    report = check.check(examples.facts("three", examples.Change(cib=((old, new),))))
    assert report.findings == ()
    assert [each.subject for each in report.unknown] == [subject]


def test_without_the_cib_its_rules_do_not_look_and_say_so():
    report = check.check(examples.facts("three").replace(cib=None, guests=()))
    assert "fencing-off" in [each.code for each in report.unknown if each.subject == "the CIB"]
    assert report.rules < len(check.RULES)
    assert report.recovery == ()


def test_without_corosync_conf_its_rules_do_not_look_and_say_so():
    report = check.check(examples.facts("three").replace(ring=None))
    assert "token-short" in [each.code for each in report.unknown if each.subject == RING]


def test_what_is_the_same_for_several_is_one_finding():
    rule = Rule(
        id="same", severity=check.NOTE, area="", looks_at="", why="",
        find=lambda _facts: (Problem(subject=name, said="it is", commands=(f"do {name}",)) for name in "ab"),
    )  # fmt: skip
    (finding,) = check.check(examples.facts("three"), (rule,)).findings
    assert finding.subjects == ("a", "b")
    assert finding.commands == ("do a", "do b")


def test_errors_come_first_and_are_what_an_apply_refuses():
    _, change, _, _ = BREAKS["fencing-off"]
    note = examples.Change(cib=change.cib, conf=(("    token_coefficient: 0\n", ""),))
    report = check.check(examples.facts("three", note))
    assert [finding.severity for finding in report.findings] == [check.ERROR, check.NOTE]
    assert [finding.code for finding in report.errors] == ["fencing-off"]


def chains(change: examples.Change, example: str = "three") -> dict[str, str]:
    return {finding.code: finding.chain for finding in check.check(examples.facts(example, change)).findings}


def test_a_timeout_that_pacemaker_cannot_read_is_named():
    change = breaks_workload.cib('id="web1-start" name="start" interval="0s" timeout="90s"',
                                 'id="web1-start" name="start" interval="0s" timeout="PT2M"')  # fmt: skip
    assert chains(change) == {"timeout-unset": "start timeout=PT2M, which Pacemaker cannot read"}
    readable = breaks_workload.cib('name="start" interval="0s" timeout="90s"',
                                   'name="start" interval="0s" timeout="90seconds"')  # fmt: skip
    assert chains(readable) == {}


@pytest.mark.parametrize(("value", "is_relied_on"), [("-1", True), ("auto", True), ("PT20S", True), ("0", False)])
def test_a_watchdog_timeout_that_is_none_is_twice_that_of_sbd(value, is_relied_on):
    change = breaks_fencing.cib('name="stonith-watchdog-timeout" value="20s"',
                                f'name="stonith-watchdog-timeout" value="{value}"')  # fmt: skip
    facts = examples.facts("watchdog", change)
    assert facts.watchdog_wait_s == (2 * facts.sbd.watchdog_s if is_relied_on else 0)
    assert ("fencing-none" in found(facts)) is not is_relied_on


@pytest.mark.parametrize(
    ("version", "is_serial"),
    [("2.1.5-a3f44794f94", True), ("2.1.7-5.el9-0f7f88312", False), ("3.0.0-2.fc41", False), ("3.0.0", False)],
)
def test_whether_nodes_are_fenced_together_depends_on_the_release(version, is_serial):
    facts = examples.facts("three", breaks_fencing.prop("dc-version", version))
    assert ("fencing-serial" in found(facts)) is is_serial


@pytest.mark.parametrize(
    ("version", "limit", "is_short"),
    [("2.1.5", "2m", True), ("2.1.8", "2m", False), ("2.1.5", "120s", False), ("3.0.0", "1m", False)],
)
def test_what_a_fence_device_is_given_is_read_as_the_release_does(version, limit, is_short):
    more = (breaks_fencing.prop("dc-version", version), breaks_fencing.prop("concurrent-fencing", "true"))
    option = breaks_fencing.option("fence-n1", "pcmk_reboot_timeout", limit)
    change = examples.Change(cib=(*option.cib, *(pair for each in more for pair in each.cib)))
    assert ("fencing-timeout" in found(examples.facts("three", change))) is is_short


@pytest.mark.parametrize(("bandwidth", "is_assumed"), [(None, True), (110.0, True), (50.0, False)])
def test_a_migration_that_is_too_slow_only_at_the_default_bandwidth_is_an_assumption(bandwidth, is_assumed):
    facts = examples.facts("three", breaks_workload.guest(memory_mib=8192, defined_memory_mib=8192))
    findings = check.check(facts.replace(bandwidth_mib_s=bandwidth)).findings
    assert {each.is_assumed for each in findings if each.code == "migrate-timeout"} == {is_assumed}


def test_fencing_that_is_switched_off_under_its_newer_name_is_found():
    assert found(examples.facts("three", breaks_fencing.prop("fencing-enabled", "false"))) == {"fencing-off"}


def test_settings_of_sbd_have_units():
    settings = {"SBD_WATCHDOG_TIMEOUT": "15s", "SBD_DELAY_START": "40s"}
    read = sbd_facts(settings, {})
    assert (read.watchdog_s, read.msgwait_s, read.delay_start_s) == (15.0, 30.0, 40.0)
    assert sbd_facts({"SBD_WATCHDOG_TIMEOUT": "1min", "SBD_DELAY_START": "no"}, {}).delay_start_s is None


def test_acpid_counts_as_well_as_logind():
    assert found(examples.facts("three", breaks_workload.fields(acpid_rule="/etc/acpi/events/powerbtn"))) == {
        "power-key"
    }


@pytest.mark.parametrize(("dirty", "is_endless"), [(50, False), (264, True), (2000, True)])
def test_a_guest_that_no_throttle_makes_movable_is_told_of(dirty, is_endless):
    change = examples.Change(
        cib=(breaks_workload.operation("web1", "migrate_to", 'interval="0s" timeout="5240s"'),),
        facts=breaks_workload.guest(memory_mib=65536, dirty_mib_s=float(dirty)).facts,
    )
    facts = examples.facts("three", change).replace(bandwidth_mib_s=252.0)
    assert ("migration-endless" in found(facts)) is is_endless


def test_a_monitor_that_had_a_remark_is_cleaned_up_before_maintenance_ends():
    """As Pacemaker 2.1.5 and 3.0.0 leave a replica whose peer was away for a moment: nobody looks after it any more."""
    on = breaks_workload.prop("maintenance-mode", "true")
    (found,) = check.check(examples.facts("three", on), properties.RULES).findings
    assert [line.partition("   #")[0] for line in found.by_hand] == ["pcs property set maintenance-mode=false"]
    remark = ("<status/>", breaks_workload.REMARK.format(190))
    (found,) = check.check(examples.facts("three", on.replace(cib=(*on.cib, remark))), properties.RULES).findings
    assert [line.partition("   #")[0] for line in found.by_hand] == [
        "kvmha guest start web1",
        "pcs property set maintenance-mode=false",
    ]


@pytest.mark.parametrize(("name", "value"), [("stonith_enabled", "true"), ("stonith-action", "OFF")])
def test_a_property_that_pacemaker_refuses_is_an_error(name, value):
    assert "property-invalid" in found(examples.facts("three", breaks_fencing.prop(name, value)))


@pytest.mark.parametrize(
    ("options", "name"),
    [("", "n1.example.org"), ("-W", "n1.example.org"), ("-n n1", "n1"), ("-v -nn1 -W", "n1"), ("-n x -Wn 'n1", "n1")],
)
def test_sbd_takes_the_name_of_its_node_from_its_options_or_from_the_host(options, name):
    assert node_name({"SBD_OPTS": options}, "n1.example.org") == name
