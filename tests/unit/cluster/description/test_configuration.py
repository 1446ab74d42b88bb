"""What goes into the CIB: what follows from a description, and what holds of every configuration."""

from __future__ import annotations

import itertools

import pytest

from kvmha.cluster.description import cluster_yaml, configuration, render
from kvmha.host import Host
from kvmha.policy import timing
from kvmha.policy.cluster.cluster_snapshot import Node
from kvmha.policy.placement import node_attributes
from kvmha.resources.drbd import DRBD
from kvmha.resources.floating_ip import FloatingIP
from kvmha.resources.virtual_domain import VirtualDomain
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Colocation, Location, Ticket
from tests.cluster_templates import TEMPLATES

NODES = "nodes: [{name: n1, addresses: [10.0.0.1]%s}, {name: n2, addresses: [10.0.0.2]%s}%s]\n"
FENCED = ", fencing: {agent: fence_ipmilan}"
THIRD = ", {name: n3, addresses: [10.0.0.3], fencing: {agent: fence_ipmilan}}"
PAIR = "cluster: demo\n" + NODES % (FENCED, FENCED, "")
TRIO = "cluster: demo\n" + NODES % (FENCED, FENCED, THIRD)
DEVICE = "quorum: {device: {host: q}}\n"


def made(text: str) -> configuration.Configuration:
    return configuration.build_configuration(cluster_yaml.parse(text, "cluster.yaml"))


def properties(text: str) -> dict[str, str]:
    return {setting.name: setting.value for setting in made(text).properties}


def part(text: str, name: str) -> configuration.parts.Part:
    return next(part for part in made(text).parts if part.primitive.id == name)


@pytest.fixture(params=TEMPLATES)
def example(request, checkout) -> configuration.Configuration:
    """Return what each example makes."""
    return configuration.build_configuration(
        cluster_yaml.read(Host(), f"{checkout}/cluster-templates/{request.param}/cluster.yaml")
    )


def test_every_id_is_there_once(example):
    ids = [part.primitive.id for part in example.parts]
    ids += [part.clone.id for part in example.parts if part.clone]
    ids += [constraint.id for constraint in example.constraints]
    ids += [level.id for level in example.levels] + [alert.id for alert in example.alerts]
    ids += [recipient.id for alert in example.alerts for recipient in alert.recipients]
    assert len(ids) == len(set(ids))


def test_a_part_refers_to_nothing_after_it(example):
    known: set[str] = set()
    for part in example.parts:
        known |= {part.primitive.id, *({part.clone.id} if part.clone else ())}
        for constraint in part.constraints:
            named = {value for name, value in zip(constraint._fields, constraint._values())
                     if name in ("resource", "with_resource", "first", "then")}  # fmt: skip
            assert named <= {*known, ""}, constraint


@pytest.mark.parametrize("name", TEMPLATES)
def test_the_xml_says_all_that_the_records_say(checkout, name):
    wanted = cluster_yaml.read(Host(), f"{checkout}/cluster-templates/{name}/cluster.yaml")
    ours = configuration.build_configuration(wanted)
    read = cib.parse(render.render_cib(wanted))
    constraints = (*read.locations, *read.colocations, *read.orders, *read.tickets)
    assert {each.id: each for each in constraints} == {each.id: each for each in ours.constraints}
    assert (read.nodes, read.levels, read.alerts, read.unread) == (ours.nodes, ours.levels, ours.alerts, ())
    # What stands in another, and the ids of operations, follow from the place.
    resources = [
        each.replace(parent="", children=(), operations=tuple(op.replace(id="") for op in each.operations))
        for each in read.walk()
    ]
    assert resources == [each for part in ours.parts for each in (part.clone, part.primitive) if each]


def test_every_operation_has_a_timeout_and_monitors_do_not_share_an_interval(example):
    for part in example.parts:
        operations = part.primitive.operations
        assert all(operation.timeout.endswith("s") and operation.timeout[:-1].isdigit() for operation in operations)
        keys = [(operation.name, operation.interval) for operation in operations]
        assert len(keys) == len(set(keys))
        assert "monitor" in dict(keys)


def test_no_operation_gets_less_time_than_its_agent_advises(example):
    """crmsh 5 warns about each that does. The monitor of a guest's service has the time that its description gives."""
    advised = {
        (f"ocf:kvmha:{agent.__name__}", action.name): action.timeout
        for agent in (DRBD, FloatingIP, VirtualDomain)
        for action in agent.actions
        if not action.depth
    }
    ours = [part.primitive for part in example.parts if part.primitive.agent.startswith("ocf:kvmha:")]
    assert ours
    short = []
    for primitive in ours:
        for operation in primitive.operations:
            wanted = advised[primitive.agent, operation.name]
            if "OCF_CHECK_LEVEL" not in operation.options and int(operation.timeout[:-1]) < wanted:
                short.append(f"{primitive.id}: {operation.name} {operation.timeout} of {wanted}s")
    assert not short


def test_every_setting_has_its_reason(example):
    assert all(setting.why for setting in (*example.properties, *example.resource_defaults))


def test_an_operators_own_value_takes_the_place_of_ours():
    settings = made(PAIR + "properties: {no-quorum-policy: stop, stop-all-resources: no}\n").properties
    assert [setting.value for setting in settings if setting.name == "no-quorum-policy"] == ["stop"]
    assert {setting.name: setting.value for setting in settings}["stop-all-resources"] == "no"


@pytest.mark.parametrize(
    ("options", "argument"),
    [
        ("ip: 192.0.2.9", None),
        ("ip: 192.0.2.9, port: 1", "none"),
        ("ip: 192.0.2.9, plug: 1", "none"),
        ("ip: 192.0.2.9, port: 1, pcmk_host_argument: port", "port"),
    ],
)
def test_a_device_with_an_outlet_of_its_own_is_told_no_other(options, argument):
    """Pacemaker 3.0.1 says plug=NODE beside port=1, and a fence agent takes both for one option."""
    text = PAIR.replace("agent: fence_ipmilan", f"agent: fence_ipmilan, options: {{{options}}}", 1)
    device = next(part.primitive for part in made(text).parts if part.primitive.agent.startswith("stonith:"))
    assert device.params.get("pcmk_host_argument") == argument


def test_a_pair_has_a_favourite_and_clusters_that_can_vote_have_none():
    assert properties(PAIR)["priority-fencing-delay"] == "4s"
    assert part(PAIR, "fence-n1").primitive.params["pcmk_delay_base"] == "n1:2s"
    assert "pcmk_delay_base" not in part(PAIR, "fence-n2").primitive.params
    for text in (TRIO, PAIR + DEVICE, PAIR + "timing: {fencing_delay: 0}\n"):
        assert "priority-fencing-delay" not in properties(text)
        assert "pcmk_delay_base" not in part(text, "fence-n1").primitive.params


def test_the_delay_is_said_with_its_node_because_pacemaker_logs_an_error_for_a_bare_time():
    # fenced_commands.c of 2.1.2 to 3.0.1: "pcmk_delay_base: empty value in mapping" for each word without a colon.
    for device, level in (("fence-n1", 3), ("fence-sbd", 1)):
        text = (
            PAIR.replace("fence_ipmilan", "fence_ipmilan, level: 2") + f"sbd: {{devices: [/dev/sdx], level: {level}}}\n"
        )
        words = part(text, device).primitive.params["pcmk_delay_base"].split(";")
        assert all(word.partition(":")[0] in ("n1", "n2") and word.endswith("s") for word in words), words


def test_a_node_whose_name_begins_with_the_other_ones_keeps_its_own_delay():
    # The same code compares as many letters as the mapping has, and takes the first that fits: n1 would stand for n12.
    text = PAIR.replace("n2", "n12").replace("fence_ipmilan", "fence_ipmilan, level: 2")
    text += "sbd: {devices: [/dev/sdx], level: 1}\n"
    assert part(text, "fence-sbd").primitive.params["pcmk_delay_base"] == "n12:0s;n1:2s"


def test_a_delay_that_the_operator_gave_stays():
    text = PAIR.replace("agent: fence_ipmilan", "agent: fence_ipmilan, options: {pcmk_delay_base: 9s}", 1)
    assert part(text, "fence-n1").primitive.params["pcmk_delay_base"] == "9s"


def test_a_timeout_for_off_stays_beside_that_of_the_watchdog():
    text = TRIO.replace("agent: fence_ipmilan", "agent: fence_ipmilan, options: {pcmk_off_timeout: 99s}", 1)
    params = part(text + "sbd: {watchdog_timeout: 20}\n", "fence-n1").primitive.params
    assert (params["pcmk_reboot_timeout"], params["pcmk_off_timeout"]) == ("200s", "99s")


def test_a_device_for_each_node_needs_no_levels():
    assert made(TRIO).levels == ()


def test_devices_of_one_level_act_together_and_levels_one_after_the_other():
    devices = "[{agent: fence_ipmilan}, {agent: fence_apc, level: 2}, {agent: fence_apc, level: 2, name: pdu}]"
    text = PAIR.replace("{agent: fence_ipmilan}", devices, 1)
    assert [(level.target, level.index, level.devices) for level in made(text).levels] == [
        ("n1", "1", ("fence-n1",)), ("n1", "2", ("fence-n1-2", "pdu")), ("n2", "1", ("fence-n2",)),
    ]  # fmt: skip


def test_a_poison_pill_comes_last_and_has_the_time_it_needs():
    text = PAIR + "sbd: {devices: [/dev/sdx, /dev/sdy, /dev/sdz], watchdog_timeout: 30}\n"
    assert [(level.index, level.devices) for level in made(text).levels] == [
        ("1", ("fence-n1",)), ("2", ("fence-sbd",)), ("1", ("fence-n2",)), ("2", ("fence-sbd",)),
    ]  # fmt: skip
    params = part(text, "fence-sbd").primitive.params
    assert params["devices"] == "/dev/sdx,/dev/sdy,/dev/sdz"
    assert "pcmk_delay_base" not in params, "the controller has waited already"
    # msgwait is twice the watchdog's time.
    assert int(params["pcmk_reboot_timeout"][:-1]) > 60 * 1.2
    assert int(properties(text)["stonith-timeout"][:-1]) > 60 * 1.2


def test_a_poison_pill_by_itself_needs_no_level():
    text = PAIR.replace(FENCED, "") + "sbd: {devices: [/dev/sdx]}\n"
    assert [part.primitive.id for part in made(text).parts] == ["fence-sbd"]
    assert made(text).levels == ()


def test_a_watchdog_alone_is_no_resource_but_a_time_and_a_level():
    text = TRIO + "sbd: {watchdog_timeout: 7}\n"
    assert properties(text)["stonith-watchdog-timeout"] == "14s"
    assert {level.devices for level in made(text).levels if level.index == "2"} == {("watchdog",)}
    assert "fence-sbd" not in [part.primitive.id for part in made(text).parts]


def test_the_watchdog_has_its_turn_before_pacemaker_gives_up():
    # fenced_remote.c relies on it only within 1.2 times stonith-timeout, which is 60 s where nothing is set.
    sbd = "sbd: {watchdog_timeout: 5}\n"
    assert "stonith-timeout" not in properties(TRIO + sbd)
    slow = TRIO.replace("fence_ipmilan", "fence_ipmilan, options: {pcmk_reboot_timeout: 180}", 1) + sbd
    assert properties(slow)["stonith-timeout"] == "180s"
    assert "pcmk_reboot_timeout" not in part(TRIO + sbd, "fence-n1").primitive.params
    devices = "[{agent: fence_ipmilan}, {agent: fence_apc, level: 2}]"
    two = TRIO.replace("{agent: fence_ipmilan}", devices, 1) + sbd
    assert properties(two)["stonith-timeout"] == "120s"
    assert part(two, "fence-n1-2").primitive.params["pcmk_reboot_timeout"] == "60s"


def test_the_wait_for_the_watchdog_is_within_what_pacemaker_gives_all_of_a_fencing():
    # Before 2.1.6 that is 1.2 times what the devices are given: a device that hangs for all of its time, and then 40 s.
    text = TRIO + "sbd: {watchdog_timeout: 20}\n"
    given = int(part(text, "fence-n1").primitive.params["pcmk_reboot_timeout"][:-1])
    assert given + 40 <= 1.2 * given
    assert properties(text)["stonith-timeout"] == f"{given}s"


GUEST = TRIO + "guests:\n  - {name: web1, config: /x.xml%s}\n  - {name: web2, config: /y.xml}\n"


def test_what_a_node_has_for_guests_by_name_are_attributes_of_it():
    message = "networks: [br0, lan], devices: ['0000:03:00.0'], storage: [/srv/guests, /dev/vg0], cpu: [aes]"
    other = "networks: [br0], devices: [], storage: [/srv/guests], cpu: []"
    text = PAIR.replace("{name: n1,", f"{{name: n1, {message},").replace("{name: n2,", f"{{name: n2, {other},")
    first, second = made(f"{text}hosts: {{hugepages: 1024}}\n").nodes
    pages = {"huge-pages": "2048:2048"}
    assert first.attributes == {
        "has-networks": "br0,lan", "has-devices": "0000:03:00.0", "has-storage": "/srv/guests,/dev/vg0",
        "has-cpu": "aes", **pages,
    }  # fmt: skip
    assert second.attributes == {
        "has-networks": "br0", "has-devices": "none", "has-storage": "/srv/guests", "has-cpu": "none", **pages
    }  # fmt: skip
    assert made(PAIR).nodes[0].attributes == {}
    assert made(f"{PAIR}hosts: {{hugepages: 0}}\n").nodes[0].attributes == {"huge-pages": "none"}
    # What is written is what placement reads.
    node = Node(name="n1", attributes=first.attributes)
    assert {kind: node_attributes.parse_attribute_names(node, kind) for kind in node_attributes.ATTRIBUTES} == {
        "network": ("br0", "lan"), "device": ("0000:03:00.0",), "storage": ("/srv/guests", "/dev/vg0"),
        "cpu-feature": ("aes",), "huge-pages": ("2048:2048",),
    }  # fmt: skip
    assert (
        node_attributes.parse_attribute_names(Node(name="n2", attributes=second.attributes), node_attributes.DEVICE)
        == ()
    )


@pytest.mark.parametrize("name", ["br 0", "a,b", "", "$(id)", "'x'"])
def test_a_name_that_an_attribute_would_take_apart_is_refused(name):
    with pytest.raises(cluster_yaml.DescriptionError, match="networks"):
        made(PAIR.replace("{name: n1,", f'{{name: n1, networks: ["{name}"],'))


def test_timeouts_follow_the_guest():
    small, large = (part(GUEST % more, "web1").primitive.operations for more in (", memory: 1024", ", memory: 262144"))
    wanted = timing.least_guest_timeouts(memory_mib=262144, bandwidth_mib_s=110, shutdown_s=60, at_once=2).round_up()
    assert {each.name: each.timeout for each in large}["migrate_to"] == f"{wanted.migrate_to}s"
    assert {each.name: each.timeout for each in small}["migrate_to"] != f"{wanted.migrate_to}s"


def test_a_guest_that_may_not_move_says_so():
    assert part(GUEST % ", migrate: no", "web1").primitive.meta["allow-migrate"] == "false"
    assert part(GUEST % "", "web1").primitive.meta["allow-migrate"] == "true"


def test_a_guests_own_options_win_over_its_fields():
    found = part(GUEST % ", options: {migration_transport: ssh}", "web1").primitive.params
    assert found == {"config": "/x.xml", "migration_transport": "ssh"}


def test_guests_move_over_the_network_that_is_theirs():
    text = GUEST.replace("[10.0.0.1]", "[10.0.0.1], migration_address: 10.1.0.1").replace(
        "[10.0.0.2]", "[10.0.0.2], migration_address: 10.1.0.2").replace(
        "[10.0.0.3]", "[10.0.0.3], migration_address: 10.1.0.3")  # fmt: skip
    assert part(text % "", "web1").primitive.params["migration_network_suffix"] == "-mig"
    assert "migration_network_suffix" not in part(GUEST % "", "web1").primitive.params


@pytest.mark.parametrize(
    ("probe", "parameter"),
    [
        pytest.param("tcp://10.0.0.9:22", "service_probe", id="an address is asked by the agent"),
        pytest.param("/usr/local/bin/ask", "monitor_scripts", id="a command is taken as it is"),
    ],
)
def test_a_guests_service_is_asked_by_its_deep_monitor(probe, parameter):
    found = part(GUEST % f', service: {{probe: "{probe}", interval: 30, timeout: 5}}', "web1").primitive
    assert found.params[parameter] == probe
    assert len(found.params.keys() & {"service_probe", "monitor_scripts"}) == 1
    deep = [operation for operation in found.operations if operation.options]
    assert [(each.name, each.interval, each.timeout, each.options) for each in deep] == [
        ("monitor", "30s", "15s", {"OCF_CHECK_LEVEL": "20"})
    ]


def test_guests_keep_apart_weakly_or_for_good():
    weak = made(GUEST % ", apart_from: [web2]").constraints
    strong = made(GUEST % ", never_with: [web2]").constraints
    (weakly,), (surely,) = ([each for each in found if isinstance(each, Colocation)] for found in (weak, strong))
    assert (weakly.resource, weakly.with_resource, surely.score) == ("web1", "web2", "-INFINITY")
    # More than the wish to stay, so that a guest moves away from the other one as soon as there is a place.
    assert -100_000 < int(weakly.score) < -1000


def test_a_guest_may_run_beside_those_that_it_is_kept_apart_from():
    found = made(GUEST % ", apart_from: [web2]").constraints
    against = sum(int(each.score) for each in found if isinstance(each, Colocation))
    (everywhere,) = (each for each in found if isinstance(each, Location) and each.id == "web1-anywhere")
    (rule,) = everywhere.rules
    assert rule.expressions[0].attributes == {"attribute": "#uname", "operation": "defined"}
    assert int(rule.score) + against > 0


def test_a_guest_runs_on_its_nodes_only():
    found = [each for each in made(GUEST % ", nodes: [n2, n3], prefers: n3").constraints if isinstance(each, Location)]
    web1 = [(each.node, each.score) for each in found if each.resource == "web1"]
    assert web1 == [("n3", "100"), ("n1", "-INFINITY")]


DISK = "drbd: [{name: d1, minor: 0, disk: /dev/d1, port: 7788, nodes: [n1, n2]%s}]\n"


def test_a_guest_names_its_disks_whatever_its_options_say():
    found = made(GUEST % ", disks: [d1], options: {drbd_resources: own}" + DISK % "")
    assert [part.primitive.params["drbd_resources"] for part in found.parts if part.primitive.id == "web1"] == [
        "d1 own"
    ]


def test_a_disk_is_up_where_it_has_a_copy_or_a_vote():
    (clone,) = [part.clone for part in made(GUEST % "" + DISK % "").parts if part.clone]
    assert clone.meta["clone-max"] == "2"
    away = [each.node for each in made(GUEST % "" + DISK % "").constraints
            if isinstance(each, Location) and each.resource == "drbd-d1-clone"]  # fmt: skip
    assert away == ["n3"]
    (voting,) = [part.clone for part in made(GUEST % "" + DISK % ", diskless: [n3]").parts if part.clone]
    assert voting.meta["clone-max"] == "3"


def test_a_ticket_holds_a_guest():
    booth = """booth:
  {here: a, nic: br0, cidr_netmask: 24, sites: [{name: a, address: 10.9.0.1}, {name: b, address: 10.9.1.1}],
   arbitrators: [10.9.2.1], tickets: [{name: t1, loss_policy: stop}]}
"""
    constraints = made(GUEST % ", disks: [d1], ticket: t1" + DISK % "" + booth).constraints
    needs = [each for each in constraints if each.id.endswith("-needs-booth")]
    assert [(each.resource, each.is_on_any_node) for each in needs] == [("web1", True)]
    found = [each for each in constraints if isinstance(each, Ticket)]
    assert [(each.resource, each.ticket, each.loss_policy) for each in found] == [("web1", "t1", "stop")]


def test_forms_of_cluster_and_parts_of_descriptions_go_together():
    bodies = (GUEST.removeprefix(TRIO) % "", DISK % "", "sbd: {devices: [/dev/sdx]}\n", "")
    for form, chosen in itertools.product((PAIR, PAIR + DEVICE, TRIO), itertools.combinations(bodies, 2)):
        found = made(form + "".join(chosen))
        ids = [each.primitive.id for each in found.parts]
        assert len(ids) == len(set(ids))


@pytest.mark.parametrize(
    ("guest", "migration", "on_fail"),
    [
        ("", "", "block"),
        ("", "migration: {given_up: restart}\n", ""),
        (", migrate: false", "", ""),
    ],
)
def test_a_guest_whose_move_is_given_up_stays_where_that_can_be(guest, migration, on_fail):
    text = PAIR + migration + f"guests: [{{name: web1, config: /e/web1.xml, memory: 512{guest}}}]\n"
    operations = {each.name: each.on_fail for each in part(text, "web1").primitive.operations}
    assert operations == {"start": "", "stop": "", "migrate_to": on_fail, "migrate_from": "", "monitor": ""}


def test_a_guest_on_drbd_is_not_left_half_moved(example):
    for each in example.parts:
        operation = next((op for op in each.primitive.operations if op.name == "migrate_to"), None)
        if each.primitive.agent == "ocf:kvmha:VirtualDomain" and operation is not None:
            follows = any(getattr(found, "with_resource", "").startswith("primary-") for found in each.constraints)
            is_movable = each.primitive.meta.get("allow-migrate") == "true"
            assert operation.on_fail == ("block" if is_movable and not follows else "")


def test_a_guest_without_a_file_has_the_definition_that_the_cluster_keeps():
    guests = "guests: [{name: web1}, {name: web2, config: /x.xml}, {name: vm3, options: {domain: web3}}]\n"
    params = {name: part(PAIR + guests, name).primitive.params for name in ("web1", "web2", "vm3")}
    encrypted = {"migration_transport": "tls", "migration_tls": "true"}
    assert params["web1"] == {"domain": "web1", "definition": "cluster", **encrypted}
    assert params["web2"] == {"config": "/x.xml", **encrypted}
    assert (params["vm3"]["domain"], params["vm3"]["definition"]) == ("web3", "cluster")


@pytest.mark.parametrize(
    ("options", "expected"),
    [("{}", "true"), ("{migration_tls: false}", "false"), ("{migration_transport: ssh}", None)],
)
def test_with_the_transport_tls_the_memory_is_encrypted_too_unless_a_guest_says_otherwise(options, expected):
    params = part(f"{PAIR}guests: [{{name: web1, options: {options}}}]\n", "web1").primitive.params
    assert params.get("migration_tls") == expected


@pytest.mark.parametrize(("field", "timeout"), [("", "150s"), (", lock_time: 300", "360s"), (", lock_time: 0", "90s")])
def test_a_start_has_the_time_to_wait_for_the_locks_of_a_lost_node(field, timeout):
    operations = part(f"{PAIR}guests: [{{name: web1{field}}}]\n", "web1").primitive.operations
    assert [operation.timeout for operation in operations if operation.name == "start"] == [timeout]


def test_guests_that_wait_for_no_locks_start_before_those_that_may():
    def orders(guests):
        constraints = part(f"{PAIR}guests: [{guests}]\n", "web2").constraints
        return [(order.kind, [each.resources for each in order.sets]) for order in constraints]

    assert orders("{name: web1}, {name: web2, lock_time: 0}") == [("Optional", [("web2",), ("web1",)])]
    assert orders("{name: web1}, {name: web2}") == []
