"""The record of the last update, kept in the cluster's configuration: every node has it, whichever runs the update."""

from __future__ import annotations

from functools import partial

from kvmha.cluster.state import update_record
from kvmha.cluster.state.live import LiveCluster
from kvmha.host import Host
from kvmha.policy.maintenance.update_run import UpdateRun


def read(host: Host) -> UpdateRun | None:
    """Return the last update; None if there was none. Raises UserError if it cannot be read, CommandError."""
    return update_record.read(LiveCluster(host).records)


def write(host: Host, run: UpdateRun) -> None:
    """Have the cluster keep the state of an update. Raises CommandError."""
    LiveCluster(host).edit(partial(update_record.write, run=run))
