"""./dev bench decisions: what decisions cost in clusters of three sizes, and how that grows with the guests.

The clusters are texts: CIBs in which all guests run, with sizes, preferences and pairs that are kept apart. Beside our
part stands what Pacemaker's own scheduler takes (crm_simulate of a lab image).
"""

from __future__ import annotations

import argparse
import hashlib
import json
import math
import resource
import sys
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING
from unittest import mock

from rich.console import Console
from rich.table import Table

from kvmha.actions.admission import room_check
from kvmha.actions.admission.author import find_author
from kvmha.cli.lab_progress import progress_printer
from kvmha.cluster.description import cluster_yaml
from kvmha.cluster.facts import facts_from_files
from kvmha.cluster.state import cluster as gather
from kvmha.cluster.whatif.simulation import Simulation
from kvmha.features.apply import apply_plan, described_definitions
from kvmha.policy import placement
from kvmha.policy.placement import admission
from kvmha.record import Record, plain
from kvmha.store import decision_journal, decision_reader
from kvmha.store.files import DECISIONS
from kvmha.tools.pacemaker import cib as cib_reader
from kvmha.tools.pacemaker import crm_mon, crm_simulate
from kvmha.tools.pacemaker.cib import difference, simulated_events
from tests import pacemaker

if TYPE_CHECKING:
    from collections.abc import Callable

    from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot

SIZES = ((3, 30), (8, 200), (32, 2000))
GROWTH = ((32, 500), (32, 1000), (32, 2000), (32, 4000))
LIMIT_S = 1.0
SLACK = 1.5
"""How far above n log n the growth may seem: one measurement of some tenths of a second is no better than that."""

MOST_RUNS = 5
MOST_GROWTH = 12

GUEST_MIB = (1024, 2048, 2048, 4096, 8192)


class Row(Record):
    """One cluster: seconds of each part."""

    nodes: int
    guests: int
    read_s: float
    """From the text of the CIB to a snapshot, what the scheduler says of its state given."""
    n_plus_one_s: float
    admission_s: float
    whatif_own_s: float
    """What kvmha whatif kill takes beside the scheduler."""
    scheduler_s: float
    """What crm_simulate takes of that."""
    memory_mib: int
    """The most that this process had in memory so far."""
    holds: bool | None

    @property
    def decisions_s(self) -> float:
        """Our part: N+1 and what-if."""
        return self.n_plus_one_s + self.whatif_own_s


def cib(nodes: int, guests: int) -> str:
    """Return a CIB of that many nodes with guests that all run, and room for the loss of one node and some more."""
    sizes = [GUEST_MIB[number % len(GUEST_MIB)] for number in range(guests)]
    capacity = int(sum(sizes) / max(nodes - 1, 1) * 1.15) + 2 * max(GUEST_MIB)
    digest = hashlib.md5(b" <parameters/>\n").hexdigest()
    load = [0] * nodes
    history: list[list[str]] = [[] for _ in range(nodes)]
    primitives = []
    constraints = []
    for number, size in enumerate(sizes):
        name = f"web{number}"
        place = load.index(min(load))
        load[place] += size
        primitives.append(
            f'<primitive id="{name}" class="ocf" provider="kvmha" type="VirtualDomain">'
            f'<meta_attributes id="{name}-m"><nvpair id="{name}-live" name="allow-migrate" value="true"/>'
            f'<nvpair id="{name}-s" name="resource-stickiness" value="1000"/></meta_attributes>'
            f'<utilization id="{name}-u"><nvpair id="{name}-u-m" name="hv_memory" value="{size}"/></utilization>'
            "</primitive>"
        )
        history[place].append(
            f'<lrm_resource id="{name}" class="ocf" provider="kvmha" type="VirtualDomain">'
            f'<lrm_rsc_op id="{name}_last_0" '
            f'operation_key="{name}_start_0" operation="start" crm_feature_set="3.15.0" transition-key="1:1:0:a" '
            f'transition-magic="0:0;1:1:0:a" call-id="{number + 1}" rc-code="0" op-status="0" interval="0" '
            f'last-rc-change="1000" exec-time="700" queue-time="0" op-digest="{digest}"/></lrm_resource>'
        )
        if number % 4 == 0:
            constraints.append(f'<rsc_location id="l{number}" rsc="{name}" node="n{place + 1}" score="50"/>')
        if number % 10 == 1:
            constraints.append(
                f'<rsc_colocation id="c{number}" rsc="{name}" with-rsc="web{number - 1}" score="-INFINITY"/>'
            )
    rows = "".join(
        f'<node id="{number}" uname="n{number}"><utilization id="u{number}"><nvpair id="u{number}-m" name="hv_memory" '
        f'value="{capacity + 200 * math.ceil(guests / nodes) * 2}"/></utilization></node>'
        for number in range(1, nodes + 1)
    )
    states = "".join(
        f'<node_state id="{number}" uname="n{number}" in_ccm="true" crmd="online" join="member" expected="member">'
        f'<lrm id="{number}"><lrm_resources>{"".join(history[number - 1])}</lrm_resources></lrm></node_state>'
        for number in range(1, nodes + 1)
    )
    fencing = '<primitive id="fence" class="stonith" type="fence_ipmilan"/>'
    return (
        '<cib crm_feature_set="3.15.0" validate-with="pacemaker-3.7" epoch="1" num_updates="0" admin_epoch="0" '
        'have-quorum="1" dc-uuid="1"><configuration><crm_config><cluster_property_set id="p">'
        '<nvpair id="p-s" name="placement-strategy" value="balanced"/>'
        # With probes crm_simulate would look for each guest on each node first: thousands of steps nobody asked for.
        '<nvpair id="p-p" name="enable-startup-probes" value="false"/></cluster_property_set></crm_config>'
        f"<nodes>{rows}</nodes><resources>{fencing}{''.join(primitives)}</resources>"
        f"<constraints>{''.join(constraints)}</constraints></configuration><status>{states}</status></cib>"
    )


def measured(host: pacemaker.ImageHost, nodes: int, guests: int, folder: str, *, asks: bool = True) -> Row:
    """Measure one cluster; without asking, the times of what-if are 0."""
    text = cib(nodes, guests)
    shown = crm_mon.parse_part(crm_simulate.query_state(host, text, folder=folder), "cluster_status", is_quorate=False)

    def read(what: str, status: str) -> ClusterSnapshot:
        known = crm_mon.parse_part(status, "cluster_status", is_quorate=False) if status else shown
        root = cib_reader.parse_tree(what)
        return gather.build_snapshot(
            configured.facts(root, lambda: facts_from_files(cib=what)), root, known, source="bench", at=None
        )

    def read_anew() -> ClusterSnapshot:
        return gather.build_snapshot(
            facts_from_files(cib=text), cib_reader.parse_tree(text), shown, source="bench", at=None
        )

    configured = gather.FactsCache()
    snapshot, read_s = timed(read_anew)
    there = placement.cluster_from_snapshot(snapshot)
    found, n_plus_one_s = timed(lambda: placement.n_plus_one(snapshot))
    _, admission_s = timed(lambda: admission.judge_admission(there, admission.move_guest(there, "web0", f"n{nodes}")))
    asked = Simulation(host, text, read=read, folder=folder, bandwidth=100.0).run(("kill", "n1")) if asks else None
    return Row(
        nodes=nodes,
        guests=guests,
        read_s=read_s,
        n_plus_one_s=n_plus_one_s,
        admission_s=admission_s,
        whatif_own_s=asked.own_s if asked is not None else 0.0,
        scheduler_s=asked.scheduler_s if asked is not None else 0.0,
        memory_mib=resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1024,
        holds=found.holds,
    )


class Growth(Record):
    """What grows with the guests of three nodes, in seconds."""

    guests: int
    plan_s: float
    """One crm_simulate --run --save-graph after the loss of a node."""
    whatif_s: float
    """What crm_simulate takes of whatif kill."""
    admission_s: float
    """The same for the admission of one more guest."""
    diff_s: float
    """Our own processor time to read a description with its definitions, and to compare it with a CIB."""
    decisions_s: float
    """To read a journal of ten decisions for each guest."""


class Stopwatch(pacemaker.ImageHost):
    """Counts the time of the scheduler; it has a journal of decisions of its own."""

    seconds = 0.0

    def run(self, *argv, **more):
        begun = time.perf_counter()
        try:
            return super().run(*argv, **more)
        finally:
            self.seconds += time.perf_counter() - begun

    def scheduler_time(self, call: Callable[[], object]) -> float:
        """Return the scheduler's seconds in the faster of two calls."""
        times = []
        for _ in range(2):
            self.seconds = 0.0
            call()
            times.append(self.seconds)
        return min(times)


DEFINITION = (
    "<domain type='kvm'><name>web{}</name><memory unit='MiB'>512</memory><vcpu>1</vcpu>"
    "<os><type machine='pc-q35-7.2'>hvm</type></os><devices/></domain>"
)


def measure_growth(host: Stopwatch, guests: int, folder: str) -> Growth:
    """Measure a cluster of three nodes."""
    text = cib(3, guests)
    lost = cib_reader.parse_tree(text)
    larger = cib_reader.parse_tree(text)
    simulated_events.lose_node(lost, "n1")
    simulated_events.add_guest(larger, "new", {"hv_memory": 1024})
    argv = (*crm_simulate.PLAN_ARGV, "--save-graph", f"{folder}/graph")
    more = cib_reader.format_tree(larger)

    def read(what: str, status: str = "") -> ClusterSnapshot:
        return gather.gather_snapshot(host, what, folder=folder, scheduler_status=status)

    def admit() -> None:
        read(text)
        room_check.with_new_guests_placed(host, more, read(more))

    return Growth(
        guests=guests,
        plan_s=host.scheduler_time(lambda: host.run(*argv, given=cib_reader.format_tree(lost), timeout=600)),
        whatif_s=host.scheduler_time(
            lambda: Simulation(host, text, read=read, folder=folder, bandwidth=100.0).run(("kill", "n1"))
        ),
        admission_s=host.scheduler_time(admit),
        diff_s=measure_diff(host, guests, Path(folder)),
        decisions_s=measure_journal(host, guests, f"{folder}/decisions-{guests}"),
    )


def measure_diff(host: Stopwatch, guests: int, folder: Path) -> float:
    """Return the seconds of what kvmha cluster diff does itself."""
    nodes = (f"  - {{name: n{n}, addresses: [10.0.0.{n}], fencing: {{agent: fence_ipmilan}}}}\n" for n in (1, 2, 3))
    listed = (f"  - {{name: web{n}, definition: web{n}.xml, prefers: n{n % 3 + 1}}}\n" for n in range(guests))
    text = f"cluster: demo\nnodes:\n{''.join(nodes)}guests:\n{''.join(listed)}"
    path = f"{folder}/cluster.yaml"
    for number in range(guests):
        (folder / f"web{number}.xml").write_text(DEFINITION.format(number))

    def compare() -> None:
        wanted = cluster_yaml.parse_complete(host, text, path)
        definitions = described_definitions.read_definitions(host, wanted, path, find_author(host))
        rendered = apply_plan.render_wanted(wanted).cib()
        difference.compare(rendered, rendered, definitions=definitions)

    return timed(compare)[1]


def measure_journal(host: Stopwatch, guests: int, folder: str) -> float:
    """Return the seconds in which kvmha decisions --guest looks at all entries."""
    with mock.patch.dict(vars(DECISIONS), place=folder):
        decision_journal.record(host, "admission", {}, None, subject="bench", summary="admitted", guests=["web1"])
        (first,) = Path(folder).glob(f"*{DECISIONS.suffix}")
        for number in range(1, 10 * guests):
            first.with_name(f"{number:06d}{first.name}").write_bytes(first.read_bytes())
        entries, seconds = timed(lambda: list(decision_reader.read_entries(host)))
    assert len(entries) == 10 * guests
    return seconds


def show_growth(small: Growth, large: Growth) -> bool:
    """Print what grows with the guests; tell whether the aims are met."""
    table = Table(title="Three nodes, seconds")
    for name in ("", f"{small.guests} guests", f"{large.guests} guests", "ratio", "at most"):
        table.add_column(name, justify="right" if name else "left")
    rows = (
        ("one crm_simulate --run --save-graph", small.plan_s, large.plan_s, None, None),
        ("the scheduler in whatif, and in such runs", small.whatif_s, large.whatif_s, large.plan_s, MOST_RUNS),
        ("the same in admission", small.admission_s, large.admission_s, large.plan_s, MOST_RUNS),
        ("cluster diff, and how it grows", small.diff_s, large.diff_s, small.diff_s, MOST_GROWTH),
        ("decisions --guest, and how it grows", small.decisions_s, large.decisions_s, small.decisions_s, MOST_GROWTH),
    )
    for name, first, second, base, most in rows:
        table.add_row(name, f"{first:.3f}", f"{second:.3f}", *((f"{second / base:.1f}", str(most)) if base else ()))
    Console(emoji=False, width=None if sys.stdout.isatty() else 140).print(table)
    return all(second / base <= most for _, _, second, base, most in rows if base)


def timed(call: Callable[[], object]) -> tuple[object, float]:
    """Return what a call gives, and the seconds of the faster of two."""
    best = math.inf
    for _ in range(2):
        begun = time.perf_counter()
        found = call()
        best = min(best, time.perf_counter() - begun)
    return found, best


def growth(rows: list[Row]) -> float:
    """Return how much faster than n log n the time of N+1 grows, from the first row to the last; 1 is as fast."""
    first = rows[0]
    last = rows[-1]
    fair = (last.guests * math.log(last.guests)) / (first.guests * math.log(first.guests))
    return (last.n_plus_one_s / first.n_plus_one_s) / fair


def show(rows: list[Row], grown: list[Row]) -> bool:
    """Print the tables; tell whether the aims are met."""
    console = Console(emoji=False, width=None if sys.stdout.isatty() else 140)
    for title, chosen in (("Decisions, seconds", rows), ("32 nodes, more and more guests, seconds", grown)):
        table = Table(title=title)
        for name in ("nodes", "guests", "read", "N+1", "admission", "whatif, ours", "crm_simulate", "MiB"):
            table.add_column(name, justify="right")
        for row in chosen:
            numbers = (row.read_s, row.n_plus_one_s, row.admission_s, row.whatif_own_s, row.scheduler_s)
            table.add_row(
                str(row.nodes),
                str(row.guests),
                *(f"{number:.3f}" if number else "-" for number in numbers),
                str(row.memory_mib),
            )
        console.print(table)
    largest = rows[-1]
    speed = growth(grown)
    is_fast = largest.decisions_s < LIMIT_S
    is_even = speed <= SLACK
    word = "" if is_fast else "not "
    console.print(
        f"our part at {largest.nodes} x {largest.guests} is {word}under {LIMIT_S:g} s: {largest.decisions_s:.2f} s "
        f"(N+1 {largest.n_plus_one_s:.2f}, what-if {largest.whatif_own_s:.2f})"
    )
    console.print(f"N+1 grows {'no ' if is_even else ''}faster than n log n with the guests: {speed:.2f} times as fast")
    return is_fast and is_even


def main(words: list[str]) -> int:
    """Measure, print, and exit with 1 where an aim is missed."""
    parser = argparse.ArgumentParser(prog="./dev bench decisions", description=__doc__)
    parser.add_argument("--json", action="store_true", help="print the numbers as JSON")
    parser.add_argument("--suite", default="bookworm", help="whose crm_simulate to ask (default: bookworm)")
    args = parser.parse_args(words)
    with tempfile.TemporaryDirectory() as folder:
        with progress_printer(quiet=args.json) as progress:
            host = Stopwatch(pacemaker.scheduler(args.suite, Path(folder), progress))

        def say(row: Row) -> Row:
            if not args.json:
                print(f"{row.nodes} nodes with {row.guests} guests are measured", flush=True)
            return row

        three = [measure_growth(host, guests, folder) for guests in (30, 300)]
        rows = [say(measured(host, nodes, guests, folder)) for nodes, guests in SIZES]
        grown = [say(measured(host, nodes, guests, folder, asks=False)) for nodes, guests in GROWTH]
    if args.json:
        values = {"sizes": plain(rows), "growth": plain(grown), "n_log_n": growth(grown), "three_nodes": plain(three)}
        print(json.dumps(values, indent=2))
        return 0 if rows[-1].decisions_s < LIMIT_S and growth(grown) <= SLACK else 1
    return 0 if all((show(rows, grown), show_growth(*three))) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
