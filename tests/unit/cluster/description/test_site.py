"""The section site, in a cluster.yaml and in the site.yaml of a single machine; and the rooms of nodes."""

from __future__ import annotations

import re

import pytest

from kvmha.cluster.description import cluster_yaml, site_yaml, stored_description
from kvmha.cluster.state.cluster_source import list_secret_files
from kvmha.errors import UserError
from kvmha.policy.sites.site import Replica, SiteState
from kvmha.store.files import SITE_YAML
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import site_records
from tests.fakes import FakeHost
from tests.unit.cluster.description.rooms import describe
from tests.unit.tools.pacemaker.cib.test_difference import Story

BACKUP = "backup: {repository: /srv/own}"
POOLS = "pools: [{name: fast, folder: /srv/fast}]"
OF = "of: paris, repository: 'sftp:reader@nas:/srv/guests'"


def mistakes(read):
    try:
        read()
    except cluster_yaml.DescriptionError as error:
        return [f"{mistake.subject}: {mistake.said.partition(' (')[0]}" for mistake in error.mistakes]
    return []


def read_machine(text):
    host = FakeHost()
    host.files[SITE_YAML.path] = text.encode()
    return site_yaml.read(host)


@pytest.mark.parametrize(
    ("site", "beside", "expected"),
    [
        (OF, (BACKUP, POOLS), []),
        ("standby: lyon, hosts: [b1]", (BACKUP,), []),
        (OF, (POOLS,), ["site: needs the section backup"]),
        (OF, (BACKUP,), ["site.of: the cluster has no pool for the site replicas"]),
        (f"{OF}, pool: slow", (BACKUP, POOLS), ["site.pool: no such pool: slow"]),
        (f"{OF}, folder: /srv/x", (BACKUP, POOLS), ["site.folder: only for a single machine"]),
        (f"{OF}, standby: lyon", (BACKUP, POOLS), ["site: has both site.of and site.standby"]),
        ("hosts: [b1]", (BACKUP,), ["site: has neither site.of nor site.standby"]),
        ("", (BACKUP,), ["site: has neither site.of nor site.standby"]),
        ("of: paris", (BACKUP, POOLS), ["site: repository is missing"]),
        ("of: demo, repository: /srv/a", (BACKUP, POOLS), ["site.of: the name of this site: demo"]),
        ("of: paris, repository: /srv/own", (BACKUP, POOLS), ["site.repository: the same as backup.repository"]),
        ("of: paris, repository: /srv/own/", (BACKUP, POOLS), ["site.repository: the same as backup.repository"]),
        (
            "of: paris, repository: /srv/a",
            ("backup: {repository: /srv/own, offsite: /srv/a}", POOLS),
            ["site.repository: the same as backup.offsite"],
        ),
        ("standby: lyon", (BACKUP,), ["site: hosts is missing"]),
        ("standby: lyon, hosts: [b1], pool: fast", (BACKUP, POOLS), ["site.pool: only for the standby site"]),
        ("standby: lyon, hosts: [b1], folder: /srv/x", (BACKUP,), ["site.folder: only for the standby site"]),
        (f"{OF}, unencrypted: yes", (BACKUP, POOLS), []),
        (
            "standby: lyon, hosts: [b1], unencrypted: yes",
            (BACKUP,),
            ["site.unencrypted: only for the standby site"],
        ),
        (f"{OF}, networks: {{br0: 'b r'}}", (BACKUP, POOLS), ["site.networks.br0: not valid: b r"]),
        (f"{OF}, services: {{web1: soon}}", (BACKUP, POOLS), ["site.services.web1: not valid: soon"]),
        ("of: [paris], repository: /srv/a", (BACKUP, POOLS), ["site.of: a list"]),
        (f"{OF}, pool: [fast]", (BACKUP, POOLS), ["site.pool: a list"]),
    ],
)
def test_the_site_of_a_cluster(site, beside, expected):
    text = describe("--", *beside, f"site: {{{site}}}")
    assert mistakes(lambda: cluster_yaml.parse(text, "cluster.yaml")) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (f"name: lyon\n{BACKUP}\nsite: {{{OF}, folder: /srv/site}}", []),
        (f"name: lyon\n{BACKUP}\nsite: {{{OF}}}", ["site: folder is missing"]),
        (f"name: lyon\n{BACKUP}\nsite: {{{OF}, pool: fast}}", ["site.pool: only for a cluster"]),
        (f"name: lyon\n{BACKUP}\nsite: {{standby: paris, hosts: [a1]}}", ["site.standby: only for a cluster"]),
        (f"name: paris\n{BACKUP}\nsite: {{{OF}, folder: /srv/site}}", ["site.of: the name of this site: paris"]),
        ("", [": empty"]),
    ],
)
def test_the_site_of_a_single_machine(text, expected):
    assert mistakes(lambda: read_machine(text)) == expected


@pytest.mark.parametrize(
    "text",
    [
        "name: lyon", f"name: lyon\nsite: {{{OF}, folder: /srv/site}}", f"name: lyon\n{BACKUP}", "- name", "name: [",
        f"name: lyon\n{BACKUP}\nsite:", f"name: lyon\nbackup:\nsite: {{{OF}, folder: /srv/site}}",
        f"name: lyon\n{BACKUP}\nsite: {{}}", f"name: lyon\nbackup: 7\nsite: {{{OF}, folder: /srv/site}}",
    ],
)  # fmt: skip
def test_a_site_yaml_that_lacks_a_part_is_refused_with_its_path(text):
    with pytest.raises(UserError, match=SITE_YAML.path):
        read_machine(text)


@pytest.mark.parametrize(("example", "role"), [("two-node", "of"), ("three-node", "standby")])
def test_the_sites_in_the_comments_of_the_examples_are_valid(checkout, example, role):
    text = (checkout / f"cluster-templates/{example}/cluster.yaml").read_text()
    text = re.sub(r"^# (?=pools:|backup: \{|site:|  [-#] |  \w+: )", "", text, flags=re.MULTILINE)
    assert getattr(cluster_yaml.parse(text, "cluster.yaml").site, role)


@pytest.mark.parametrize(
    ("site", "more"),
    [
        (f"{OF}, password_file: /etc/a.key, environment_file: /etc/a.env", ("/etc/a.key", "/etc/a.env")),
        (OF, ()),
        ("standby: lyon, hosts: [b1], password_file: /etc/b.key", ()),
    ],
)
def test_the_cluster_keeps_its_site_and_names_each_secret_file_once(site, more):
    text = describe("--", BACKUP, POOLS, f"site: {{{site}}}")
    root = cib.parse_tree("<cib><configuration><crm_config/></configuration></cib>")
    stored_description.write(root, text)
    live = cib.read_records(root)
    assert stored_description.read(live).site == cluster_yaml.parse(text, "cluster.yaml").site
    assert list_secret_files(live) == ("/etc/kvmha/backup.key", *more)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (describe("ab"), []),
        (describe("a-"), ["nodes[1]: room is missing"]),
        (describe("ab", "quorum: {device: {host: q, room: b}}"), []),
        (describe("ab", "quorum: {device: {host: q, room: c}}"), ["quorum.device.room: no such room: c"]),
        (describe("--", "quorum: {device: {host: q, room: a}}"), ["quorum.device.room: no such room: a"]),
    ],
)
def test_rooms_are_on_all_nodes_and_the_device_is_in_one_of_them(text, expected):
    assert mistakes(lambda: cluster_yaml.parse(text, "cluster.yaml")) == expected


def test_apply_follows_the_rooms_and_keeps_the_records_of_a_standby():
    story = Story(describe("ab", BACKUP, POOLS, f"site: {{{OF}}}")).apply()
    state = SiteState(replicas={"web1": Replica(guest="web1", uuid="u")})
    site_records.write(story.root, state)
    assert (story.open(), story.kept()) == ({}, {})
    story.describe("room: b", "room: c").apply()
    assert [node.attributes for node in story.live.nodes] == [{"server-room": "a"}, {"server-room": "c"}]
    story.text = describe("--", "properties: {cluster-recheck-interval: 5min}")
    assert [node.attributes for node in story.apply().live.nodes] == [{}, {}]
    assert site_records.read(story.live) == state
