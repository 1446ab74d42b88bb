"""The way back, at the standby: also from a switch that has stopped half way.

Invariant: the home is told to start a guest only after this site has recorded that it has given the guest up, which it
does only once the home's disks hold the last backup, or if the guest has never run here.
"""

from __future__ import annotations

from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.policy.site import REPLICA, RETURNING
from kvmha.policy.site_messages import CHECK_RETURN, RESUME, WRITE, Arrival
from kvmha.policy.site_switch import GIVEN_UP, RELEASED, STARTED, STOPPING, UNDONE, is_over, name_taken
from kvmha.repositories import catalog
from kvmha.repositories.repository import open_repository
from kvmha.repositories.stored_guest import read_priority
from kvmha.site import switch
from kvmha.site.home import format_aside
from kvmha.site.link import SiteError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from kvmha.policy.site import Replica
    from kvmha.policy.stored_backups import Backup
    from kvmha.site.link import Link
    from kvmha.site.standby import Standby


def check_back(standby: Standby, link: Link, names: Sequence[str]) -> list[str]:
    """Return the guests to take back, in their order; without names all, the unimportant ones first.

    Raises UserError with all that is against any of them.
    """
    replicas, errors, priorities = switch.choose_replicas(standby, names), [], {}
    for replica in (each for each in replicas if names and each.state == REPLICA):
        standby.report(f"{replica.guest}: is at {link.other} already")
    replicas = [replica for replica in replicas if replica.state != REPLICA]
    if replicas:
        switch.open_home(standby, link)
    for replica in replicas:
        try:
            if replica.stage not in GIVEN_UP and _has_run(standby, replica):
                link.request(CHECK_RETURN, taken=(name_taken(replica),), sizes=read_sizes(standby, replica))
            is_ordered = not names and bool(replica.backup)
            priorities[replica.guest] = is_ordered and read_priority(switch.read_whole(standby, replica))
        except UserError as error:
            errors.append(str(error))
    if errors:
        raise UserError("\n".join(errors))
    return sorted(priorities, key=priorities.__getitem__)


def read_sizes(standby: Standby, replica: Replica) -> Mapping[str, int]:
    """Return the sizes of a guest's disks, as its last backup at this site has them."""
    restic = open_repository(standby.host, standby.backup)
    newest = catalog.Catalog(standby.host, restic, replica.guest).newest(replica.guest)
    return newest.disks if newest is not None else {target: disk.size for target, disk in replica.disks.items()}


def _has_run(standby: Standby, replica: Replica) -> bool:
    """Tell whether a guest may have written here. Raises UserError for one that was removed since."""
    if standby.is_guest(replica):
        return True
    if replica.stage:
        remedy = f"kvmha site switch {replica.guest} adds it again, with its disks as they are"
        raise UserError(f"{replica.guest}: has run at {standby.name}, and is no longer a guest there ({remedy})")
    return False


def return_guest(standby: Standby, link: Link, guest: str, *, wait_s: float) -> Arrival:
    """Give a guest back to its home, or complete that; it is a replica again. Raises UserError, CommandError."""
    with switch.hold(standby, guest):
        replica, stopped_at = standby.find(guest), None
        if replica.state == REPLICA:
            return Arrival(guest=guest)
        is_given_up = replica.stage in GIVEN_UP
        if not is_given_up and not _has_run(standby, replica):
            replica = standby.update(guest, state=RETURNING, stage=UNDONE)
        elif not is_given_up:
            if replica.stage != STOPPING:
                replica, stopped_at = _send_ahead(standby, link, replica), standby.host.now()
            with switch.tell_ways_on(guest, link.other):
                replica = _release(standby, link, standby.update(guest, state=RETURNING, stage=STOPPING))
        try:
            at, taken = replica.at if replica.stage == RELEASED else 0.0, (name_taken(replica),)
            if is_given_up and at:
                link.request(WRITE, taken=taken, at=at)
            reply = link.request(RESUME, taken=taken, at=at, wait_s=wait_s)
            outage_s = None if stopped_at is None else standby.host.now() - stopped_at
            standby.withdraw(replica)
            at = replica.at if standby.find(guest).backup else 0.0
            standby.update(
                guest, state=REPLICA, stage="", is_after_loss=False, switched_at=0.0, at=at, was_stopped=False
            )
        except (UserError, CommandError) as error:
            remedy = f"kvmha site back {guest} continues"
            raise SiteError(f"{error}\n{guest}: given up here, and may not run at {link.other} ({remedy})") from None
        for aside in filter(None, (each.absence.aside for each in reply.guests)):
            standby.report(format_aside(guest, link.other, aside))
        result = (reply.arrival or Arrival(guest=guest)).replace(guest=guest)
        return result.replace(outage_s=None if result.error else outage_s)


def _send_ahead(standby: Standby, link: Link, replica: Replica) -> Replica:
    """Have the home write most of a guest's data while it still runs here."""
    guest, taken = replica.guest, (name_taken(replica),)
    standby.report(f"{guest}: bringing its disks at {link.other} up to date while it runs here")
    backup = standby.back_up(guest)
    found = link.request(CHECK_RETURN, taken=taken, sizes=backup.disks).guests
    for target in sorted(replica.disks.keys() - backup.disks.keys()):
        standby.report(f"{guest}: {target} is not in its backups here, so it stays as it was at {link.other}")
    replica = standby.update(guest, state=RETURNING, stage=STARTED)
    if not any(is_over(each.absence, replica.turn) for each in found):
        link.request(WRITE, taken=taken, at=backup.at)
    return replica


def _release(standby: Standby, link: Link, replica: Replica) -> Replica:
    """Stop a guest, have the home write its last backup, and give it up."""
    guest = replica.guest
    standby.report(f"{guest}: stopping at {standby.name}, for its last backup")
    last = standby.back_up(guest, is_last=True)
    at = last.at
    if not link.request(WRITE, taken=(name_taken(replica),), at=at).at:
        # The disks here lack all that it has written there since the switch, and a quote has to say so.
        at = replica.at
        set_aside(standby, last)
        standby.report(f"{guest}: {link.other} has taken it back by --lost, and keeps its own disks")
        standby.report(format_aside(guest, standby.name, last.id))
    disks = {target: disk.replace(size=last.disks.get(target, disk.size)) for target, disk in replica.disks.items()}
    # With other disks than those of the record, the next pull compares all of them.
    backup = last.id if last.disks.keys() == disks.keys() else ""
    return standby.update(guest, stage=RELEASED, disks=disks, backup=backup, at=at)


def set_aside(standby: Standby, backup: Backup) -> None:
    """Protect a backup in this site's repository."""
    catalog.set_aside(open_repository(standby.host, standby.backup), backup)
