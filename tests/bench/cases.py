"""The acceptance list: each case is tried on both agents, on real guests."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING

from kvmha.errors import UserError
from kvmha.host import CommandError
from tests.bench import cases_of_libvirt_outage, cases_of_metadata, cases_of_migration, cases_of_monitor
from tests.bench.calls import OURS, SHELL, SIDES
from tests.bench.case import Case, Finding, Outcome, Trial, Unfit

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.bench.bench_guests import BenchGuests
    from tests.bench.bench_runner import Say
    from tests.bench.calls import Side

CASES = tuple(
    sorted(
        (*cases_of_monitor.CASES, *cases_of_libvirt_outage.CASES, *cases_of_migration.CASES, *cases_of_metadata.CASES),
        key=lambda case: case.number,
    )
)


def try_all(stage: BenchGuests, wanted: list[Case], say: Say) -> Iterator[Outcome]:
    """Try cases and yield what came of each; say what is done, and how it went."""
    for case in wanted:
        say(f"case {case.number}: {case.name}")
        outcome = _try(stage, case)
        for side, found in ((SHELL, outcome.shell), (OURS, outcome.ours)):
            say(f"    {side.provider:<10} {'right' if found.is_right else 'WRONG'}: {found.did}")
        yield outcome


def _try(stage: BenchGuests, case: Case) -> Outcome:
    found: dict[str, Finding] = {}

    def attempt(side: Side, node: str, nodes: tuple[str, ...]) -> None:
        found[side.name] = _attempt(stage, case, side, node, nodes)

    if case.is_alone:
        for side in SIDES:
            attempt(side, stage.nodes[0], stage.nodes)
    else:
        threads = [
            threading.Thread(target=attempt, args=(side, node, (node,)), daemon=True)
            for side, node in zip(SIDES, stage.nodes)
        ]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    return Outcome(
        number=case.number, name=case.name, wanted=case.wanted, shell=found[SHELL.name], ours=found[OURS.name]
    )


def _attempt(stage: BenchGuests, case: Case, side: Side, node: str, nodes: tuple[str, ...]) -> Finding:
    trial = Trial(stage, side, node, nodes)
    try:
        # What undoes may fail as well, and says so in the same way.
        with trial.undo:
            return case.attempt(trial)
    except Unfit as error:
        return trial.finding(False, str(error))
    except (UserError, CommandError, OSError) as error:
        return trial.finding(False, f"could not be tried to its end: {error}")
