"""Refuse to start a guest that a second site has taken.

A node asks that site before Pacemaker starts, and keeps the answer in a file. The cluster's configuration learns it
only later, but then says when the guest has come back.
"""

from __future__ import annotations

from kvmha.host import CommandError
from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.policy.sites.site_switch import Watch, is_meant, is_over
from kvmha.store.files import SITE_WATCH

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain

QUERY_LIMIT = 10.0


def refuse_taken(agent: VirtualDomain, guest: GuestIdentity) -> None:
    """Raise OcfError if the standby has the guest, as far as this node has heard."""
    if not agent.use_disk(SITE_WATCH.path, lambda: SITE_WATCH.exists(agent.host)):
        return
    from kvmha.tools.pacemaker import absences

    try:
        watch = SITE_WATCH.parse(agent.use_disk(SITE_WATCH.path, lambda: agent.host.read(SITE_WATCH.path)), Watch)
    except (OSError, ValueError) as error:
        agent.report.log(
            f"{guest.name}: started without knowing what the standby site has taken: {error}", warning=True
        )
        return
    name = agent.env.resource
    for taken in (each for each in watch.taken if is_meant(each, name, guest.uuid)):
        reason = f"{name}: {watch.standby} has taken it (kvmha site back {taken.guest} there returns it)"
        try:
            if is_over(absences.query_absence(agent.host, guest.uuid.lower() or name, timeout=QUERY_LIMIT), taken.turn):
                continue
        except (CommandError, ValueError) as error:
            agent.report.log(f"{name}: cannot tell whether it has come back: {error}", warning=True)
        raise OcfError(codes.ERR_GENERIC, reason)
