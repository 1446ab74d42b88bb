"""Bystanders, Recovery and Silence on a real cluster. conftest.py holds each test to them, in each StoryLab.

A test with several acts may call the checks between them, so that the guests of one act are bystanders of the next.
"""

from __future__ import annotations

import re
from collections import Counter
from xml.etree import ElementTree

from kvmha.record import Record
from kvmha.tools.pacemaker import crm_mon
from tests.lab import node_views
from tests.lab.story_lab import PATIENCE, query_at_rest

RECOVERY_S = 120.0

SLOW_NODE_FACTOR = 3
"""On RECOVERY_S for nodes with kernels of their own, as the lab's timing.patience is on the cluster's timeouts."""

RESYNC_LIMIT_S = 1200.0

IDLE_S = 65.0
"""Each of the frequent timers fires in this time."""

GROWTH_STEPS = 6
"""After a boot each slower timer makes its files in /run once, so a folder that grows twice need not be a leak."""

TIMER_ROUNDS = 10
"""The timers may have work left from a story, and each change that they make gives them one more run."""

DECISIONS = {
    "accept a loss": "only a person may give up data that a lost replica has",
    "heal a split brain": "only a person may choose whose writes are discarded",
    "start the cluster": "a person has stopped it on a node, or has not set it up to the end",
    "grant the ticket": "the guests of a site without booth's ticket belong to the other site",
}
"""What Recovery does not wait for. A test that ends so sets ``lab.story.decision``."""

MEASUREMENTS = re.compile(r"kvmha-(node-facts|start-files|lock-times|fence-proof|fenced)")
"""The attributes that a node may publish when their value has changed."""

LIMITED_FOLDERS = ("/pacemaker/cib", "/pacemaker/pengine")
"""Pacemaker reuses its names there, but for the inputs of transitions "with errors", which ALARM finds."""

ALARM = re.compile(r"S_ELECTION|\b(error|crit):|\(with errors\)")
PASSING_IDS = ("kvmha-history-", "kvmha-move-", "kvmha-shutdown-", "drbd-fence")
UNWELL_REPLICA = re.compile(r"connection:(?!Connected)|[ -]disk:(?!UpToDate|Diskless (peer-)?client:yes)")


class Violation(AssertionError):
    """An invariant does not hold."""

    def __init__(self, invariant, errors):
        self.lines = [f"{invariant}: {error}" for error in errors]
        super().__init__("\n".join(self.lines))


# ---------------------------------------------------------------- Bystanders


def check_bystanders(lab):
    """Raise Violation if the story so far has harmed a guest or a host outside of it. A new story begins."""
    story = lab.story
    if errors := bystander_errors(story, lab.begin_story()):
        raise Violation("Bystanders", errors)


def bystander_errors(story, views):
    """Return a line for each host that went off without a fault, and each guest that lost its process unnamed."""
    went_off = {node for node, boot in story.boots.items() if node not in views or views[node].boot != boot}
    errors = [f"{node}: went off, though no fault hit it" for node in sorted(went_off - story.hit)]
    if len(errors) <= story.splits:
        errors = []
    for guest, (node, pid) in sorted(story.processes.items()):
        if node in story.hit | went_off or story.is_named(guest):
            continue
        if node not in views or views[node].processes.get(guest) != pid:
            errors.append(f"{guest}: lost its process {pid} on {node}, though no command named it")
    return errors


# ------------------------------------------------------------------ Recovery


def check_recovery(lab, limit_s=RECOVERY_S):
    """Wait, without a command, until each guest runs and is protected. Raises Violation after the limit and resyncs."""
    left_s = limit_s * (SLOW_NODE_FACTOR if lab.plan.has_kernels else 1) * PATIENCE
    deadline = lab.host.now() + left_s + RESYNC_LIMIT_S
    while True:
        begun = lab.host.now()
        errors = _gather_recovery_errors(lab)
        if not errors:
            return
        if left_s <= 0 or begun > deadline:
            raise Violation("Recovery", errors)
        lab.host.sleep(max(1.0, lab.host.now() - begun))
        if not any("replication:Sync" in error for error in errors):
            left_s -= lab.host.now() - begun


def _gather_recovery_errors(lab):
    views = node_views.gather_views(lab)
    script = f"echo '<both>' && {' '.join(crm_mon.ARGV)} && cibadmin --query && echo '</both>'"
    for node in views:
        if text := node_views.ask(lab, node, script):
            return recovery_errors(*ElementTree.fromstring(text), views)
    return ["no cluster answers"]


def recovery_errors(status, cib, views):
    """Return what keeps a guest from running, or from coming back after its host's loss, by crm_mon and the CIB."""
    errors = [
        f"{node.get('name')}: not online"
        for node in status.iterfind("nodes/node[@type='member']")
        if node.get("online") != "true" or node.get("unclean") == "true" or node.get("name") not in views
    ]
    for resource in status.iterfind("resources//resource"):
        errors += _resource_errors(resource, views)
    for state in cib.iterfind("status/node_state"):
        counts = (pair.get("name") for pair in state.iterfind(".//nvpair[@value='INFINITY']"))
        errors += [f"{state.get('uname')}: shut by {name}" for name in counts if name.startswith("fail-count-")]
    ids = (each.get("id", "") for each in cib.iter() if each.tag == "rsc_location" or each.tag.endswith("_attributes"))
    errors += [f"{name} is left" for name in ids if name.startswith(PASSING_IDS)]
    for node, view in views.items():
        errors += [f"{node}: DRBD: {line}" for line in view.replicas if UNWELL_REPLICA.search(line)]
    return errors


def _resource_errors(resource, views):
    name = resource.get("id")
    agent = resource.get("resource_agent")
    is_guest = agent.endswith(":VirtualDomain")
    if not is_guest and not agent.startswith("stonith:"):
        return []
    if resource.get("failed") == "true":
        return [f"{name}: {'blocked' if resource.get('blocked') == 'true' else 'failed'}"]
    if resource.get("target_role") == "Stopped" or resource.get("managed") == "false":
        return []
    if resource.get("role") != "Started":
        return [f"{name}: {resource.get('role')}"]
    nodes = [node.get("name") for node in resource.iterfind("node")]
    processes = [node for node, view in views.items() if name in view.processes]
    if is_guest and processes != nodes:
        return [f"{name}: started on {', '.join(nodes)}, but its process is on {', '.join(processes) or 'no node'}"]
    return []


# ------------------------------------------------------------------- Silence


class Sample(Record):
    """The CIB at one moment, the entries of each folder, and Pacemaker's log since the sample before."""

    at: float
    cib: str
    entries: Counter
    log: tuple = ()


def check_silence(lab, idle_s=0.0):
    """Raise Violation unless the timers, run at once, come to rest, and the cluster is then silent for ``idle_s``."""
    node = next(node for node, view in node_views.gather_views(lab).items() if view.is_member)
    last = _take_sample(lab, node)
    for _ in range(TIMER_ROUNDS):
        before = last
        node_views.run_timers(lab)
        is_at_rest = query_at_rest(lab, node) is not None
        last = _take_sample(lab, node, before)
        errors = silence_errors([before, last]) + ([] if is_at_rest else ["the cluster is still at work"])
        # A watch that has found the cluster busy writes nothing now, and does its work later.
        if not errors and (not idle_s or node_views.is_watch_done(lab)):
            break
    if idle_s and not errors:
        samples = [last]
        while needs_sample(samples):
            lab.host.sleep(idle_s / 2)
            samples.append(_take_sample(lab, node, samples[-1]))
        errors = silence_errors(samples)
        lab.has_idled = lab.has_idled or idle_s >= IDLE_S
    if errors:
        raise Violation("Silence", errors)


def needs_sample(samples):
    """Tell whether the idle time is not over, or a folder has grown at each step and may yet come to rest."""
    steps = len(samples) - 1
    return steps < 2 or (steps < GROWTH_STEPS and bool(_list_growing(samples)))


def _take_sample(lab, asked, before=None):
    now = lab.host.wall_clock()
    entries = Counter()
    log = []
    answers = node_views.ask_all(lab, node_views.LISTEN, f"{before.at if before else now:.3f}")
    assert asked in answers, f"{asked}: cannot read its journal"
    for node, text in answers.items():
        for line in text.splitlines():
            if line.startswith("in /"):
                entries[f"{node}: {line.removeprefix('in ')}"] += 1
            else:
                log.append(f"{node}: {line.strip()}")
    cib = lab.observe(asked, "cibadmin", "--query", timeout=60).out
    return Sample(at=now, cib=cib, entries=entries, log=tuple(log))


def silence_errors(samples):
    """Return the writes, elections and errors between samples, and the folders that grew from each one to the next."""
    errors = []
    for before, after in zip(samples, samples[1:]):
        errors += _write_errors(ElementTree.fromstring(before.cib), ElementTree.fromstring(after.cib))
        errors += filter(ALARM.search, after.log)
    return errors + [f"{folder} grows" for folder in _list_growing(samples)]


def _list_growing(samples):
    steps = list(zip(samples, samples[1:]))
    folders = (folder for folder in samples[-1].entries if not folder.endswith(LIMITED_FOLDERS))
    return [folder for folder in folders if all(new.entries[folder] > old.entries[folder] for old, new in steps)]


def _write_errors(before, after):
    old, new = (f"{cib.get('epoch')}.{cib.get('num_updates')}" for cib in (before, after))
    changed = {name for name, _ in _list_elements(before) ^ _list_elements(after)}
    others = sorted(name for name in changed if not MEASUREMENTS.fullmatch(name))
    if old == new or (changed and not others):
        return []
    return [f"the CIB was written ({old} to {new}): {', '.join(others) or 'to no effect'}"]


def _list_elements(cib):
    """Return the name and the attributes of each element, without the sets that only hold pairs."""
    elements = (each for each in cib.iterfind("*//*") if not each.tag.endswith("_attributes"))
    return {(each.get("name") or each.get("id", each.tag), frozenset(each.items())) for each in elements}
