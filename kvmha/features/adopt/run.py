"""kvmha adopt as a whole: claim the resources of a plan, and refuse it or carry it out."""

from __future__ import annotations

from collections.abc import Callable

from kvmha.actions.command_frame.frame import UnfinishedError, operate
from kvmha.errors import UserError
from kvmha.features.adopt import adopt_steps
from kvmha.features.adopt.adopt_plan import AdoptPlan
from kvmha.features.adopt.adopt_steps import Proof
from kvmha.host import Host
from kvmha.policy.cluster.adoption import TO_SHELL
from kvmha.policy.cluster.claims import CONTROL
from kvmha.remedy import join


def run_adoption(host: Host, plan: AdoptPlan, say: Callable[[str], None], *, is_dry_run: bool) -> tuple[Proof, ...]:
    """Return the proofs that nothing was restarted; none in a dry run. Raises UserError, CommandError."""
    names = [swap.resource for swap in plan.swaps]
    details = "--back" if plan.direction == TO_SHELL else ""
    with operate(host, "adopt", *names, kind=CONTROL, details=details, is_dry_run=is_dry_run) as operation:
        if plan.refusals:
            raise UserError(join("\n", plan.refusals))
        if not operation.proceed(by_transaction=True):
            return ()
        try:
            return adopt_steps.Adoption(host, plan, say).run()
        except adopt_steps.AdoptError as error:
            # It says itself what is reverted.
            raise UnfinishedError(error.args[0]) from None
