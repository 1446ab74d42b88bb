"""kvmha site forget: delete a replica, or let a guest that was switched stay at the standby site for good.

Invariant: a guest that stays keeps a record, by which a single machine backs it up and no pull makes a replica of it.
"""

from __future__ import annotations

from collections.abc import Callable

from kvmha.actions.command_frame.frame import operate
from kvmha.errors import UserError
from kvmha.features.site import pull_disks, replica_files
from kvmha.features.site.link import link_to_home, refuse_alive
from kvmha.features.site.standby import Standby, log
from kvmha.host import CommandError
from kvmha.policy.cluster.claims import CHANGE, CONTROL
from kvmha.policy.sites import site, site_switch
from kvmha.policy.sites.site import REPLICA, TAKEN, Replica, SiteState
from kvmha.policy.sites.site_messages import GUESTS
from kvmha.remedy import about, advise

VERB = "site forget"


def check_forget(standby: Standby, guest: str) -> Replica:
    """Return a replica if it may be deleted. Raises UserError, CommandError."""
    replica = standby.find(guest)
    if replica.state != REPLICA or (replica.disks and standby.is_guest(replica)):
        raise UserError(
            about(guest, f"is a guest of {standby.name}"),
            advise(f"kvmha site back {guest}", "makes it a site replica again"),
        )
    return replica


def forget_replica(standby: Standby, guest: str, *, is_dry_run: bool) -> None:
    """Delete the disks and the record of a replica; its backups stay. Raises UserError, CommandError."""
    with operate(standby.host, VERB, is_dry_run=is_dry_run) as operation, standby.hold(guest, CHANGE):
        if operation.proceed(by_transaction=True):
            _delete_replica(standby, guest)
            standby.report(f"{guest}: its site replica is deleted; its backups stay in {standby.backup.repository}")


def _delete_replica(standby: Standby, guest: str) -> None:
    replica = check_forget(standby, guest)
    unused = (*replica.old_disks, *replica.disks.values())
    replica = standby.update(guest, backup="", at=0.0, next_backup="", disks={}, old_disks=unused)
    if pull_disks.give_up(standby, replica).old_disks:
        raise CommandError((f"{guest}:",), "not all disks of its site replica could be deleted (run the command again)")
    standby.change_state(lambda state: state.without_replica(guest))
    replica_files.synchronize(standby)
    log(guest, "its site replica is deleted by kvmha site forget")


def keep_guest(
    standby: Standby, guest: str, confirm: Callable[[str], None], *, is_lost: bool, is_dry_run: bool
) -> None:
    """Make a guest an ordinary one of this site; ``confirm`` asks a person. Raises UserError, CommandError."""
    with operate(standby.host, VERB, is_dry_run=is_dry_run) as operation, standby.hold(guest, CONTROL):
        replica = _check_stay(standby, guest, is_lost=is_lost)
        if is_lost:
            confirm(f"After this, {guest} cannot go back to {standby.settings.of or ''} with kvmha site back.")
        if operation.proceed(by_transaction=True):
            _let_stay(standby, replica, is_lost=is_lost)


def _check_stay(standby: Standby, guest: str, *, is_lost: bool) -> Replica:
    """Return a guest's record if it may stay: its home has removed it, or is lost. Raises UserError, CommandError."""
    replica = standby.find(guest)
    link = link_to_home(standby)
    if replica.state != TAKEN or not standby.is_guest(replica) or (replica.point and not replica.is_at_point):
        again = advise(f"kvmha site switch {guest} {'--lost' if is_lost else ''}")
        raise UserError(about(guest, f"is not a guest of {standby.name} yet"), "first run " + again)
    if is_lost:
        refuse_alive(
            link,
            standby.report,
            "run " + advise(f"kvmha guest remove {guest}", place="there") + ", then this command without --lost",
        )
        return replica
    try:
        guests = link.open(GUESTS)[0].guests
    except UserError as error:
        raise UserError(
            f"{error}\n"
            + advise(f"kvmha site forget {guest} --lost", condition=f"if {link.other} is gone for good, run")
        ) from None
    if any(site_switch.is_meant(site.name_taken(replica), each.guest, each.uuid) for each in guests):
        ways = (
            advise(f"kvmha site back {guest}", "returns it")
            + "; to keep it here, first run "
            + advise(f"kvmha guest remove {guest}", place="there")
        )
        raise UserError(about(guest, f"{link.other} still has it"), ways)
    return replica


def _let_stay(standby: Standby, replica: Replica, *, is_lost: bool) -> None:
    guest = replica.guest
    now = standby.host.wall_clock()
    record = Replica(guest=guest, uuid=replica.uuid, state=TAKEN, turn=replica.turn, at=now, is_after_loss=is_lost)
    standby.change_state(lambda state: state.without_replica(guest).replace(moved={**state.moved, guest: record}))
    log(guest, f"stays at {standby.name} for good, by kvmha site forget")


def forget_moved(standby: Standby, guest: str, *, is_dry_run: bool) -> None:
    """Remove the record of a guest that has stayed, and was removed since. Raises UserError, CommandError."""

    def change(state: SiteState) -> SiteState:
        return state.replace(moved={name: each for name, each in state.moved.items() if name != guest})

    with operate(standby.host, VERB, is_dry_run=is_dry_run) as operation:
        if operation.proceed(by_transaction=True):
            standby.change_state(change)
