"""crm_simulate: what the scheduler would do with a configuration, without doing it."""

from __future__ import annotations

import re

from kvmha.errors import UserError
from kvmha.host import CommandError, CommandFailed
from kvmha.policy.cluster.scheduler_plan import PlannedAction, PlannedChange, list_stuck
from kvmha.policy.hosts.program_version import parse_version
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from tempfile import TemporaryDirectory
    from typing import Any
    from xml.etree.ElementTree import Element

    from kvmha.host import Completed, Host

ARGV = ("crm_simulate", "--simulate", "--xml-pipe", "--output-as=xml")
"""Take a CIB from standard input and run the transition on paper (crm_simulate(8))."""

PLAN_ARGV = ("crm_simulate", "--run", "--xml-pipe", "--output-as=xml")
"""Only say what would be done."""

STATE_ARGV = ("crm_simulate", "--xml-pipe", "--output-as=xml")
"""Only read the CIB and say what it shows."""

MEMORY = "/run"
SPARE_MEMORY = "/dev/shm"
"""For a full /run. Without room here, no program reaches Pacemaker's daemons at all."""

LEAST_ROOM = 16 << 20

EVENT_TAG = "crm_event"
"""In a transition graph, the element that stands for something that the cluster itself does, such as a fencing."""

DISRUPTIVE = ("stop", "demote", "restart", "recover", "move", "migrate", "start", "promote")
"""Changes in the summary that interrupt a service, or begin one; reload is none."""


def temporary_folder() -> TemporaryDirectory[str]:
    """Return a context with a folder for saved clusters; for root in memory, as the disk may be full."""
    import os
    from tempfile import TemporaryDirectory

    if not os.access(MEMORY, os.W_OK):
        return TemporaryDirectory(prefix="kvmha-")
    space = os.statvfs(MEMORY)
    has_room = space.f_bavail * space.f_frsize >= LEAST_ROOM and (space.f_favail or not space.f_files)
    return TemporaryDirectory(prefix="kvmha-", dir=MEMORY if has_room else SPARE_MEMORY)


class Step(Record):
    """One operation that would be executed on a node."""

    operation: str
    resource: str
    node: str
    interval: str


class Transition(Record):
    """All that would happen."""

    changes: tuple[PlannedChange, ...]
    steps: tuple[Step, ...]
    fenced: tuple[str, ...]
    """Both are empty for a cluster of MANY_RESOURCES or more."""
    graph: tuple[PlannedAction, ...] = ()
    """Filled by ``transition`` only."""
    text: str = ""
    """All that was printed, for its part revised_cluster_status."""
    took_s: float = 0.0
    """How long the scheduler itself took. Filled by ``transition`` only."""
    is_last: bool = False
    """The scheduler is known to change nothing after it."""

    def disruptions(self, *subjects: str) -> tuple[PlannedChange, ...]:
        """Return the changes that interrupt, begin or move a service, of these resources or, none named, of all."""
        chosen = (change for change in self.changes if not subjects or change.subject.partition(":")[0] in subjects)
        return tuple(change for change in chosen if change.action in DISRUPTIVE)

    def status(self, part: str) -> str:
        """Return the part of what the scheduler printed that shows nodes and resources: before, or at the end."""
        return f"<shown>{self.text[self.text.find(f'<{part}>') : self.text.find(f'</{part}>')]}</{part}></shown>"

    @property
    def starting(self) -> frozenset[str]:
        """The resources that would be started, and that nothing blocks."""
        starts = (change for change in self.changes if change.action == "start" and not change.is_blocked)
        return frozenset(change.subject.partition(":")[0] for change in starts)


def simulate(host: Host, cib: str, *, timeout: float = 60.0) -> Transition:
    """Return what the scheduler would do with a CIB that holds the state of the nodes. Raises CommandError."""
    argv = ARGV if cib.count("<primitive ") < MANY_RESOURCES else PLAN_ARGV
    with temporary_folder() as folder:
        try:
            done = host.run(*argv, given=cib, timeout=timeout, env=_draft_environment(folder))
        except CommandFailed as error:
            done = error.done
            # A plan with a loop cannot be played, and is what the cluster wants all the same.
            if INVALID not in done.out or not list_stuck(plan_graph(host, cib, timeout=timeout)):
                raise
    transition = parse(done.out, is_played=argv == ARGV)
    if transition is None:
        raise CommandError(argv, "printed no readable result")
    return transition


def plan_graph(host: Host, cib: str, *, timeout: float = 60.0) -> tuple[PlannedAction, ...]:
    """Return the actions that the scheduler plans, also if they can never all be done. Raises CommandError."""
    with temporary_folder() as folder:
        graph = f"{folder}/{GRAPH}"
        host.run(*PLAN_ARGV, "--save-graph", graph, given=cib, timeout=timeout, env=_draft_environment(folder))
        return parse_graph(host.read_bytes(graph, GRAPH_LIMIT).decode())


def adds_disruptions(host: Host, cib: str, planned: Transition) -> bool:
    """Tell whether a transition disrupts something that the one of this CIB does not. Raises CommandError."""
    changes = {(change.action, change.subject) for change in planned.disruptions()}
    if changes:
        changes -= {(change.action, change.subject) for change in simulate(host, cib).disruptions()}
    return bool(changes)


def query_state(host: Host, cib: str, *, folder: str = "", timeout: float = 60.0) -> str:
    """Return, as XML, how the scheduler reads the status section of a CIB, in its part cluster_status.

    ``folder`` is where its draft goes (CIB_shadow_dir); empty for a temporary one. Raises CommandError, and
    UserError for a CIB that this release of Pacemaker does not take.
    """
    if not folder:
        with temporary_folder() as temporary:
            return query_state(host, cib, folder=temporary, timeout=timeout)
    return _run_scheduler(host, STATE_ARGV, cib, folder, timeout=timeout).out


FEATURES = re.compile(r'<cib\s[^>]*?\bcrm_feature_set="([^"]*)"')
OLDEST_FEATURES = "3.1.0"
"""The features of Pacemaker 2.0.0; the scheduler reads no CIB in another way for what it says beyond that."""


def with_oldest_features(cib: str) -> str:
    """Return a saved CIB as the scheduler of an older Pacemaker than the cluster's takes it, too.

    It discards every change of what claims later features than its own (lib/cib/cib_utils.c), and aborts on that in
    the middle of a simulation.
    """
    match = FEATURES.search(cib)
    if match is None or parse_version(match[1]) <= parse_version(OLDEST_FEATURES):
        return cib
    return f"{cib[: match.start(1)]}{OLDEST_FEATURES}{cib[match.end(1) :]}"


def transition(
    host: Host, cib: str, *, folder: str, injected: tuple[str, ...] = (), timeout: float = 120.0
) -> Transition:
    """Return what the scheduler would do, with the graph of it; the CIB after it is in ``folder``/after.xml.

    ``injected`` are options such as --op-inject. Raises CommandError, and UserError as ``query_state`` does.
    """
    if injected:
        cib = _inject(host, cib, injected, folder=folder, timeout=timeout)
    if cib.count("<primitive ") >= MANY_RESOURCES and (quick := _plan_and_play(host, cib, folder, timeout)):
        return quick
    graph = f"{folder}/{GRAPH}"
    after = f"{folder}/{AFTER}"
    argv = (*ARGV, "--save-graph", graph, "--save-output", after)
    began = host.now()
    done = _run_scheduler(host, argv, cib, folder, timeout=timeout, ok=(0, INCOMPLETE))
    took = host.now() - began
    result = parse(done.out)
    if result is None:
        raise CommandError(argv, "printed no readable result")
    actions = parse_graph(host.read_bytes(graph, GRAPH_LIMIT).decode())
    return result.replace(graph=actions, text=done.out, took_s=took)


MANY_RESOURCES = 20
"""From so many on crm_simulate takes longer to play a plan than to make two."""


def _plan_and_play(host: Host, cib: str, folder: str, timeout: float) -> Transition | None:
    """Return the same as ``transition``, with the plan played here; None if that is not possible.

    The scheduler reads the result again: if it takes anything there for a changed definition, it is not used.
    """
    from kvmha.tools.pacemaker.crm_simulate import played_graph

    def plan(text: str, *options: str) -> Transition | None:
        began = host.now()
        argv = (*PLAN_ARGV, *options)
        done = _run_scheduler(host, argv, text, folder, timeout=timeout, ok=(0, INCOMPLETE))
        result = parse(done.out, is_played=False)
        return result.replace(text=done.out, took_s=host.now() - began) if result and not done.rc else None

    first = plan(cib, "--save-graph", f"{folder}/{GRAPH}")
    if first is None:
        return None
    graph = host.read_bytes(f"{folder}/{GRAPH}", GRAPH_LIMIT).decode()
    actions = parse_graph(graph)
    after = played_graph.play(cib, graph, now=host.wall_clock()) if actions else cib
    second = first.replace(changes=(), took_s=0.0) if after is cib else None if after is None else plan(after)
    if after is None or second is None or any(change.action not in FOLLOWING for change in second.changes):
        return None
    host.write(f"{folder}/{AFTER}", after)
    status = second.text[second.text.find("<cluster_status>") : second.text.find("</cluster_status>")]
    revised = f"<revised_{status[1:]}</revised_cluster_status>{RESULT_END}"
    text = first.text.replace(RESULT_END, revised)
    took_s = first.took_s + second.took_s
    return first.replace(graph=actions, text=text, took_s=took_s, is_last=not second.changes)


FOLLOWING = ("start", "stop", "move", "migrate", "promote", "demote")
"""Changes that a plan may leave for the next one."""

INCOMPLETE = 1
"""The exit code where a plan could not be carried out to its end, such as a stop on a node that cannot be fenced; the
rest of it was, and is in the result (CRM_EX_ERROR)."""

INVALID = "An invalid transition was produced"
"""What it says of such a plan."""

# The second is in every result of a CIB that was read. Of a version that it does not know Pacemaker 3 says only "Error
# occurred", and ends as after a plan that was not carried out to its end.
RESULT_END = "</pacemaker-result>"
STATUS = "<cluster_status"

REFUSED_CODES = (65, 78, -6)
"""The exit codes for a CIB that matches no schema, of its own version or of a later one that it could be upgraded to
(CRM_EX_DATAERR, CRM_EX_CONFIG), and the signal by which it gives up on one that is not as it assumes (an assertion)."""

GRAPH = "graph.xml"
AFTER = "after.xml"
INJECTED = "injected.xml"
GRAPH_LIMIT = 512 * 1024 * 1024


def _inject(host: Host, cib: str, injected: tuple[str, ...], *, folder: str, timeout: float) -> str:
    """Return a CIB after something was injected into it.

    The plan is another call's: Pacemaker 3.0.0 prints none as XML in the one that injects.
    """
    path = f"{folder}/{INJECTED}"
    _run_scheduler(host, (*STATE_ARGV, "--save-input", path, *injected), cib, folder, timeout=timeout)
    return host.read_bytes(path, GRAPH_LIMIT).decode()


def _run_scheduler(host: Host, argv: tuple[str, ...], cib: str, folder: str, **more: Any) -> Completed:
    try:
        done = host.run(*argv, given=cib, env=_draft_environment(folder), **more)
        if not _is_refusal(done):
            return done
        reason = ""
    except CommandFailed as error:
        if error.done.rc not in REFUSED_CODES and not _is_refusal(error.done):
            raise
        reason = f": {error}" if error.done.err else ""
    version = cib.partition("validate-with=")[2][:40].split('"')
    named = f" (validate-with={version[1]})" if len(version) > 2 else ""
    raise UserError(f"Pacemaker's scheduler on this machine refuses this CIB{named}{reason}")


def _is_refusal(done: Completed) -> bool:
    """Tell whether a whole result says nothing of the CIB; one that is broken off, or missing, is a failure."""
    return done.rc == INCOMPLETE and RESULT_END in done.out and STATUS not in done.out


def _draft_environment(folder: str) -> dict[str, str]:
    """Return where crm_simulate writes its copy of the CIB. Its own place is in /var, which may be full."""
    return {"CIB_shadow_dir": folder} if folder else {}


def parse_graph(xml: str) -> tuple[PlannedAction, ...]:
    """Read a transition graph, in the order of the ids. Raises CommandError if it cannot be parsed."""
    from xml.etree import ElementTree

    try:
        root = ElementTree.fromstring(xml)
    except ElementTree.ParseError as error:
        raise CommandError(("crm_simulate",), f"wrote a transition graph that cannot be parsed: {error}") from None
    actions = []
    for synapse in root.iter("synapse"):
        after = tuple(int(trigger.get("id", "0")) for trigger in synapse.iterfind("inputs/trigger/*"))
        actions += [_action(element, after) for element in synapse.iterfind("action_set/*")]
    return tuple(sorted(actions, key=lambda action: action.id))


def _action(element: Element, after: tuple[int, ...]) -> PlannedAction:
    # The key is RESOURCE_OPERATION_INTERVAL, and all three may have underscores but the last.
    key = element.get("operation_key", "")
    operation = element.get("operation", "")
    rest, _, interval = key.rpartition("_")
    primitive = element.find("primitive")
    attributes = element.find("attributes")
    if primitive is not None:
        # The instance of a clone is named by its long id.
        resource = primitive.get("long-id", "") or primitive.get("id", "")
        resource = resource.rpartition(":")[2] if not resource.rpartition(":")[2].isdigit() else resource
    else:
        resource = rest[: -len(operation) - 1] if rest.endswith(f"_{operation}") else ""
    node = element.get("on_node", "") or ("" if attributes is None else attributes.get("CRM_meta_on_node", ""))
    return PlannedAction(
        id=int(element.get("id", "0")),
        operation=operation,
        resource=resource,
        node=node,
        interval_ms=int(interval) if interval.isdigit() else 0,
        is_real=element.tag in ("rsc_op", EVENT_TAG),
        after=after,
    )


def parse(xml: str, *, is_played: bool = True) -> Transition | None:
    """Read crm_simulate's XML; None if it cannot be parsed. A plan that was not played has no steps."""
    from xml.etree import ElementTree

    try:
        root = ElementTree.fromstring(_without_status(xml))
    except ElementTree.ParseError:
        return None
    # What it logs at the same time may leave several results in one document; the first is that of the simulation.
    actions = root.find("actions")
    transition = root.find("transition")
    if transition is None and (is_played or STATUS not in xml):
        return None
    transition = ElementTree.Element("transition") if transition is None else transition
    planned = [] if actions is None else list(actions)
    return Transition(
        changes=tuple(_change(each) for each in planned if not _is_only_listed(each)),
        steps=tuple(
            Step(
                operation=action.get("op", ""),
                resource=action.get("resource", ""),
                node=action.get("node", ""),
                interval=action.get("interval", ""),
            )
            for action in transition.iter("rsc_action")
        ),
        fenced=tuple(action.get("target", "") for action in transition.iter("fencing_action")),
    )


def _without_status(xml: str) -> str:
    """Leave out how the cluster is before and after, of a large one nearly all of it, for whoever reads the rest."""
    for part in ("cluster_status", "revised_cluster_status"):
        start = xml.find(f"<{part}>")
        end = xml.find(f"</{part}>")
        if 0 <= start < end:
            xml = xml[:start] + xml[end + len(part) + 3 :]
    return xml


def _is_only_listed(element: Element) -> bool:
    """Tell whether a stop is listed only because it is ordered after that of a resource which cannot be stopped.

    So are the replicas of a guest that is blocked or unmanaged, although nothing is to stop them (seen with 2.1.5).
    """
    words = element.get("reason", "").split()
    is_blocked_stop = (element.get("action"), element.get("blocked")) == ("stop", "true")
    return (
        is_blocked_stop and ":" in element.get("resource", "") and (words[:1], words[-1:]) == (["required"], ["stop"])
    )


def _change(element: Element) -> PlannedChange:
    if element.tag == "node_action":
        action = element.get("task", "")
        subject = element.get("node", "")
        source = ""
    else:
        action = element.get("action", "")
        subject = element.get("resource", "")
        source = element.get("source", element.get("node", ""))
    return PlannedChange(
        action=action,
        subject=subject,
        source=source,
        target=element.get("dest", ""),
        reason=element.get("reason", ""),
        is_blocked=element.get("blocked") == "true",
    )
