"""kvmha drain against what speaks against it: refused, or done and logged."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kvmha import PROMOTION_SCORE_PREFIX
from kvmha.cli.main import main
from kvmha.cli.maintenance import drain as cli
from kvmha.errors import UNCHANGED
from kvmha.features.migration import drain
from kvmha.policy.migration import drain_plan
from kvmha.store import decision_journal
from kvmha.tools import drbd
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.crm_mon import NodeStatus
from tests.fakes import FakeHost

REFUSAL = "web2: no node can take it: n2: short of 1.0 GiB for web2"


@pytest.fixture
def asked(mocker):
    """Return a function that asks to drain a node whose guest has nowhere to go, and what was logged and done."""
    logged = []
    recorded = []
    done = []
    status = SimpleNamespace(is_online=True, is_standby=False)
    context = SimpleNamespace(
        host=FakeHost(), check_node=lambda name: name, nodes=(), access=None, document=None,
        status=SimpleNamespace(node=lambda _name: status, resources=()),
        records=SimpleNamespace(properties={}, colocations=(), primitives=tuple, effective=None),
    )  # fmt: skip
    plan = drain_plan.DrainPlan(
        items=(), refusals=(drain_plan.StuckGuest(guest="web2", reasons=("n2: short of 1.0 GiB for web2",)),),
        at_once=2, seconds=0.0,
    )  # fmt: skip
    mocker.patch.object(drain, "MigrationContext", return_value=context)
    mocker.patch.object(drain, "list_guests_on", return_value=())
    mocker.patch.object(drain, "data_loss_errors", return_value=[])
    mocker.patch.object(drain.claims, "query", return_value=[])
    mocker.patch.object(drain.waiting_writes, "refuse_standby")
    mocker.patch.object(drain, "GuestShutdown")
    mocker.patch.object(drain.drain_plan, "plan_drain", return_value=plan)
    mocker.patch.object(drain.placement_check, "drain_refusals", return_value=())
    mocker.patch.object(decision_journal, "record", lambda *_words, **fields: recorded.append(fields["overridden"]))
    mocker.patch.object(decision_journal, "log_warning", logged.append)

    def run(*, is_forced):
        done.append(is_forced)
        return drain.DrainResult(seconds=1.0)

    mocker.patch.object(cli, "Drain", return_value=SimpleNamespace(run=run, is_in_standby=True))

    def ask(*words):
        context.is_dry_run = "--dry-run" in words
        return main(["drain", "n1", *words], FakeHost()), recorded, logged, done

    return ask


SCORE = f"{PROMOTION_SCORE_PREFIX}r1"

WITH_REPLICA = (
    '<cib><configuration><resources><primitive id="d" class="ocf" provider="kvmha" type="DRBD">'
    '<instance_attributes id="p"><nvpair id="r" name="drbd_resource" value="r1"/></instance_attributes>'
    "</primitive></resources></configuration></cib>"
)


def seen_from_elsewhere(**scores: str):
    """Return what a node without DRBD sees of three others: the promotion score of each, empty for none."""
    nodes = tuple(
        NodeStatus(
            name=name, is_online=score != "off", is_unclean=False, is_standby=False,
            attributes={SCORE: score} if score else {},
        )
        for name, score in scores.items()
    )  # fmt: skip
    return SimpleNamespace(
        host=FakeHost(), here="n9", records=cib.parse(WITH_REPLICA), status=SimpleNamespace(nodes=nodes)
    )


@pytest.mark.parametrize(
    ("scores", "is_refused"),
    [
        pytest.param({"n1": "10000", "n2": "9999"}, False, id="another-one"),
        pytest.param({"n1": "10000", "n2": "10"}, True, id="another-one-that-lives-on-this-ones-disk"),
        pytest.param({"n1": "10000", "n2": ""}, True, id="no-other-one"),
        pytest.param({"n1": "10000", "n2": "many"}, True, id="a-score-that-is-none"),
        pytest.param({"n1": "", "n2": "10000"}, False, id="none-here"),
        pytest.param({"n1": "10", "n2": ""}, False, id="none-that-is-up-to-date-here"),
    ],
)
def test_the_last_copy_of_a_disk_is_seen_from_a_node_that_has_none(scores, is_refused):
    found = drain.data_loss_errors(seen_from_elsewhere(**scores), "n1")
    assert bool(found) == is_refused
    assert not found or found == [
        "DRBD resource r1 would be left without an UpToDate replica, according to its promotion scores"
    ]


EVENTS = """\
exists resource name:r1 role:Primary suspended:no
exists connection name:r1 peer-node-id:1 conn-name:n2 connection:Connected role:Secondary
exists device name:r1 volume:0 minor:0 disk:{here}
exists peer-device name:r1 peer-node-id:1 conn-name:n2 volume:0 replication:Established peer-disk:{there}
exists -
"""


@pytest.mark.parametrize(
    ("node", "here", "there", "is_refused"),
    [
        ("n1", "UpToDate", "UpToDate", False),
        ("n1", "UpToDate", "Inconsistent", True),
        ("n2", "UpToDate", "UpToDate", False),
        ("n2", "Inconsistent", "UpToDate", True),
    ],
)
def test_what_drbd_itself_says_here_counts_before_any_score(node, here, there, is_refused):
    seen = seen_from_elsewhere(n1="10000", n2="")
    seen.here = "n1"
    seen.host.files[drbd.LOADED] = b""
    seen.host.commands[drbd.events_argv()] = EVENTS.format(here=here, there=there)
    found = drain.data_loss_errors(seen, node)
    assert found == (["DRBD resource r1 would be left without an UpToDate replica"] if is_refused else [])


def test_a_copy_on_a_node_that_is_off_is_none():
    there = seen_from_elsewhere(n1="10000", n2="9999")
    n1, n2 = there.status.nodes
    there.status = SimpleNamespace(nodes=(n1, n2.replace(is_online=False)))
    assert drain.data_loss_errors(there, "n1") != []


def test_a_guest_that_has_nowhere_to_go_keeps_its_node(asked, capsys):
    assert asked() == (2, [False], [], [])
    assert capsys.readouterr().err == f"kvmha: {REFUSAL}\nn1: not drained (--override drains it anyway)\n{UNCHANGED}\n"


@pytest.mark.parametrize("option", ["--override", "--force"])
def test_who_overrides_that_drains_and_is_in_the_log(asked, option):
    assert asked(option) == (0, [True], [f"n1: drained with --override in spite of: {REFUSAL}"], [True])


def test_a_dry_run_ends_like_the_real_one_and_neither_records_nor_logs(asked, capsys):
    assert asked("--dry-run") == (2, [], [], [])
    assert capsys.readouterr().out == f"{REFUSAL}\nn1: would not be drained (--override drains it anyway)\n"
    assert asked("--override", "--dry-run") == (0, [], [], [])
    assert f"n1: would be drained with --override in spite of: {REFUSAL}" in capsys.readouterr().out
