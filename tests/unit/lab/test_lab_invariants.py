"""Each rule of the labs' invariants can fail, and a violation fails its test."""

from __future__ import annotations

from collections import Counter
from types import SimpleNamespace
from xml.etree import ElementTree

import pytest

from kvmha.host import Host
from kvmha.lab.plan import make_plan
from tests.lab import invariants, node_views
from tests.lab.invariants import Sample, bystander_errors, needs_sample, recovery_errors, silence_errors
from tests.lab.judge import Judge
from tests.lab.node_views import NodeView
from tests.lab.story_lab import StoryLab

N1 = NodeView(boot="a", processes={"web1": "11"})
N2 = NodeView(boot="b", processes={"web2": "22"})
VIEWS = {"n1": N1, "n2": N2}
RESTARTED = {"n1": N1.replace(processes={"web1": "12"}), "n2": N2}

STATUS = """\
<result><nodes><node name="n1" type="member" online="true" unclean="false"/></nodes><resources>
<resource id="fence-n1" role="Started" resource_agent="stonith:fence_ipmilan"/>
<resource id="web1" role="Started" resource_agent="ocf:kvmha:VirtualDomain" failed="false"><node name="n1"/></resource>
</resources></result>"""

CIB = """\
<cib epoch="7" num_updates="1"><configuration><constraints><rsc_location id="prefers"/></constraints></configuration>
<status><node_state uname="n1"><nvpair name="fail-count-web1" value="1"/><nvpair name="kvmha-node-facts" value="old"/>
</node_state></status></cib>"""

SILENT = Sample(at=0.0, cib=CIB, entries=Counter())


@pytest.fixture
def lab(monkeypatch):
    lab = StoryLab(Host(), make_plan("a", nodes=2))
    lab.views = VIEWS
    monkeypatch.setattr(node_views, "gather_views", lambda lab: lab.views)
    monkeypatch.setattr(StoryLab, "running", [lab])
    lab.begin_story()
    return lab


@pytest.mark.parametrize(
    ("node", "line", "is_named"),
    [
        ("n2", "kvmha guest restart web1", True),
        ("n2", "kvmha drain n1", True),
        ("n1", "kill -KILL 11", True),
        ("n1", "systemctl --no-block reboot", True),
        ("n2", "kill -KILL 11", False),
        ("n1", "kvmha drain n2", False),
        ("n1", "kvmha migrate web2 n1", False),
        ("n1", "kvmha guest restart web10", False),
        ("n1", "kvmha guest restart web1 --dry-run", False),
        ("n1", "virsh domstate web1", False),
        ("n1", "kvmha drill run power-cut --node n2 --watch=web1=tcp://web1:22", False),
    ],
)
def test_only_a_guest_that_was_named_may_lose_its_process(lab, node, line, is_named):
    lab.story.note_command(node, line)
    assert bystander_errors(lab.story, VIEWS) == []
    assert len(bystander_errors(lab.story, RESTARTED)) == (0 if is_named else 1)


@pytest.mark.parametrize("views", [{}, {"n1": N1.replace(boot="c")}])
def test_a_host_stays_on_when_it_is_drained_and_its_peer_dies(lab, views):
    lab.story.touch("n2")
    lab.story.empty("n1")
    assert bystander_errors(lab.story, views) == ["n1: went off, though no fault hit it"]


def test_a_split_costs_a_pair_either_host_and_nothing_of_the_other(lab):
    lab.story.note_cut("n1")
    assert bystander_errors(lab.story, {"n1": N1}) == []
    assert bystander_errors(lab.story, {"n2": N2}) == []
    assert bystander_errors(lab.story, {"n1": RESTARTED["n1"]})
    assert bystander_errors(lab.story, {})


def find_unrecovered(old="", new="", views=VIEWS):
    return recovery_errors(*(ElementTree.fromstring(text.replace(old, new)) for text in (STATUS, CIB)), views)


@pytest.mark.parametrize(
    ("old", "new", "errors"),
    [
        ("", "", []),
        ('unclean="false"', 'unclean="true"', ["n1: not online"]),
        ('"Started"', '"Stopped"', ["fence-n1: Stopped", "web1: Stopped"]),
        ('"Started"', '"Stopped" target_role="Stopped"', []),
        ('failed="false"', 'failed="true" blocked="true" managed="false"', ["web1: blocked"]),
        ('<node name="n1"/>', '<node name="n2"/>', ["web1: started on n2, but its process is on n1"]),
        ('value="1"', 'value="INFINITY"', ["n1: shut by fail-count-web1"]),
        ("prefers", "drbd-fence-web1", ["drbd-fence-web1 is left"]),
    ],
)
def test_what_keeps_a_guest_down_or_unprotected(old, new, errors):
    assert find_unrecovered(old, new) == errors


@pytest.mark.parametrize(
    ("line", "count"),
    [
        ("connection name:web1 connection:Connected role:Secondary", 0),
        ("connection name:web1 connection:StandAlone role:Unknown", 1),
        ("device name:web1 disk:UpToDate", 0),
        ("device name:web1 disk:Diskless client:yes", 0),
        ("device name:web1 disk:Diskless client:no", 1),
        ("peer-device name:web1 replication:SyncSource peer-disk:Inconsistent", 1),
    ],
)
def test_a_replica_protects_only_while_it_is_current(line, count):
    assert len(find_unrecovered(views={"n1": N1.replace(replicas=(line,))})) == count


@pytest.mark.parametrize(
    ("old", "new", "errors"),
    [
        ("", "", ["the CIB was written (7.1 to 7.2): to no effect"]),
        ('value="1"', 'value="2"', ["the CIB was written (7.1 to 7.2): fail-count-web1"]),
        ('"old"', '"new"', []),
    ],
)
def test_only_a_changed_measurement_may_be_written(old, new, errors):
    written = CIB.replace('num_updates="1"', 'num_updates="2"').replace(old, new)
    assert silence_errors([SILENT, SILENT.replace(cib=written)]) == errors


@pytest.mark.parametrize("line", ["notice: State transition S_IDLE -> S_ELECTION", "error: No fence device"])
def test_elections_and_errors_break_the_silence(line):
    assert silence_errors([SILENT, SILENT.replace(log=("notice: High CPU load", line))]) == [line]


@pytest.mark.parametrize(("counts", "errors"), [(range(7), ["/run grows"]), ((0, 1, 1), []), ((0, 2, 3, 3), [])])
def test_a_folder_may_not_keep_growing(counts, errors):
    samples = [SILENT.replace(entries=Counter({"/run": count})) for count in counts]
    assert needs_sample(samples[:-1])
    assert not needs_sample(samples)
    assert silence_errors(samples) == errors


def test_a_violation_fails_its_test(lab):
    judge = Judge()
    with judge.watch_bystanders():
        lab.views = RESTARTED
    with pytest.raises(pytest.fail.Exception, match="web1"):
        judge.report()


def test_a_test_may_stop_only_one_timer(lab, monkeypatch):
    monkeypatch.setattr(lab, "_switch_timer", lambda *_: None)
    with lab.without_timer("a.timer"), pytest.raises(AssertionError, match="only one"), lab.without_timer("b.timer"):
        pass


def test_a_guest_is_a_bystander_once_it_is_created(lab):
    lab.story.note_command("n1", "kvmha guest create new1 image=base.raw")
    lab.story.note_guests({"n1": N1.replace(processes={"new1": "33"})})
    assert bystander_errors(lab.story, VIEWS) == ["new1: lost its process 33 on n1, though no command named it"]


@pytest.mark.parametrize(("check", "line"), [("check_recovery", "X: ()"), ("check_silence", "X: (0.0,)\nX: (65.0,)")])
def test_a_lab_is_judged_after_a_test_and_for_longer_at_its_end(lab, monkeypatch, check, line):
    def violate(_lab, *more):
        raise invariants.Violation("X", [more])

    judge = Judge()
    item = SimpleNamespace(funcargs={})
    monkeypatch.setattr(invariants, "check_recovery", lambda _lab: None)
    monkeypatch.setattr(invariants, check, violate)
    monkeypatch.setattr(StoryLab, "before_down", [judge.end_lab])
    lab.note_command("n1", "kvmha status")
    judge.end_fixtures(item)
    lab.finish()
    with pytest.raises(pytest.fail.Exception) as raised:
        judge.report()
    assert str(raised.value) == line
