"""At the home, after the loss of the standby: run the guests again that it had, from the disks that are here."""

from __future__ import annotations

from kvmha.errors import UserError, no_such
from kvmha.host import CommandError
from kvmha.policy.site_messages import WRITE, Arrival
from kvmha.policy.site_switch import Taken
from kvmha.site import arrival, home
from kvmha.site.link import Link, refuse_alive

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

    from kvmha.policy.site_messages import HomeGuest
    from kvmha.site.home_cluster import HomeCluster


def check_reclaim(cluster: HomeCluster, names: Sequence[str]) -> list[HomeGuest]:
    """Return the named guests, or without names all, that are away. Raises UserError unless the standby is silent."""
    guests = {guest.guest: guest for guest in cluster.list_guests()}
    for name in names:
        if name not in guests:
            raise no_such("guest", name, sorted(guests))
    link = Link(cluster.host, cluster.name, cluster.standby, cluster.settings.hosts, cluster.say)
    refuse_alive(link, cluster.say, "run kvmha site back there")
    away = [guest for guest in guests.values() if guest.absence.is_away or guest.is_held]
    for name in sorted(set(names) - {guest.guest for guest in away}):
        cluster.say(f"{name}: is at {cluster.name} already")
    return [guest for guest in away if guest.guest in names or not names]


def reclaim_guest(cluster: HomeCluster, guest: HomeGuest, *, wait_s: float) -> Arrival:
    """Complete a backup that was being written, which is in this site's repository, and start a guest."""
    try:
        taken = Taken(guest=guest.guest, uuid=guest.uuid or guest.guest, turn=guest.absence.turn)
        if guest.absence.next_at:
            writer = Link(
                cluster.host, cluster.standby, cluster.name, [cluster.choose_writer(guest.guest)], cluster.say
            )
            if writer.hosts == (cluster.here,):
                home.write(cluster, taken, guest.absence.next_at)
            else:
                writer.request(WRITE, taken=(taken,), at=guest.absence.next_at)
        return home.resume(cluster, taken, 0.0, wait_s) or Arrival(guest=guest.guest)
    except (UserError, CommandError) as error:
        return arrival.describe_failure(guest.guest, error)
