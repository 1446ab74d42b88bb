"""For any valid guest and any one change: the change is there, and all else stays."""

from __future__ import annotations

import random

import pytest

from kvmha.cluster.description import cluster_yaml, render, stored_description
from kvmha.record import plain
from kvmha.store import blocks
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import editor, guest_definitions, own_properties
from kvmha.tools.pacemaker.cib.configuration_items import is_same_value
from kvmha.tools.pacemaker.guest_definitions import StoredDefinition
from tests.unit.features.guests.commands import put, run, stored, take_out

HEAD = """\
cluster: demo
nodes:
  - {name: n1, addresses: [10.0.0.1], fencing: {agent: fence_ipmilan}}
  - {name: n2, addresses: [10.0.0.2], fencing: {agent: fence_ipmilan}}
backup: {repository: /srv/backup}
guests:
"""

VALUES = {
    "priority": ("5", "20"), "prefers": ("n1", "n2"), "migrate": ("yes", "no"), "recovery_limit": ("120", "300"),
    "boot_time": ("10", "30"), "shutdown_time": ("30", "90"), "downtime_limit": ("100", "500"),
    "nodes": ("[n1, n2]", "[n2, n1]"),
    "backup.every": ("2h", "never"), "backup.freeze": ("yes", "no"), "backup.without": ("[vdb]", "[vdb, vdc]"),
    "service.probe": ("'tcp://10.0.0.9:80'", "/usr/bin/true"), "service.interval": ("60", "90"),
    "service.timeout": ("20", "40"),
    "options.migration_mode": ("cold", "live"), "options.migration_tls": ("yes", "no"),
    "options.migration_bandwidth": ("50", "100"),
}  # fmt: skip

NAMES = ("one", "two", "three")


def draw_guests(draw):
    """Return the text of three guests, who share single values, groups and all of their fields in any way."""
    anchors = {}
    lines = []

    def share(place, text):
        if place in anchors and draw.random() < 0.5:
            return f"*{draw.choice(anchors[place])}"
        anchors.setdefault(place, []).append(f"a{sum(map(len, anchors.values()))}")
        return f"&{anchors[place][-1]} {text}"

    for number, name in enumerate(NAMES):
        chosen = [place for place in VALUES if draw.random() < 0.5 or place == "service.probe"]
        lines += [f"  - &{name}  # guest {name}", f"    name: {name}"]
        lines += [f"    <<: *{draw.choice(NAMES[:number])}"] if number and draw.random() < 0.4 else []
        for field in dict.fromkeys(place.partition(".")[0] for place in chosen):
            if field in VALUES or (field in anchors and draw.random() < 0.4):
                value = share(field, draw.choice(VALUES[field])) if field in VALUES else f"*{anchors[field][-1]}"
                lines.append(f"    {field}: {value}")
                continue
            inner = [place for place in chosen if place.startswith(f"{field}.")]
            pairs = [f"{place.partition('.')[2]}: {share(place, draw.choice(VALUES[place]))}" for place in inner]
            anchors.setdefault(field, []).append(f"{field}{number}")
            group = f"{{{', '.join(pairs)}}}" if draw.random() < 0.5 else "".join(f"\n      {pair}" for pair in pairs)
            lines.append(f"    {field}: &{field}{number} {group}")
    return HEAD + "\n".join(lines) + "\n"


@pytest.fixture(autouse=True)
def _agent_takes_any_parameters(guest_cluster):
    guest_cluster.answers["crm_resource"] = lambda argv: (int("--validate" not in argv), "", "")


def set_up(cluster, text):
    cluster.root = cib.parse_tree(render.render_cib(cluster_yaml.parse(text, "cluster.yaml")))
    stored_description.write(cluster.root, text)
    xml = "<domain type='kvm'><name>{}</name><uuid>{:032}</uuid><memory>1024</memory></domain>"
    guest_definitions.write(
        cluster.root, {name: StoredDefinition(xml=xml.format(name, len(name) + ord(name[1]))) for name in NAMES}
    )


def described(cluster):
    return {guest.name: plain(guest) for guest in stored_description.read(cluster.configuration).guests}


@pytest.mark.parametrize("seed", range(80))
@pytest.mark.in_turns
def test_a_change_changes_what_was_asked_and_nothing_else(guest_cluster, seed):
    draw = random.Random(seed)
    cluster = guest_cluster
    set_up(cluster, draw_guests(draw))
    name = draw.choice(NAMES)
    place = draw.choice(list(VALUES))
    value = draw.choice(VALUES[place])
    (field, _, inner) = place.partition(".")
    expected = described(cluster)
    definitions = stored(cluster)
    alone = (
        f"{{probe: /bin/x, {inner}: {value}}}" if field == "service" and inner != "probe" else f"{{{inner}: {value}}}"
    )
    read = plain(cluster_yaml.parse(f"{HEAD}  - {{name: x, {field}: {alone if inner else value}}}", "x").guests[0])[
        field
    ]
    expected[name][field] = {**expected[name][field], inner: read[inner]} if inner and expected[name][field] else read
    if (place, value) == ("options.migration_mode", "cold") and described(cluster) != expected:
        expected[name]["migrate"] = False

    put(cluster, "set", name, f"{place}={value}", "--override")
    assert described(cluster) == expected
    assert stored(cluster) == definitions
    assert all(f"# guest {name}" in stored_description.read_text(cluster.configuration) for name in NAMES)
    wanted = cib.parse(render.render_cib(stored_description.read(cluster.configuration)))
    for name in NAMES:
        live = cluster.configuration.resource(name)
        described_one = wanted.resource(name)
        assert (live.params.keys(), live.meta) == (described_one.params.keys(), described_one.meta)
        assert all(is_same_value(f"params.{key}", live.params[key], text) for key, text in described_one.params.items())
        live_ones, wanted_ones = ({str(op.replace(id="")) for op in each.operations} for each in (live, described_one))
        assert live_ones == wanted_ones


@pytest.mark.parametrize("seed", range(20))
def test_a_removal_leaves_the_others_as_they_are(guest_cluster, seed):
    draw = random.Random(seed)
    set_up(guest_cluster, draw_guests(draw))
    name = draw.choice(NAMES)
    expected = described(guest_cluster)
    take_out(guest_cluster, name)
    assert described(guest_cluster) == {other: guest for other, guest in expected.items() if other != name}


GUESTS = "  - {name: one, priority: 5, backup: {every: 1h, freeze: no}}\n  - {name: two}\n  - {name: three}\n"


def test_a_group_that_is_given_as_a_whole_is_replaced(guest_cluster):
    set_up(guest_cluster, HEAD + GUESTS)
    put(guest_cluster, "set", "one", "backup={every: 2h}")
    assert "backup: {every: 2h}}" in stored_description.read_text(guest_cluster.configuration)


def test_options_that_the_agent_refuses_change_nothing(guest_cluster, capsys):
    set_up(guest_cluster, HEAD + GUESTS)
    refusal = "snapshot excludes definition=cluster: a saved state has a definition of its own"
    guest_cluster.answers["crm_resource"] = lambda _argv: (6, f"ocf-exit-reason:{refusal}\n", "")
    assert run(guest_cluster, "set", "one", "options.snapshot=/srv/saved") == 2
    assert f"one: options: its agent would not start it: {refusal}" in capsys.readouterr().err
    put(guest_cluster, "set", "one", "priority=7")


def test_the_memory_of_a_guest_with_backups_changes(guest_cluster):
    set_up(guest_cluster, HEAD + GUESTS)
    put(guest_cluster, "set", "one", "memory=2048")
    assert ">2048<" in stored(guest_cluster)["one"].xml


def test_the_cluster_counts_a_new_size_that_the_description_leaves_out(guest_cluster):
    set_up(guest_cluster, HEAD + GUESTS)
    put(guest_cluster, "add", "/root/web1.xml")
    for name in ("web1", "two"):
        put(guest_cluster, "set", name, "memory=2048", "vcpu=4")
    live = guest_cluster.configuration
    assert live.resource("web1").utilization == {"hv_memory": "2048", "cpu": "4"}
    assert live.resource("two").utilization == {}, "it has never counted that one"
    assert described(guest_cluster)["web1"]["memory"] is None


def test_what_was_changed_by_hand_is_set_back(guest_cluster):
    set_up(guest_cluster, HEAD + GUESTS)
    root = guest_cluster.root
    editor.set_value(root, editor.find_element(root, "one"), "meta_attributes", "priority", "9")
    put(guest_cluster, "set", "one", "priority=5")
    assert guest_cluster.configuration.resource("one").meta["priority"] == "5"


def test_what_can_be_stored_nowhere_is_refused(guest_cluster, capsys):
    set_up(guest_cluster, HEAD + GUESTS)
    own_properties.write(guest_cluster.root, blocks.DESCRIPTION, {})
    assert run(guest_cluster, "set", "one", "recovery_limit=90", "priority=7") == 2
    assert "one: recovery_limit: not stored: no cluster.yaml was applied" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("domain", "more", "name"),
    [
        ("Windows 10", (), "Windows-10"),
        ("2019-dc", (), "guest-2019-dc"),
        ("Büro", (), "Buro"),
        ("a b", ("name=c",), "c"),
    ],
)
def test_a_domain_whose_name_is_none_for_a_resource_gets_one(guest_cluster, domain, more, name):
    cluster = guest_cluster
    cluster.files["/root/web1.xml"] = cluster.files["/root/web1.xml"].replace(b"web1<", f"{domain}<".encode())
    for argv in (("add", "/root/web1.xml", *more), ("add", name), ("set", name, "options={on_paused: failed}")):
        put(cluster, *argv)
        assert cluster.configuration.resource(name).params["domain"] == domain
    assert stored(cluster)[domain].passwords == {"vnc": "secret1"}
    assert all(each.get("id").isascii() and " " not in each.get("id") for each in cluster.root.iter("nvpair"))
