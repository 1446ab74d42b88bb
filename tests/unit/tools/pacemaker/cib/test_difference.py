"""The wanted and the live configuration side by side: whose doing a difference is, and that it can be made to go."""

from __future__ import annotations

import pytest

from kvmha.cluster.description import cluster_yaml, crmsh_commands, pcs_commands, render
from kvmha.features.apply import apply_plan, difference_commands
from kvmha.host import Host
from kvmha.policy.cluster.secret_names import HIDDEN
from kvmha.store import blocks
from kvmha.tools.pacemaker import cib, pcs
from kvmha.tools.pacemaker.cib import (
    configuration_items,
    difference,
    editor,
    fence_delay,
    kept_stopped,
    merge,
)

EXAMPLES = ("two-node", "two-node-qdevice", "three-node", "stretched-pair")

YAML = """\
cluster: demo
nodes:
  - {name: n1, addresses: [10.0.0.1], fencing: {agent: fence_ipmilan, options: {ip: 10.0.9.1, password: geheim-1}}}
  - {name: n2, addresses: [10.0.0.2], fencing: {agent: fence_ipmilan, options: {ip: 10.0.9.2, password: geheim-2}}}
guests:
  - {name: web1, config: /etc/web1.xml, prefers: n1, options: {migration_transport: tcp, migration_speed: 50}}
  - {name: web2, config: /etc/web2.xml, prefers: n2, options: {migration_transport: tcp}}
floating_ips:
  - {name: vip, ip: 10.0.0.9, cidr_netmask: 24, nic: br0, follows: web1}
"""


class Story:
    """A cluster in memory: described, applied, changed by hand, described anew."""

    def __init__(self, text=YAML):
        self.text = text
        self.root = cib.parse_tree(apply_plan.EMPTY_CIB)

    @property
    def wanted(self):
        return apply_plan.render_wanted(cluster_yaml.parse(self.text, "cluster.yaml"))

    @property
    def live(self):
        return cib.parse(cib.format_tree(self.root))

    def compare(self, *overwrite):
        return difference.compare(self.wanted.cib(), self.live, overwrite)

    def apply(self, *overwrite):
        found = self.compare(*overwrite)
        apply_plan.apply_differences(self.root, self.wanted, found, found.to_do())
        return self

    def describe(self, old, new):
        assert old in self.text
        self.text = self.text.replace(old, new)
        return self

    def by_hand(self, name, tag, key, value):
        editor.set_value(self.root, editor.find_element(self.root, name), tag, key, value)
        return self

    def open(self, *overwrite):
        return {each.item.id: each.act for each in self.compare(*overwrite).to_do()}

    def kept(self):
        return {each.item.id: [change.field for change in each.kept] for each in self.compare().by_hand()}


@pytest.fixture
def story():
    return Story().apply()


@pytest.mark.parametrize("example", EXAMPLES)
def test_every_example_applied_to_nothing_is_what_it_says(example, checkout):
    wanted = apply_plan.render_wanted(cluster_yaml.read(Host(), f"{checkout}/cluster-templates/{example}/cluster.yaml"))
    root = cib.parse_tree(apply_plan.EMPTY_CIB)
    first = difference.compare(wanted.cib(), cib.parse(apply_plan.EMPTY_CIB))
    apply_plan.apply_differences(root, wanted, first, first.to_do())
    again = difference.compare(wanted.cib(), cib.parse(cib.format_tree(root)))
    assert (again.differences, again.was_applied) == ((), True)
    assert difference.REMOVE not in {each.act for each in first.differences}


def test_a_second_application_has_nothing_to_do(story):
    before = cib.format_tree(story.root)
    story.apply()
    assert cib.format_tree(story.root) == before


def test_a_changed_description_is_followed(story):
    story.describe("migration_speed: 50", "migration_speed: 90").describe("10.0.0.9", "10.0.0.8")
    assert story.open() == {"web1": "change", "vip": "change"}
    story.apply()
    assert story.live.resource("web1").params["migration_speed"] == "90"
    assert story.live.resource("vip").params["ip"] == "10.0.0.8"
    assert story.open() == {}


def test_what_is_no_longer_described_goes_with_its_constraints(story):
    story.describe("floating_ips:\n", "").describe(
        "  - {name: vip, ip: 10.0.0.9, cidr_netmask: 24, nic: br0, follows: web1}\n", ""
    )
    found = story.open()
    assert found.pop("vip") == "remove"
    assert found
    assert set(found.values()) == {"remove"}
    story.apply()
    assert story.live.resource("vip") is None
    assert "vip" not in cib.format_tree(story.root).replace(blocks.APPLIED.place, "")


THIRD = """\
  - {name: n3, addresses: [10.0.0.3], fencing: {agent: fence_ipmilan, options: {ip: 10.0.9.3, password: geheim-3}}}
guests:
"""


def test_whoever_goes_before_the_fence_devices_follows_the_guests(story):
    """Two nodes have no such order: each has the device of the other, which stays there."""
    assert not [each for each in story.live.orders if each.sets]
    story = Story(YAML.replace("guests:\n", THIRD)).apply()
    (order,) = [each for each in story.live.orders if each.sets]
    assert [group.resources for group in order.sets] == [("web1", "web2"), ("fence-n1", "fence-n2", "fence-n3")]
    story.describe(
        "  - {name: web2, config: /etc/web2.xml, prefers: n2, options: {migration_transport: tcp}}\n",
        "  - {name: db1, config: /etc/db1.xml}\n",
    )
    assert story.open()[order.id] == "change"
    shown = {
        flavour: [
            line
            for line in difference_commands.command_lines(
                story.compare().to_do(), story.wanted.cib(), story.live, flavour
            )
            if "fence-n1" in line
        ]
        for flavour in difference_commands.FLAVOURS
    }
    assert shown == {
        "pcs": [
            "pcs constraint order set web1 db1 action=start sequential=false "
            "set fence-n1 fence-n2 fence-n3 action=start sequential=false "
            f"setoptions kind=Optional symmetrical=false id={order.id}"
        ],
        "crmsh": [
            f"crm configure order {order.id} Optional: '(' web1:start db1:start ')' "
            "'(' fence-n1:start fence-n2:start fence-n3:start ')' symmetrical=false"
        ],
    }
    story.apply()
    assert "web2" not in cib.format_tree(story.root).replace(blocks.APPLIED.place, "")
    assert story.open() == {}


def test_a_value_changed_by_hand_is_shown_and_kept(story):
    story.by_hand("web1", "instance_attributes", "migration_speed", "10")
    assert (story.open(), story.kept()) == ({}, {"web1": ["params.migration_speed"]})
    story.apply()
    assert story.live.resource("web1").params["migration_speed"] == "10"
    # It stays known as made by hand, also when the description goes on to say something else.
    story.describe("migration_speed: 50", "migration_speed: 60").apply()
    assert (story.live.resource("web1").params["migration_speed"], story.open()) == ("10", {})
    assert story.kept() == {"web1": ["params.migration_speed"]}


def test_it_gives_way_when_that_is_asked_for_by_name_or_for_all(story):
    for asked in ("web1", difference.ALL):
        story.by_hand("web1", "instance_attributes", "migration_speed", "10")
        assert story.open("web2") == {}
        story.apply(asked)
        assert story.live.resource("web1").params["migration_speed"] == "50"
    assert (story.open(), story.kept()) == ({}, {})


def test_the_rest_of_a_thing_that_was_changed_by_hand_follows_the_description(story):
    story.by_hand("web1", "instance_attributes", "migration_speed", "10")
    story.describe("config: /etc/web1.xml", "config: /etc/new.xml").apply()
    params = story.live.resource("web1").params
    assert (params["config"], params["migration_speed"]) == ("/etc/new.xml", "10")


def test_what_somebody_took_away_stays_away(story):
    editor.remove(editor.find_element(story.root, "web2"))
    for each in [each for each in story.root.iter("rsc_location") if each.get("rsc") == "web2"]:
        editor.remove(each)
    assert story.open() == {}
    assert "web2" in story.kept()
    story.apply()
    assert story.live.resource("web2") is None
    story.apply(difference.ALL)
    assert story.live.resource("web2") is not None


def test_what_somebody_added_stays(story):
    story.by_hand("web1", "meta_attributes", "is-managed", "false")
    constraints = editor.find_or_add_section(story.root, "constraints")
    constraints.append(story.root.makeelement(
        "rsc_location", {"id": "cli-ban-web1", "rsc": "web1", "node": "n2", "score": "-INFINITY"}
    ))  # fmt: skip
    assert story.open() == {}
    assert set(story.kept()) == {"web1", "cli-ban-web1"}
    story.apply()
    assert story.live.resource("web1").meta["is-managed"] == "false"
    assert "cli-ban-web1" in [each.id for each in story.live.locations]


def test_a_constraint_of_somebody_elses_cannot_outlive_what_it_speaks_of(story):
    constraints = editor.find_or_add_section(story.root, "constraints")
    constraints.append(story.root.makeelement(
        "rsc_location", {"id": "cli-ban-web2", "rsc": "web2", "node": "n1", "score": "-INFINITY"}
    ))  # fmt: skip
    line = "  - {name: web2, config: /etc/web2.xml, prefers: n2, options: {migration_transport: tcp}}\n"
    story.describe(line, "")
    assert story.open()["cli-ban-web2"] == "remove"
    story.apply()
    assert story.live.resource("web2") is None


def test_a_cluster_that_was_never_applied_gets_what_it_lacks_and_keeps_what_it_has():
    made = Story().apply()
    editor.remove(editor.find_element(made.root, blocks.APPLIED.place))
    made.by_hand("web1", "instance_attributes", "migration_speed", "10")
    editor.remove(editor.find_element(made.root, "vip-with-web1"))
    assert not made.compare().was_applied
    assert (made.open(), made.kept()) == ({"vip-with-web1": "make"}, {"web1": ["params.migration_speed"]})


def test_a_constraint_under_another_id_is_the_same_constraint(story):
    editor.find_element(story.root, "vip-with-web1").set("id", "colocation-vip-web1-INFINITY")
    assert (story.open(), story.kept()) == ({}, {})


@pytest.mark.parametrize(
    ("field", "left", "right", "is_same"),
    [
        ("op monitor.timeout", "30s", "30", True), ("op monitor.timeout", "30s", "31s", False),
        ("meta.failure-timeout", "10min", "600s", True), ("score", "inf", "INFINITY", True),
        ("score", "-inf", "-INFINITY", True), ("score", "-inf", "INFINITY", False), ("score", "+5", "5", True),
        ("stonith-enabled", "1", "true", True), ("params.config", "30s", "30", False),
        ("params.lanplus", "1", "true", True), ("params.lanplus", "0", "true", False),
        ("params.lvs_support", "on", "true", True), ("params.plug", "01", "1", False),
        ("params.power_wait", "5", "05.0", True), ("params.power_wait", "5", "5.5", False),
        ("params.pcmk_off_timeout", "2min", "120", True), ("params.pcmk_host_list", "n1 n2", "n2,n1", True),
        ("params.pcmk_delay_base", "n1:5s;n2:0", "n2:0s n1:5", True), ("params.pcmk_delay_base", "n1:5", "n2:5", False),
        ("meta.resource-stickiness", "inf", "INFINITY", True),
        ("params.ip", "FD00:0::64", "fd00::64", True), ("params.ip", "fd00::64", "fd00::65", False),
        ("attributes.has-devices", "03:00.0", "0000:03:00.0", True),
        ("attributes.has-devices", "03:00.0", "0000:04:00.0", False),
    ],
)  # fmt: skip
def test_values_that_mean_the_same(field, left, right, is_same):
    assert configuration_items.is_same_value(field, left, right) is is_same


def test_what_the_cluster_notes_by_itself_is_no_difference(story):
    for name in configuration_items.SET_BY_CLUSTER:
        editor.set_value(
            story.root, editor.find_or_add_section(story.root, "crm_config"), "cluster_property_set", name, "x"
        )
    assert (story.open(), story.kept()) == ({}, {})


def test_what_is_laid_over_a_fence_device_for_the_survivor_is_no_difference_and_outlives_a_change(checkout):
    wanted = render.render_cib(cluster_yaml.read(Host(), f"{checkout}/cluster-templates/two-node/cluster.yaml"))
    live = cib.parse_tree(wanted)
    fence_delay.set_delays(live, {"fence-n2": "n2:9s"})
    found = difference.compare(cib.parse(wanted), cib.parse(cib.format_tree(live)))
    assert (found.to_do(), found.by_hand(), found.unread) == ((), (), ())
    other = wanted.replace('value="10.77.9.12"', 'value="10.77.9.99"')
    changes = difference.compare(cib.parse(other), cib.parse(cib.format_tree(live)), ("all",)).to_do()
    assert [each.item.id for each in changes] == ["fence-n2"]
    merge.merge_differences(live, cib.parse_tree(other), changes)
    device = cib.parse(cib.format_tree(live)).resource("fence-n2")
    assert (device.params["ip"], dict(device.steering)) == ("10.77.9.99", {"pcmk_delay_base": "n2:9s"})


def test_an_operation_is_changed_field_by_field(story):
    monitor = next(each for each in editor.find_element(story.root, "web1").iter("op") if each.get("name") == "monitor")
    monitor.set("timeout", "77s")
    monitor.set("on-fail", "block")
    assert story.kept() == {"web1": ["op monitor.timeout", "op monitor.on-fail"]}
    story.describe("config: /etc/web1.xml", "config: /etc/new.xml").apply()
    assert (monitor.get("timeout"), monitor.get("on-fail")) == ("77s", "block")
    story.apply("web1")
    (op,) = [each for each in story.live.resource("web1").operations if each.name == "monitor"]
    assert (op.timeout == "77s", op.on_fail) == (False, "")


def test_a_spoiled_record_counts_as_none(story):
    pair = next(each for each in editor.find_element(story.root, blocks.APPLIED.place).iter("nvpair"))
    pair.set("value", "no record")
    assert not story.compare().was_applied
    assert story.open() == {}


def test_a_guest_that_was_stopped_is_no_difference_and_stays_stopped_whatever_is_overwritten(story):
    story.by_hand("web1", "meta_attributes", "target-role", "Stopped")
    assert (story.open(), story.kept()) == ({}, {})
    story.apply(difference.ALL)
    assert story.live.resource("web1").meta["target-role"] == "Stopped"


def test_a_guest_whose_disks_are_half_restored_stays_stopped(story):
    kept_stopped.stop_resources(story.root, ["web2"], note="vda")
    story.apply()
    assert story.live.resource("web2").meta["target-role"] == "Stopped"


def test_a_resource_that_is_about_to_go_and_is_described_again_runs_again(story):
    kept_stopped.stop_resources(story.root, ["web2"])
    assert (story.live.resource("web2").meta["target-role"], story.open(), story.kept()) == ("Stopped", {}, {})
    story.apply()
    assert "target-role" not in story.live.resource("web2").meta


@pytest.mark.parametrize("flavour", list(difference_commands.FLAVOURS))
def test_commands_never_show_a_password(story, flavour):
    story.describe("geheim-1", "geheim-3")
    changed = story.compare()
    made = Story().compare()
    live = cib.parse(apply_plan.EMPTY_CIB)
    lines = difference_commands.command_lines(changed.to_do(), story.wanted.cib(), story.live, flavour)
    lines += difference_commands.command_lines(made.to_do(), story.wanted.cib(), live, flavour)
    assert not [line for line in lines if "geheim" in line]
    assert [line for line in lines if "fence-n1" in line and HIDDEN in line]
    assert all(change.is_secret for each in changed.to_do() for change in each.fields)


def test_the_token_of_corosync_is_no_secret(story):
    assert difference_commands._format_command(pcs.totem_argv({"token": "1300"})).endswith("token=1300")


def test_commands_for_a_change_in_the_words_of_both_tools(story):
    story.describe("migration_speed: 50", "migration_speed: 90")
    found = {
        flavour: difference_commands.command_lines(story.compare().to_do(), story.wanted.cib(), story.live, flavour)
        for flavour in difference_commands.FLAVOURS
    }
    assert found == {
        "pcs": ["pcs resource update web1 migration_speed=90"],
        "crmsh": ["crm resource param web1 set migration_speed 90"],
    }


def test_commands_for_the_times_of_operations(story):
    """crmsh changes an operation that is the only one of its name, and leaves the rest to its editor."""
    story.apply()
    story.describe("prefers: n2,", "prefers: n2, shutdown_time: 300,")
    told = {
        flavour: difference_commands.command_lines(story.compare().to_do(), story.wanted.cib(), story.live, flavour)
        for flavour in difference_commands.FLAVOURS
    }
    assert told == {
        "pcs": ["pcs resource update web2 op stop interval=0s timeout=330s"],
        "crmsh": ["crm configure set web2.stop.timeout 330s"],
    }
    story.describe("prefers: n2,", 'prefers: n2, service: {probe: "tcp://10.0.0.8:80"},')
    (line,) = difference_commands.command_lines(story.compare().to_do(), story.wanted.cib(), story.live, "crmsh")
    assert line.startswith("#")


def test_what_kvmha_notes_of_a_node_is_nobodys_wish(story):
    nodes = editor.find_or_add_section(story.root, "nodes")
    node = nodes.makeelement("node", {"id": "1", "uname": "n1"})
    nodes.append(node)
    values = {"kvmha-fence-proof": "[]", "rack": "4"}
    editor.add_block(story.root, node, "instance_attributes", "n1-notes", "INFINITY", values)
    fields = configuration_items.items(story.live)["node n1"].fields
    assert [name for name in fields if name.startswith("attributes.")] == ["attributes.rack"]


def test_pcs_is_forced_to_take_milliseconds_and_nothing_else():
    assert pcs_commands.properties({"transition-delay": "100ms", "migration-limit": "2", "dc-deadtime": None}) == [
        ("pcs", "property", "set", "migration-limit=2", "dc-deadtime="),
        ("pcs", "property", "set", "--force", "transition-delay=100ms"),
    ]


def test_pcs_has_its_own_word_for_all_that_is_changed_of_a_fence_device():
    """Version 0.12 takes no other: "This command does not accept stonith resources"."""
    changed = pcs_commands.update("fence-n1", {"ip": "x"}, {"priority": "1"}, {}, is_fence_device=True)
    assert changed is not None
    changed += pcs_commands.operation("fence-n1", "monitor", {"timeout": "9s"}, alike=1, is_fence_device=True)
    changed += pcs_commands.remove_operation("fence-n1-start-interval-0s", is_fence_device=True)
    assert [argv[1:3] for argv in changed] == [
        ("stonith", "update"), ("stonith", "meta"), ("stonith", "update"), ("stonith", "op"),
    ]  # fmt: skip
    assert pcs_commands.update("fence-n1", {}, {}, {"cpu": "1"}, is_fence_device=True) is None


def test_crmsh_tells_the_parameters_of_an_operation_from_its_attributes():
    monitor = cib.Operation(name="monitor", interval="60s", options={"OCF_CHECK_LEVEL": "20", "start-delay": "5s"})
    (argv,) = crmsh_commands.create(cib.Resource(id="web1", agent="ocf:kvmha:VirtualDomain", operations=(monitor,)))
    assert argv[5:] == ("op", "monitor", "interval=60s", "start-delay=5s", "op_params", "OCF_CHECK_LEVEL=20")


@pytest.mark.parametrize(("applied", "described"), [("true", "yes"), ("true", "On"), ("false", "no")])
def test_another_spelling_of_a_boolean_changes_nothing_and_a_later_change_is_followed(applied, described):
    """d10af15 wrote true for each yes of YAML."""
    story = Story(YAML.replace("follows: web1", f"options: {{noprefixroute: {applied}}}")).apply()
    story.describe(f"noprefixroute: {applied}", f"noprefixroute: {described}")
    assert story.open() == story.kept() == {}
    story.apply().describe(f"noprefixroute: {described}", f"noprefixroute: {'no' if applied == 'true' else 'yes'}")
    assert (story.open(), story.kept()) == ({"vip": difference.CHANGE}, {})


@pytest.mark.parametrize("name", ["pcmk_reboot_action", "password", "username"])
def test_off_is_not_false_where_it_is_a_word(name):
    assert not configuration_items.is_same_value(f"params.{name}", "false", "off")
