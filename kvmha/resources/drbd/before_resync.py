"""Keep DRBD from overwriting data that may be needed: a check before the agent connects, and DRBD's handler.

DRBD finds the newer side by the generations of both, and starts no new generation if a primary loses its peer in the
moment in which a resynchronisation ends (seen with 8.4.11). It then overwrites what that primary wrote afterwards. The
recorded state of the peers' data (peer_data_store) shows that; so two replicas that were both written stay disconnected
until a person has decided (``kvmha drbd heal``).

DRBD calls ``before-resync-target`` and ``before-resync-source``, each on its node, and closes the connection if either
exits with another code than 0 (drbd_sender.c, drbd_start_resync).
"""

from __future__ import annotations

import os
import sys

from kvmha import alert
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.ocf import state_file
from kvmha.ocf.report import Report
from kvmha.policy.drbd import peer_data
from kvmha.policy.drbd.replica import INCONSISTENT
from kvmha.resources.drbd import handler_call, lasting_file, peer_data_store, replica_state, split_brain_mark
from kvmha.tools import drbd
from kvmha.tools.drbd import commands, generation

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import NoReturn

    from kvmha.ocf.agent import Agent

TARGET = "target"
"""The handler's argument on the node that would be overwritten."""

REFUSED = 1

QUERY_LIMIT = 10.0
"""Seconds for one command of DRBD."""

ALERT_LIMIT = 10.0
"""Seconds for the alert, while the kernel waits."""


def peers_to_keep_apart(agent: Agent, resource: str) -> dict[str, str]:
    """Return the peers to which this replica must not be connected automatically, with the reasons.

    Raises OSError.
    """
    if not agent.values.get("stale_data_guard", True):
        return {}
    conf = agent.param("drbdconf")
    account = peer_data_store.read(agent.host, resource)
    reasons = {peer.name: _divergence(agent.host, resource, peer.name, conf, is_target=False) for peer in account.peers}
    return {name: reason for name, reason in reasons.items() if reason}


def keep_apart(
    host: Host, resource: str, peer: str, reason: str, report: Report, *, seconds: float = ALERT_LIMIT
) -> None:
    """Record that two replicas stay disconnected, and send an alert."""
    report.log(f"{resource}: not connected to {peer}: {reason}", warning=True)
    try:
        split_brain_mark.add_to_mark(host, resource, split_brain_mark.KEPT_APART + peer)
        peer_data_store.write(host, resource, peer_data.mark_parted(peer_data_store.read(host, resource), peer))
    except OSError as error:
        report.log(f"{resource}: cannot record the split brain: {error}", warning=True)
    alert.send(host, split_brain_mark.make_alert(host, resource, own_name(host), peer, reason=reason), seconds=seconds)


def correct_account(agent: Agent, resource: str) -> None:
    """Correct the recorded peer data of a replica that was suspended until it was fenced: it wrote nothing.

    DRBD forgets the generation of the side that is overwritten before it calls the handler there (seen with 8.4.11).
    """
    before = peer_data_store.read(agent.host, resource)
    after = peer_data.without_generation(before)
    conf = agent.param("drbdconf")
    if after == before or split_brain_mark.is_kept_apart(agent.host, resource):
        return
    try:
        if not _has_own_data(agent.host, resource, conf):
            peer_data_store.write(agent.host, resource, after)
    except (CommandError, OSError) as error:
        agent.report.log(f"{resource}: cannot tell whether it was written without its peers: {error}", warning=True)


def _divergence(host: Host, resource: str, peer: str, configuration: str, *, is_target: bool) -> str:
    """Return why neither this replica nor the peer's may be overwritten automatically, or nothing. Raises OSError."""
    reason = peer_data.why_not_resync(peer_data_store.read(host, resource), peer, is_target=is_target)
    if not reason or peer in split_brain_mark.split_peers_of_drbd(host, resource):
        return ""
    if state_file.read(host, replica_state.STATE_FILE, resource).get("quorum") == "yes":
        return ""
    try:
        return reason if is_target or _has_own_data(host, resource, configuration) else ""
    except CommandError as error:
        return f"{reason}; cannot read its generation: {error}"


def _has_own_data(host: Host, resource: str, configuration: str) -> bool:
    """Tell whether the replica has data that its peer never had. Raises CommandError."""
    generations = generation.read(host, resource, configuration=configuration, timeout=QUERY_LIMIT)
    return any(volume.base != generation.NO_GENERATION for volume in generations)


def _has_nothing_to_lose(host: Host, resource: str, *, is_target: bool) -> bool:
    """Tell whether the side that would be overwritten has only incomplete data."""
    try:
        replica = drbd.replica(host, resource, timeout=QUERY_LIMIT)
    except CommandError:
        return False
    if replica is None:
        return False
    if is_target:
        return any(volume.disk == INCONSISTENT for volume in replica.volumes)
    return any(volume.disk == INCONSISTENT for peer in replica.peers for volume in peer.volumes)


def main() -> NoReturn:
    """Run the handler's process, and exit; its argument is ``target`` or ``source``."""
    os._exit(run(sys.argv[1:], os.environ, Host()))


def run(arguments: list[str], environ: Mapping[str, str], host: Host) -> int:
    """Handle one call, and return the exit code."""
    report = Report(agent="drbd-before-resync", instance=environ.get("DRBD_RESOURCE", "?"))
    resource = environ.get("DRBD_RESOURCE", "")
    peer = handler_call.peer_of(environ)
    if not resource or not peer:
        report.log("DRBD did not name the resource and the peer (DRBD_RESOURCE, DRBD_PEER)", warning=True)
        return REFUSED
    is_target = arguments[:1] == [TARGET]
    conf = environ.get("DRBD_CONF") or commands.DEFAULT_CONFIGURATION
    try:
        reason = _divergence(host, resource, peer, conf, is_target=is_target)
    except OSError as error:
        if _has_nothing_to_lose(host, resource, is_target=is_target):
            return 0
        report.log(f"{resource}: no resync with {peer}: {lasting_file.describe_error(error)}", warning=True)
        return REFUSED
    if not reason or _has_nothing_to_lose(host, resource, is_target=is_target):
        return 0
    keep_apart(host, resource, peer, reason, report)
    return REFUSED
