"""kvmha adopt: move guests and addresses from the shell agents to kvmha's agents while they run."""

from __future__ import annotations

import argparse

from kvmha.cli.output import ChangeReport, start_report
from kvmha.errors import UserError
from kvmha.features.adopt import live_plan
from kvmha.features.adopt.adopt_plan import AdoptPlan, Swap
from kvmha.features.adopt.adopt_steps import Proof
from kvmha.features.adopt.run import run_adoption
from kvmha.host import Host
from kvmha.policy.cluster.adoption import TO_KVMHA, TO_SHELL
from kvmha.record import plain
from kvmha.remedy import advise


def handler(args: argparse.Namespace, host: Host) -> int:
    """Make the plan, carry it out, and print the proof. Raises UserError if it is refused."""
    if bool(args.resources) == args.all:
        raise UserError("give either the names of resources, or --all")
    report = start_report(args)
    plan = live_plan.make_plan(host, tuple(args.resources), TO_SHELL if args.back else TO_KVMHA)
    if not plan.swaps:
        report.step(f"no resource of {'kvmha' if args.back else 'the shell agents'} is left to change")
        report.finish(resources=[])
        return 0
    if not args.json:
        _print_plan(plan)
    swaps = [_swap_as_json(swap) for swap in plan.swaps]
    if plan.refusals:
        # The grounds of the refusal that follows.
        report.finish(direction=plan.direction, resources=swaps)
    proofs = run_adoption(host, plan, report.step, is_dry_run=args.dry_run)
    if args.dry_run:
        report.finish(direction=plan.direction, resources=swaps)
    else:
        _print_proofs(proofs, plan, report)
    return 0


def _print_plan(plan: AdoptPlan) -> None:
    for swap in plan.swaps:
        print(f"{swap.resource}: {swap.old_agent} -> {swap.new_agent}{_format_progress(swap)}")
        for note in swap.notes:
            print("    " + note)


def _format_progress(swap: Swap) -> str:
    if swap.is_done:
        return " (done by an interrupted run)"
    return " (in maintenance since an interrupted run)" if swap.is_held else ""


def _swap_as_json(swap: Swap) -> dict[str, object]:
    return {
        "resource": swap.resource,
        "from": swap.old_agent,
        "to": swap.new_agent,
        "parameters": dict(swap.new_params),
        "utilization": dict(swap.new_utilization),
        "notes": list(swap.notes),
        "refusals": list(swap.refusals),
        "is_interrupted": swap.is_held,
    }


def _print_proofs(proofs: tuple[Proof, ...], plan: AdoptPlan, report: ChangeReport) -> None:
    if report.is_json:
        swaps = {swap.resource: _swap_as_json(swap) for swap in plan.swaps}
        results = [{**swaps[proof.resource], **plain(proof)} for proof in proofs]
        report.finish(direction=plan.direction, resources=results)
        return
    for proof in proofs:
        print(f"{proof.resource}: {proof.agent}, {_format_places(proof)}")
        for _before, run in proof.runs:
            print(f"    {run if not run.is_known else f'the same {run}'}")
        if proof.restarts_on:
            print("    Pacemaker restarts it when a parameter is changed, unless it was moved or started before")
    if plan.direction == TO_KVMHA:
        print(
            "for a cluster without a cluster.yaml, this writes a first one: "
            + advise("kvmha cluster describe cluster.yaml", blanks=["cluster.yaml"])
        )


def _format_places(proof: Proof) -> str:
    places = [f"{role.lower()} on {node}" for node, role in proof.after]
    if not places:
        return "stopped as before"
    return f"{'still' if proof.before else 'now'} {', '.join(places)}"
