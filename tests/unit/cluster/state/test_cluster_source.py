"""Where a question about a cluster gets it from, and what is said where there is none."""

from __future__ import annotations

import pytest

from kvmha.cli.main import main
from kvmha.cluster.description import stored_description
from kvmha.cluster.state.cluster_source import read_applied_description, read_node_description, with_fence_times
from kvmha.cluster.whatif.simulation import Simulation
from kvmha.errors import UserError
from kvmha.host import CommandMissing, CommandTimeout
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Node
from kvmha.store.files import CLUSTER_YAML
from kvmha.tools.pacemaker import cib, crm_simulate
from kvmha.tools.pacemaker.cib import parse_tree
from kvmha.tools.pacemaker.crm_mon import ClusterStatus, FenceEvent, parse_time
from tests.fakes import FakeHost

QUERY = ("cibadmin", "--query")

DEMO = """\
cluster: demo
nodes:
  - {name: n1, addresses: [10.0.0.1], fencing: {agent: fence_ipmilan, options: {ip: 10.0.9.1}}}
  - {name: n2, addresses: [10.0.0.2], fencing: {agent: fence_ipmilan, options: {ip: 10.0.9.2}}}
guests:
  - {name: web1, config: /etc/kvmha/web1.xml, recovery_limit: 45}
"""


@pytest.mark.parametrize(
    ("text", "at"),
    [
        ("2026-11-23 03:24:44Z", 1795404284.0),
        ("2026-11-23 03:24:44.123456Z", 1795404284.123456),
        ("2026-11-23 04:24:44 +01:00", 1795404284.0),
        ("2026-11-23 03:24:44.5 +00:00", 1795404284.5),
        ("", None),
        ("yesterday", None),
    ],
)
def test_times_of_all_versions_of_crm_mon_are_read(text, at):
    assert parse_time(text) == at


def test_only_a_fencing_that_took_the_power_proves_anything_and_the_latest_counts():
    def event(target, status, completed, action="reboot"):
        return FenceEvent(target=target, action=action, status=status, completed=completed)

    events = (
        event("n1", "success", "2026-11-23 03:24:44Z"), event("n1", "success", "2026-11-22 03:24:44Z"),
        event("n2", "failed", "2026-11-23 03:24:44Z"), event("n2", "pending", ""),
        event("n2", "success", "2026-11-23 03:24:44Z", "on"),
    )  # fmt: skip
    seen = ClusterStatus(is_quorate=True, nodes=(), resources=(), fencings=events)
    found = with_fence_times(ClusterSnapshot(nodes=(Node(name="n1"), Node(name="n2"))), seen)
    assert [node.fenced_at for node in found.nodes] == [1795404284.0, None]


@pytest.mark.parametrize("verb", [["status"], ["whatif", "kill", "n1"]])
@pytest.mark.parametrize("answer", [CommandMissing, (102, "", "Could not connect")])
def test_without_a_cluster_one_sentence_says_what_to_do(capsys, monkeypatch, verb, answer):
    monkeypatch.setattr("os.geteuid", lambda: 0)
    host = FakeHost()
    host.commands[QUERY] = answer
    assert main(verb, host) == 2
    err = capsys.readouterr().err
    assert "run it on a node, or give a saved CIB with --cib" in err
    assert err.count("\n") == 1


def test_a_saved_cluster_is_not_watched_as_json(capsys):
    assert main(["status", "--watch", "--json", "--cib", "/cib.xml"], FakeHost()) == 2
    assert "--watch --json: needs the running cluster" in capsys.readouterr().err


def test_a_cib_that_cannot_be_read_is_named(capsys):
    assert main(["status", "--cib", "/gone.xml"], FakeHost()) == 2
    assert "/gone.xml: cannot read: No such file or directory" in capsys.readouterr().err


CIB = (
    '<cib><configuration><crm_config><cluster_property_set id="cib-bootstrap-options"><nvpair id="name" '
    'name="cluster-name" value="%s"/></cluster_property_set></crm_config></configuration></cib>'
)


@pytest.mark.parametrize(
    ("cluster", "text", "limit", "unread"),
    [
        ("demo", DEMO, 45, ""),
        ("other", DEMO, None, "describes the cluster demo, but this cluster is other"),
        ("demo", "cluster: [", None, "/etc/kvmha/cluster.yaml:"),
        ("demo", None, None, ""),
    ],
    ids=["its own", "another one's", "broken", "none"],
)
def test_a_node_s_own_description_is_taken_if_it_is_that_of_the_cluster(cluster, text, limit, unread):
    host = FakeHost()
    if text is not None:
        host.files[CLUSTER_YAML.path] = text.encode()
    wanted, said = read_node_description(host, parse_tree(CIB % cluster))
    assert (wanted.guests[0].recovery_limit if wanted else None) == limit
    assert unread in " ".join(said)
    assert bool(said) == bool(unread)


def with_applied(text, cluster="demo"):
    """Return the CIB of a cluster that keeps the description that was applied last."""
    root = parse_tree(CIB % cluster)
    stored_description.write(root, text)
    return cib.parse(cib.format_tree(root))


def test_where_a_node_has_no_file_the_description_that_was_applied_last_counts():
    wanted, said = read_applied_description(with_applied(DEMO))
    assert (wanted.guests[0].recovery_limit, said) == (45, ())
    assert read_applied_description(cib.parse(CIB % "demo")) == (None, ())
    assert read_applied_description(with_applied(DEMO, "other")) == (
        None, ("the description applied last: for the cluster demo, but this cluster is other",),
    )  # fmt: skip


def test_a_cib_that_is_larger_than_any_cluster_s_is_refused_before_it_is_read(monkeypatch):
    monkeypatch.setattr(cib, "MAX_BYTES", 1 << 20)
    with pytest.raises(UserError, match=r"x.xml: too large: 2 MiB \(at most 1 MiB"):
        parse_tree(f"<!--{'x' * (2 << 20)}-->{CIB}", "x.xml")


def test_a_scheduler_that_does_not_end_is_given_up_with_advice(monkeypatch):
    given = []

    def never(_host, _text, *, folder, injected, timeout):
        given.append((folder, injected, timeout))
        raise CommandTimeout(("crm_simulate",), f"did not end within {timeout:g} s")

    monkeypatch.setattr(crm_simulate, "transition", never)
    asking = Simulation(FakeHost(), "<cib/>", read=lambda *_: ClusterSnapshot(), folder="/f", bandwidth=1.0)
    asking.scheduler_s = 250.0
    with pytest.raises(CommandTimeout, match=r"within 300 s: .* \(simulate fewer events"):
        asking.run(["kill", "n1"])
    assert given == [("/f", (), 50.0)]
