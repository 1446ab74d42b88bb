"""kvmha site status, the metrics and the page on a single machine that stands by: it has no Pacemaker.

And the same command on a recorded cluster.
"""

from __future__ import annotations

import json

import pytest

from kvmha.actions.status.status_page import render_page
from kvmha.cli.main import main
from kvmha.cluster.description import stored_description
from kvmha.policy.sites import site_records
from kvmha.policy.sites.site import Pull, Rehearsal, Replica, SiteState
from kvmha.store.files import SITE_RECORDS, SITE_YAML
from kvmha.tools.pacemaker import cib, crm_mon
from kvmha.tools.pacemaker.cib import kept_stopped
from kvmha.tools.pacemaker.cib import site_records as cib_records
from tests.fakes import FakeHost
from tests.unit.cluster.description.rooms import describe

MACHINE = b"name: lyon\nbackup: {repository: /srv/copy}\nsite: {of: demo, repository: /srv/a, folder: /srv/site}\n"


def machine(**changes):
    host = FakeHost()
    now = 1_800_000_000.0
    host.wall_clock = lambda: now
    web1 = Replica(
        guest="web1", uuid="u", backup="b", at=now - 1300, every_s=900, change_rate=566_000,
        rehearsal=Rehearsal(at=now - 12 * 86_400, state="answers", seconds=48),
    ).replace(**changes)  # fmt: skip
    db1 = Replica(
        guest="db1",
        uuid="v",
        state="taken",
        stage="served",
        switched_at=now - 7200,
        is_after_loss=True,
        copied_at=now - 60,
    )
    state = SiteState(replicas={"web1": web1, "db1": db1}, pull=Pull(at=now - 120, line_rate=6_250_000))
    host.files[SITE_YAML.path] = MACHINE
    host.files[SITE_RECORDS.path] = json.dumps(site_records.format_state(state)).encode()
    return host


def test_a_line_for_each_guest_and_no_command_is_run(capsys):
    host = machine()
    assert main(["site", "status"], host) == 0
    assert capsys.readouterr().out.splitlines() == [
        "db1   runs here",
        "  switched 2 hours ago after the loss of its home site",
        "web1  22 min old  rehearsed 12 days ago, answered after 48 s  1.9 GiB an hour, 9 % of the link",
        "the repository of demo last answered 2 minutes ago; the link carries 21.0 GiB an hour",
    ]
    assert host.ran == []


def test_a_fault_is_in_the_exit_code_the_json_and_the_page(capsys):
    host = machine(obstacle="no bridge <br0>")
    assert main(["site", "status", "--json"], host) == 1
    values = json.loads(capsys.readouterr().out)
    assert (values["level"], values["replicas"][1]["age_s"]) == ("bad", 1300)
    assert "<td>cannot be started here: no bridge &lt;br0&gt;</td>" in render_page(host)


def test_before_the_first_pull_there_is_no_replica(capsys):
    host = machine()
    del host.files[SITE_RECORDS.path]
    assert main(["site", "status"], host) == 1
    assert (
        capsys.readouterr().out == "the repository of demo never answered\nno site replica yet (run kvmha site pull)\n"
    )


@pytest.mark.parametrize(
    "content",
    [b"", b"[]", b"\xff", b'{"kvmha-pull": 1}', b'{"kvmha-replica-a": "[]"}', b'{"kvmha-pull": "{\\"format\\": 2}"}'],
)
def test_damaged_records_are_an_error_and_fail_their_collector(content, capsys):
    host = machine()
    host.files[SITE_RECORDS.path] = content
    assert main(["site", "status"], host) == 2
    assert capsys.readouterr().err.startswith(f"kvmha: {SITE_RECORDS.path}: ")
    assert main(["metrics", "--libvirt", "no"], host) == 0
    assert 'ha_cluster_scrape_success{collector="protection"} 0.0' in capsys.readouterr().out


def test_the_metrics_have_the_site_and_no_collector_fails(capsys):
    assert main(["metrics", "--libvirt", "no"], machine()) == 0
    printed = capsys.readouterr()
    values = dict(line.rsplit(" ", 1) for line in printed.out.splitlines() if not line.startswith("#"))
    assert {value for name, value in values.items() if name.startswith("ha_cluster_scrape_success")} == {"1.0"}
    assert values['kvmha_site_replica_age_seconds{guest="web1"}'] == "1300.0"
    assert values['kvmha_site_replica_state{guest="db1",state="taken"}'] == "1.0"
    assert values['kvmha_site_rehearsal_passed{guest="web1"}'] == "1.0"
    assert 'kvmha_site_replica_failed{guest="db1"}' not in values
    assert printed.err == ""


@pytest.mark.parametrize(
    ("site", "code", "line"),
    [
        ("{standby: lyon, hosts: [b1]}", 1, "web1: should be stopped because lyon has it, but still runs here"),
        ("{of: paris, repository: /srv/a}", 1, "shop  no site replica yet"),
        ("", 2, "kvmha: no second site is set up"),
    ],
)
def test_a_cluster_answers_from_its_configuration(checkout, capsys, site, code, line):
    recorded = checkout / "tests/contract/recorded/pacemaker-2.1.5"
    host = FakeHost()
    root = cib.parse_tree((recorded / "cluster/well.cib.xml").read_text())
    text = describe("---", "backup: {repository: /srv/own}", "pools: [{name: p, folder: /p}]", site and f"site: {site}")
    stored_description.write(root, text.replace("demo", cib.read_records(root).properties["cluster-name"]))
    kept_stopped.stop_resources(root, ["web1"], note="site:lyon")
    cib_records.write(root, SiteState(replicas={"shop": Replica(guest="shop", uuid="u")}))
    host.commands[cib.query_argv()] = cib.format_tree(root)
    host.commands[crm_mon.ARGV] = (recorded / "crm_mon.xml").read_text()
    assert main(["site", "status"], host) == code
    assert line in "".join(capsys.readouterr())
