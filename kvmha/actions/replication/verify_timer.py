"""The comparisons that nobody has to ask for: the work of kvmha-drbd-verify.timer."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator

from kvmha import alert
from kvmha.actions.command_frame.frame import record_task
from kvmha.actions.replication import mend, verify
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.nodes.lock import HeldError
from kvmha.policy.drbd import replica_comparison
from kvmha.problem import Problem
from kvmha.remedy import advise, problem_of
from kvmha.tools.pacemaker import consent
from kvmha.tools.pacemaker.cib import comparisons, pool_disks

ALERT = "replicas-differ"

AFTER_BOOT_S = 6 * 3600.0
"""Until then resyncs and the starts of guests have the disks to themselves, but for a disk that may lack data."""


def run_due(host: Host, say: Callable[[str], None]) -> list[str]:
    """Compare those of this node's resources that are due, and return the errors. Raises UserError, CommandError."""
    errors: list[str] = []

    @contextlib.contextmanager
    def going_on() -> Iterator[None]:
        try:
            yield
        except HeldError as error:
            say(str(error))
        except (CommandError, UserError) as error:
            errors.append(str(error))

    for name in _list_due(host):
        with going_on():
            with record_task(host, "drbd verify", details=name, is_background=True) as operation:
                result = verify.compare(host, name, lambda *_progress: None)
                operation.end(int(bool(result.trouble or result.found.is_harmful)))
            say(verify.describe_result(result))
            if result.trouble:
                errors.append(verify.describe_result(result))
            elif result.found.is_harmful:
                alert.tell(host, Problem(code=ALERT, subject=name, said=problem_of(verify.describe_result(result))))
    for name, guest in _list_mendable(host):
        with going_on():
            mend.mend(host, name, say=say, confirm=_refuse, is_background=True)
            message = f"the missing data are being copied from the replica on which {guest} runs"
            remedy = "see " + advise(f"kvmha drbd sync {name}")
            alert.tell(host, Problem(code=ALERT, subject=name, said=message, remedy=remedy))
    return errors


def _list_own(host: Host) -> list[str]:
    """Return this node's share of the resources that kvmha's agents run, and the cluster manages."""
    names = verify.list_own_resources(host)
    if not names:
        return []
    live = LiveCluster(host)
    own = (each for each in live.records.primitives() if consent.may_act(live.document, live.status, each.id))
    allowed = {each.params.get("drbd_resource") for each in own}
    return [name for name in names if name in allowed and not verify.plan_comparison(host, name).trouble]


def _list_due(host: Host) -> list[str]:
    names = _list_own(host)
    if not names:
        return []
    live = LiveCluster(host).records
    disks = pool_disks.read(live)
    last = comparisons.read(live)
    unproven = [name for name in names if replica_comparison.is_unproven(disks.get(name), last.get(name))]
    # The guests of the large ones wait for it to migrate.
    unproven.sort(key=lambda name: not replica_comparison.is_suspect(disks[name], None))
    others = [] if host.now() < AFTER_BOOT_S else [name for name in names if name not in unproven]
    return unproven + [name for name in others if replica_comparison.is_due(last.get(name), host.wall_clock())]


def _list_mendable(host: Host) -> list[tuple[str, str]]:
    """Return the resources that no person has to choose for, each with its guest, which runs here."""
    live = LiveCluster(host)
    differing = {name: last for name, last in comparisons.read(live.records).items() if last.lacking_kib}
    if not differing:
        return []
    running = {each.name for each in live.status.resources if each.nodes == (live.here,)}
    return [
        (name, guest)
        for name in _list_own(host)
        if name in differing and replica_comparison.is_mended_unasked(differing[name], live.here)
        for guest in mend.list_guests(live.records, name)[:1]
        if guest in running
    ]


def _refuse(question: str) -> None:
    raise UserError(question)
