"""Compare the time of a shutdown with what a UPS has left when it warns."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.check.rule import CIB, WARNING, Rule, not_known
from kvmha.cluster.facts import Facts
from kvmha.policy.maintenance.shutdown import NODES_S, NOTICE_S, format_waves, predict_seconds, stop_waves
from kvmha.problem import Problem
from kvmha.tools.pacemaker.cib import guest_order, target_role


def _check_battery_warning(facts: Facts) -> Iterator[Problem]:
    if facts.cib is None or not facts.ups_warnings_s:
        return
    guests = (guest for guest in facts.guests if not target_role.is_stopped(facts.cib, guest.resource))
    timeouts_s = {guest.id: facts.timeout_s(guest.resource, "stop")[0] for guest in guests}
    waves = stop_waves(guest_order.read_after(facts.cib), timeouts_s)
    needed_s = NOTICE_S + predict_seconds(waves)
    for ups, warning_s in facts.ups_warnings_s.items():
        if warning_s is None:
            yield not_known(ups, "battery.runtime.low not known (set power.warning_time, or use --live)")
        elif warning_s < needed_s:
            yield Problem(
                subject=ups,
                said="the UPS warns too late: guests that shut down slowly lose their power",
                chain=f"upsmon {NOTICE_S:g} s; {format_waves(waves)}; nodes {NODES_S:g} s: {needed_s:g} s > "
                f"{warning_s:g} s left at the warning",
                yaml="guests: a shorter shutdown_time",
                by_hand=(
                    f"in ups.conf of the UPS's server: ignorelb, and override.battery.runtime.low = {needed_s:g}",
                ),
            )


RULES = (
    Rule(
        id="battery-warning",
        severity=WARNING,
        area="recovery",
        needs=(CIB,),
        find=_check_battery_warning,
        looks_at="The longest time of a shutdown against what the UPS has left when it calls its battery low.",
        why="Most UPS models warn two minutes before the battery is empty. Two waves of guests may need longer to "
        "shut down.",
    ),
)
