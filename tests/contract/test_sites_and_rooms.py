"""Server rooms and second sites in status, whatif, admission and the metrics, with Pacemaker's own scheduler."""

from __future__ import annotations

import json
import os
import re

import pytest

from kvmha.actions.admission.room_check import ConfigurationChange, find_objections
from kvmha.actions.status.cluster_status import gather_status
from kvmha.cli.main import main
from kvmha.cluster.description import cluster_yaml, render, stored_description
from kvmha.cluster.state.cluster_source import ClusterFiles
from kvmha.features.metrics import protection_collector, site_collector
from kvmha.features.metrics.samples import Samples
from kvmha.policy.sites.site import Pull, Replica, SiteState
from kvmha.store import blocks
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import kept_stopped, own_properties, site_records
from tests import pacemaker
from tests.unit.cluster.description.rooms import DEVICE, LMS, SBD_DISK, WATCHDOG, describe

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="the scheduler is that of a lab's image, which needs root"),
    pytest.mark.system,
]

STATE = '<node_state id="{0}" uname="n{0}" in_ccm="true" crmd="online" join="member" expected="member"/>'
BACKUP = "backup: {repository: /srv/own}"


def guests(*sizes):
    """Return guests of these sizes, which prefer the nodes in turn."""
    each = "{{name: web{0}, config: /etc/web{0}.xml, memory: {1}, prefers: n{0}}}"
    return f"guests: [{', '.join(each.format(*pair) for pair in enumerate(sizes, 1))}]"


@pytest.fixture
def host(tmp_path):
    return pacemaker.ImageHost(pacemaker.scheduler("bookworm", tmp_path))


@pytest.fixture
def start(host, tmp_path):
    """Return a function that saves the running cluster of a description, after a change of its CIB."""

    def save(text, change=lambda _root: None):
        made = render.render(cluster_yaml.parse(text, "cluster.yaml"))
        path = tmp_path / "cib.xml"
        states = "".join(STATE.format(number) for number in range(1, text.count("addresses") + 1))
        xml = re.sub(r"<status\s*/>", "", made["cib.xml"]).replace("</cib>", f"<status>{states}</status></cib>")
        root = cib.parse_tree(xml.replace("<cib ", '<cib have-quorum="1" dc-uuid="1" crm_feature_set="3.16.1" ', 1))
        if "sbd:" in text:
            block = root.find("configuration/crm_config/cluster_property_set")
            block.append(root.makeelement("nvpair", {"id": "have", "name": "have-watchdog", "value": "true"}))
        stored_description.write(root, text)
        change(root)
        path.write_text(cib.format_tree(root))
        host.run("crm_simulate", "-x", str(path), "-S", "-O", str(path), timeout=60)
        (tmp_path / "corosync.conf").write_text(made["corosync.conf"])
        return ClusterFiles(cib=str(path), corosync_conf=str(tmp_path / "corosync.conf"))

    return save


def run(host, files, *words):
    return main([*words, "--cib", files.cib, "--corosync-conf", files.corosync_conf], host)


def point(status, name):
    return next((each for each in status.points if each.name == name), None)


@pytest.mark.parametrize(
    ("text", "survived", "level", "said"),
    [
        (describe("ab", DEVICE, WATCHDOG, guests(512, 512)), "ab", "well", "the loss of server room a or b"),
        (describe("ab", SBD_DISK, guests(512, 512)), "ab", "well", "the loss of server room a or b"),
        (describe("ab", guests(512, 512)), "", "reduced", "without server room a (n1) nothing can fence n1"),
        (
            describe("ab", DEVICE.replace("}}", ", room: a}}"), WATCHDOG, guests(512, 512)),
            "b",
            "well",
            "never has quorum",
        ),
        (describe("aab", WATCHDOG, guests(512, 512, 512)), "b", "well", "server room a (n1, n2) the rest never has"),
        (describe("aab", LMS, WATCHDOG, guests(512, 512, 512)), "ab", "well", "server room a or b"),
        (describe("aab", LMS, WATCHDOG, guests(3072, 3072, 3072)), "b", "reduced", "no capacity is left for web"),
    ],
    ids=["watchdog", "disk", "controllers", "device in a room", "majority", "lms", "too small"],
)
def test_status_and_metrics_agree_with_the_scheduler_on_each_room(host, start, capsys, text, survived, level, said):
    files = start(text)
    samples = Samples()
    snapshot, status = gather_status(host, files)
    found = point(status, "server rooms")
    assert (found.level, bool(found.remedy), point(status, "room").level) == (level, level != "well", "well")
    assert said in found.said
    protection_collector.add_status(snapshot, status, samples)
    for room in "ab":
        assert samples.values["kvmha_survives_server_room_loss"][room,] == (room in survived)
        assert run(host, files, "whatif", "lose-room", room) == (room not in survived), capsys.readouterr().out


def test_the_watchdog_fences_a_lost_room_after_its_controller_has_not_answered(host, start, capsys):
    files = start(describe("ab", DEVICE, WATCHDOG, guests(512, 512)))
    assert run(host, files, "whatif", "lose-room", "a", "--json") == 0
    (phase,) = json.loads(capsys.readouterr().out)["phases"]
    (fencing,) = phase["outlook"]["fencings"]
    assert fencing["said"] == "by its watchdog, after no answer from fence-n1"
    assert 30 == fencing["least_s"] < fencing["usual_s"]
    assert [(fate["name"], fate["how"], fate["after"]) for fate in phase["fates"]] == [
        ("web1", "starts", ["n2"]), ("web2", "stays", ["n2"]),
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("rooms", "words", "error"),
    [
        ("--", "lose-room a", "lose-room: the nodes are not in several server rooms"),
        ("ab", "lose-room c", "lose-room: no such server room: c (server rooms: a, b)"),
        ("ab", "lose-room b migrate web1 n2", "migrate: n2 fails at the same time"),
    ],
)
def test_a_room_that_cannot_be_lost_is_refused(host, start, capsys, rooms, words, error):
    assert run(host, start(describe(rooms, guests(512))), "whatif", *words.split()) == 2
    assert error in capsys.readouterr().err


def test_a_cluster_without_rooms_or_site_has_neither_in_its_status(host, start, capsys):
    run(host, start(describe("--", guests(512))), "status", "--json")
    values = json.loads(capsys.readouterr().out)
    assert "site" not in values
    assert not {"site", "server rooms"} & {each["name"] for each in values["points"]}


@pytest.mark.parametrize(
    ("before", "after", "refused_for"),
    [
        pytest.param(("aab", LMS, 512), ("aab", LMS, 3072), "server room a", id="takes the reserve of a room"),
        pytest.param(("aab", "", 512), ("aab", "", 3072), "", id="that room has the majority anyway"),
        pytest.param(("---", LMS, 3072), ("aab", LMS, 3072), "", id="only describes the rooms"),
        pytest.param(("aab", LMS, 3072), ("aab", LMS, 6144), "a loss of n", id="the nodes stay protected"),
    ],
)
def test_admission_keeps_the_reserve_for_a_room(host, start, monkeypatch, before, after, refused_for):
    texts = []
    for rooms, device, size in (before, after):
        files = start(describe(rooms, device, WATCHDOG, guests(3072, 3072, size)))
        texts.append(host.read(files.cib))
    # Guests without a definition on this machine would have no place anywhere.
    monkeypatch.setattr("kvmha.cluster.state.cluster.gather_definitions", lambda *_arguments: ())
    monkeypatch.setattr(corosync_conf, "PATH", files.corosync_conf)
    objections = find_objections(
        host, ConfigurationChange(before=texts[0], after=texts[1], subject="", is_dry_run=True)
    )
    assert bool(objections) == bool(refused_for), objections
    assert refused_for in " ".join(objections)


def test_a_guest_that_is_away_is_shown_so_and_is_no_fault(host, start):
    text = describe("--", BACKUP, "site: {standby: lyon, hosts: [b1]}", guests(512))
    snapshot, status = gather_status(
        host, start(text, lambda root: kept_stopped.stop_resources(root, ["web1"], note="site:lyon"))
    )
    assert [(guest.state, guest.said) for guest in status.guests] == [("away", "away at lyon")]
    assert (point(status, "site").level, point(status, "site").said) == ("well", "away at lyon: web1")
    assert (point(status, "backup").level, point(status, "resources")) == ("well", None)
    samples = Samples()
    protection_collector.add_status(snapshot, status, samples)
    protection_collector.add_backups(snapshot, samples, now=host.wall_clock())
    site_collector.add_site(status.site, samples, now=host.wall_clock())
    assert samples.values["kvmha_site_guest_away"] == {("web1", "lyon"): 1}
    assert samples.values["kvmha_guest_wanted"] == {("web1",): False}
    assert "kvmha_backup_limit_seconds" not in samples.values


STANDBY = describe("--", BACKUP, "pools: [{name: p, folder: /srv/p}]", "site: {of: paris, repository: /srv/a}")


def test_a_cluster_that_stands_by_has_its_replicas_in_status_page_and_metrics(host, start, capsys):
    now = host.wall_clock()
    replica = Replica(guest="shop", uuid="u", backup="b", at=now - 7000, every_s=900)
    files = start(
        STANDBY, lambda root: site_records.write(root, SiteState(replicas={"shop": replica}, pull=Pull(at=now)))
    )
    status = gather_status(host, files)[1]
    samples = Samples()
    assert point(status, "site").level == "bad"
    site_collector.add_site(status.site, samples, now=status.site.at + 100)
    assert samples.values["kvmha_site_replica_age_seconds"]["shop",] == status.site.replicas[0].age_s + 100
    assert run(host, files, "status", "--html", "-") == 1
    assert "<h2>Replicas of paris</h2>" in capsys.readouterr().out


def test_damaged_records_cost_the_status_only_its_site(host, start):
    files = start(STANDBY, lambda root: own_properties.write(root, blocks.REPLICAS, {"kvmha-pull": "{"}))
    status = gather_status(host, files)[1]
    assert (point(status, "site").level, point(status, "nodes").level) == ("unknown", "well")
