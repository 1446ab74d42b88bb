"""kvmha survivor: show which node of a pair should survive a split, and set the fencing delay for it."""

from __future__ import annotations

import json

from kvmha import decision_journal
from kvmha.cli import cluster_options
from kvmha.errors import UserError
from kvmha.gather import cluster_source
from kvmha.nodes import own_name
from kvmha.policy import survivor
from kvmha.policy.survivor import CHANGE, KEEP
from kvmha.record import plain
from kvmha.tools import cib as cib_reader
from kvmha.tools import crm_mon, crm_simulate
from kvmha.tools.cib import fence_delay

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterator
    from typing import Any as Element

    from kvmha.gather.cluster_source import Source
    from kvmha.host import Host
    from kvmha.policy.cluster_snapshot import ClusterSnapshot
    from kvmha.policy.survivor import SurvivorDecision

WRONG_SURVIVOR = 1
"""The exit code if another node than the right one would survive, and nothing was changed."""


class ClusterChanged(Exception):
    """The cluster has changed since the decision."""


def run(args: argparse.Namespace, host: Host) -> int:
    """Print which node should survive, and change the delay with --apply."""
    if args.cib and (args.apply or args.if_coordinator):
        raise UserError("--cib: cannot be used with --apply or --if-coordinator")
    if args.if_coordinator and not _is_coordinator(host):
        return 0
    with crm_simulate.temporary_folder() as folder:
        source = cluster_source.load(cluster_options.chosen_files(args), host, folder)
        snapshot = cluster_source.with_live_state(source.read(source.text, ""), source.status)
    survival = survivor.choose_survivor(snapshot)
    is_written = False
    problem = ""
    if args.apply and survival.act == CHANGE:
        try:
            _write_delays(host, source, snapshot, survival)
            is_written = True
        except ClusterChanged as error:
            problem = str(error)
    if args.json:
        print(json.dumps({**plain(survival), "written": is_written, "problem": problem}, indent=2))
    elif not (args.if_coordinator and survival.act == KEEP):
        # A timer prints nothing if all is well.
        for line in report_lines(survival, is_written=is_written, problem=problem):
            print(line)
    if args.if_coordinator:
        # The next run checks again; a unit that fails every minute of an outage helps nobody.
        return 0
    return 0 if survival.act == KEEP or is_written else WRONG_SURVIVOR


def _is_coordinator(host: Host) -> bool:
    """Tell whether this node coordinates the cluster; false if the cluster does not answer."""
    status = crm_mon.query(host, timeout=cluster_source.QUERY_TIMEOUT_S)
    if status is None:
        return False
    here = own_name(host, (node.name for node in status.nodes))
    return any(node.is_dc and node.name == here for node in status.nodes)


def _write_delays(host: Host, source: Source, snapshot: ClusterSnapshot, survival: SurvivorDecision) -> None:
    """Write the delays. Raises ClusterChanged if the cluster has changed since the decision."""
    membership = _membership(cib_reader.parse_tree(source.text))

    def edit(root: Element) -> None:
        if _membership(root) != membership or root.get("epoch") != cib_reader.parse_tree(source.text).get("epoch"):
            raise ClusterChanged("the cluster has changed meanwhile, and nothing was written (run it again)")
        fence_delay.set_delays(root, survival.delays)

    cib_reader.apply_edit(host, edit)
    decision_journal.record(
        host, "survivor", {"snapshot": snapshot}, survival,
        subject=f"survivor {survival.choice.node if survival.choice is not None else 'none'}", said=survival.said,
    )  # fmt: skip


def _membership(root: Element) -> list[dict[str, str]]:
    """Return the membership of each node: whether it is there, and whether it is expected."""
    names = ("uname", "in_ccm", "crmd", "join", "expected")
    return [{name: state.get(name, "") for name in names} for state in root.iterfind("status/node_state")]


def report_lines(survival: SurvivorDecision, *, is_written: bool, problem: str) -> Iterator[str]:
    """Yield the lines for people."""
    yield survival.said
    for reason in survival.choice.reasons[1:] if survival.choice is not None else ():
        yield f"    {reason}"
    for caution in survival.cautions:
        if caution.said != survival.said:
            yield f"!! {caution.said}"
    for device in sorted({*survival.delays, *survival.now}):
        previous, wanted = survival.now.get(device), survival.delays.get(device)
        if previous != wanted:
            to = f"pcmk_delay_base={wanted} instead of the configured delay" if wanted else "the configured delay"
            verb = "now has" if is_written else "needs"
            yield f"{device} {verb} {to}{f' (it had {previous})' if previous else ''}"
    if problem:
        yield f"!! {problem}"
    elif survival.act == CHANGE and not is_written:
        yield "nothing was changed (--apply changes it)"
