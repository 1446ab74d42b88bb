"""The guests' home as the steps of a switch use it: its records, its repository, and its guests."""

from __future__ import annotations

import functools
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager

from kvmha import alert
from kvmha.actions.admission import safety
from kvmha.actions.backup_store import catalog, cluster_records
from kvmha.actions.backup_store.repository import open_repository, record_restore
from kvmha.actions.guest_config import failures
from kvmha.actions.guest_data.live_cluster import read_definition
from kvmha.alert import open_alerts
from kvmha.cluster.description import backup_settings
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.cluster.facts.records import GUEST_AGENTS
from kvmha.cluster.state.live import LiveCluster, Result
from kvmha.errors import UserError
from kvmha.features.backup import last_backup
from kvmha.features.site import arrival
from kvmha.features.site.guest_claim import claim_guest
from kvmha.features.site.home_disks import find_at
from kvmha.features.site.standby import log
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.policy.cluster.claims import ClaimKind
from kvmha.policy.sites.site_messages import Arrival, HomeGuest
from kvmha.policy.sites.site_status import describe_twice
from kvmha.policy.sites.site_switch import Absence, Taken, Watch, is_meant, is_over
from kvmha.problem import Problem
from kvmha.remedy import about, advise, with_remedy
from kvmha.store.blocks import ABSENCES
from kvmha.tools.domain import DomainXmlError, parse_identity
from kvmha.tools.pacemaker import absences, cib
from kvmha.tools.pacemaker.cib import Document, Element, kept_stopped, own_properties, target_role

CLEAR_TIMEOUT_S = 120.0


def open_home(host: Host, say: Callable[[str], None], *, standby: str = "NAME") -> HomeCluster:
    """Return this cluster. Raises UserError unless it has a standby, and CommandError."""
    described = cluster_records.read_description(host)
    if described is None or described.site is None or not described.site.standby:
        remedy = f"at the home site, add site: {{standby: {standby}}} to cluster.yaml"
        raise UserError(about(described.cluster if described else host.name(), f"has no standby site ({remedy})"))
    return HomeCluster(host, described, say)


class HomeCluster:
    """A cluster with ``site.standby``. Methods raise UserError, CommandError."""

    def __init__(self, host: Host, described: ClusterDescription, say: Callable[[str], None]) -> None:
        backup = backup_settings.from_description(described)
        assert described.site is not None, "the caller has looked"
        assert backup is not None, "site needs it"
        self.host = host
        self.say = say
        self.settings = described.site
        self.backup = backup
        self.name = described.cluster
        self.standby = described.site.standby or ""
        self.note = kept_stopped.SITE + self.standby
        self._nodes = tuple(node.name for node in described.nodes)
        self.here = own_name(host, self._nodes)
        self.sends_changes = False
        """Whether ``say`` takes the lines of ``sent_changes`` of a last backup here."""
        self.changes: list[str] = []
        """Those of the standby's last backup, if it has sent them."""

    def make_watch(self) -> Watch:
        """Return what this node needs to ask the standby."""
        others = tuple(node for node in self._nodes if node != self.here)
        return Watch(home=self.name, standby=self.standby, hosts=self.settings.hosts, nodes=others)

    # ----------------------------------------------------------------- records

    def list_guests(self) -> tuple[HomeGuest, ...]:
        """Return all guests, also those whose record is damaged."""
        return tuple(self._read_guests(LiveCluster(self.host).require().document))

    def find(self, taken: Taken) -> HomeGuest | None:
        """Return the guest that the standby means. Refuse one whose record is damaged."""
        guest = self._find(LiveCluster(self.host).require().document, taken)
        if guest is not None and guest.damage:
            raise UserError(about(guest.guest, guest.damage))
        return guest

    def _find(self, live: Document, taken: Taken) -> HomeGuest | None:
        return next((each for each in self._read_guests(live) if is_meant(taken, each.guest, each.uuid)), None)

    def _read_guests(self, live: Document) -> list[HomeGuest]:
        resources = [each for each in live.records.primitives() if each.agent in GUEST_AGENTS]
        noted = [each.id for each in resources if kept_stopped.is_at_other_site(live.root, each.id)]
        let_go = live.edited(lambda root: kept_stopped.cancel_stop(root, noted)).records if noted else live.records
        wanted = {each.id for each in let_go.primitives() if not target_role.is_stopped(let_go, each)}
        guests = []
        for resource in resources:
            name = resource.id
            try:
                uuid = parse_identity(read_definition(self.host, live, name).encode()).uuid.lower()
            except (CommandError, DomainXmlError):
                uuid = ""
            is_held = name in noted and target_role.is_stopped(live.records, resource)
            guest = HomeGuest(guest=name, uuid=uuid, is_wanted=name in wanted, is_held=is_held)
            try:
                guests.append(guest.replace(absence=_read_absence(live, uuid or name)))
            except UserError as error:
                guests.append(guest.replace(damage=str(error)))
        return guests

    def change(self, taken: Taken, change: Callable[[Absence, bool], Absence], *, stops: bool = False) -> Absence:
        """Change a guest's record in one transaction, and return it; ``change`` also gets whether the guest is held.

        With ``stops`` a guest that is away in that turn is kept stopped by the same transaction.
        """

        def edit(root: Element) -> tuple[Absence, str]:
            live = cib.Document(cib.format_tree(root), root)
            guest = self._find(live, taken)
            key = (guest.uuid or guest.guest) if guest is not None else taken.uuid.lower()
            new = change(_read_absence(live, key), guest is not None and guest.is_held)
            stopped = ""
            new = new.replace(guest=new.guest or taken.guest, since=new.since or taken.since) if new.is_away else new
            own_properties.put(root, ABSENCES, key, ABSENCES.render(new))
            if stops and guest is not None and not guest.is_held and not is_over(new, taken.turn):
                stopped = self._keep_stopped(root, guest.guest)
            return new, stopped

        absence, stopped = self._apply(edit, stops=stops)
        self._alert_stop(stopped, taken)
        return absence

    def list_own(self, answer: Sequence[Taken]) -> tuple[Taken, ...]:
        """Return those of the standby's guests that this site has taken back, or still runs although it holds them."""
        guests = [guest for guest in self.list_guests() if not guest.damage] if answer else []
        pairs = [(taken, guest) for taken in answer for guest in guests if is_meant(taken, guest.guest, guest.uuid)]
        running = {each.name for each in LiveCluster(self.host).status.resources if each.nodes} if pairs else ()
        return tuple(
            taken
            for taken, guest in pairs
            if is_over(guest.absence, taken.turn) or (guest.is_held and guest.guest in running)
        )

    def list_twice(self) -> list[Taken]:
        """Return the guests that are recorded as active at both sites."""
        records = absences.parse_all(own_properties.read(LiveCluster(self.host).require().records, ABSENCES))
        return [Taken(guest=each.guest, uuid=key, turn=each.turn) for key, each in records.items() if each.is_twice]

    def record_twice(self, taken: Taken, *, is_twice: bool) -> None:
        """Record whether a guest is; of all nodes the first tells people."""
        guest = taken.guest
        problem = describe_twice(guest, self.standby)
        is_news = False

        def change(absence: Absence, _is_held: bool) -> Absence:
            nonlocal is_news
            is_news = is_twice and not absence.is_twice
            return absence.replace(guest=guest, is_twice=is_twice)

        try:
            self.change(taken, change)
        finally:
            # A change that has failed may still be recorded, and then is no news to the next look.
            if is_news:
                alert.tell(self.host, problem)
        if is_news:
            open_alerts.keep(self.host, "home", problem)

    def stop_unrecorded(self, guest: str, taken: Taken) -> None:
        """Keep a guest stopped that the standby has, and leave its damaged record as it is."""
        self._alert_stop(self._apply(lambda root: self._keep_stopped(root, guest), stops=True), taken)

    def _keep_stopped(self, root: Element, guest: str) -> str:
        """Write the stop, and return the guest; nothing if it was kept stopped for another reason."""
        # The note of half restored disks stays, and keeps it stopped as well.
        if kept_stopped.read_stop_note(root, guest).startswith((kept_stopped.SITE, kept_stopped.REMOVAL)):
            kept_stopped.cancel_stop(root, [guest])
        stopped = "" if kept_stopped.is_kept_stopped(root, guest) else guest
        kept_stopped.stop_resources(root, [guest], note=self.note)
        return stopped

    def _apply(self, edit: Callable[[Element], Result], *, stops: bool) -> Result:
        live = LiveCluster(self.host)
        # A stop waits for no fencing: one that gets lost is made again within a minute.
        if not (stops and live.status.is_quorate):
            safety.refuse_without_majority(live)
        result = live.edit(edit)
        if not stops:
            safety.confirm_majority(self.host)
        return result

    def _alert_stop(self, stopped: str, taken: Taken) -> None:
        if stopped:
            why = f", as {self.name} was declared lost" if taken.is_after_loss else ""
            remedy = advise(f"kvmha site back {taken.guest}", "returns it", place=f"at {self.standby}")
            if taken.is_after_loss:
                remedy += ", with --keep home to use its data here"
            self.alert(stopped, with_remedy(f"{stopped}: {self.standby} has taken it{why}; it is stopped here", remedy))

    def hold(
        self, verb: str, guest: str, kind: ClaimKind, *, wait_s: float = 0.0, is_background: bool = False
    ) -> AbstractContextManager[None]:
        """Be the only step of a switch that works on a guest. Raises HeldError after that many seconds."""
        nodes = LiveCluster(self.host).list_online()
        return claim_guest(
            self.host,
            verb,
            guest,
            kind,
            side="home",
            nodes=nodes,
            wait_s=wait_s,
            say=self.say,
            is_background=is_background,
        )

    def alert(self, guest: str, text: str) -> None:
        """Tell the people of this site, and whoever waits."""
        self.say(text)
        alert.tell(self.host, Problem(code="site-taken", subjects=(guest,), said=text))

    # ----------------------------------------------------------------- backups

    def back_up(self, guest: str) -> float:
        """Back a guest up, and return the backup's time."""
        return last_backup.back_up_anywhere(self.host, self.backup, guest, self.say).at

    def back_up_last(self, guest: str) -> float:
        """Stop a guest and keep it stopped; return the time of its last backup."""
        for target in last_backup.list_left_out(self.host, self.backup, guest):
            self.say(f"{guest}: {target} is not in its backups (backup.without), and stays at {self.name} as it is")
        backup = last_backup.leave(self.host, guest, self.note, self.say, sends_changes=self.sends_changes)
        log(guest, f"kept stopped for {self.standby}; its disks are those of backup {backup.id}")
        return backup.at

    def continue_backups(self, guest: str) -> None:
        """Have a guest's backups go on although the last one is a copy from the standby that its disks do not hold."""
        restic = open_repository(self.host, self.backup)
        if any(last.pulled_at for last in catalog.find_backups(restic, guest)[-1:]):
            record_restore(self.host, restic, guest)

    def set_aside(self, guest: str, at: float) -> str:
        """Protect the backup of that time, and return its id; nothing if there is none."""
        restic = open_repository(self.host, self.backup)
        backup = find_at(catalog.find_backups(restic, guest), at)
        if backup is not None:
            catalog.set_aside(restic, backup)
        return backup.id if backup is not None else ""

    def choose_writer(self, guest: str) -> str:
        """Return the node that has a guest's disks. Raises UserError if it could not leave now, or come back."""
        return last_backup.check_last(self.host, guest)

    # ------------------------------------------------------------------ guests

    def clear_failures(self, *guests: str) -> None:
        """Have the cluster forget the starts that the agent has refused, of those guests that are stopped."""
        live = LiveCluster(self.host).require()
        for seen in filter(None, map(live.status.resource, guests)):
            if not seen.nodes and seen.name in failures.list_failed(live, seen.name):
                failures.clear(self.host, seen.name, timeout=CLEAR_TIMEOUT_S)

    def give_back(self, guest: str) -> None:
        """No longer keep a guest stopped for the standby."""
        self.clear_failures(guest)
        last_backup.give_back(self.host, guest)

    def start(self, guest: str, wait_s: float) -> Arrival:
        """Wait for a guest that was given back, with the hook and its service."""

        def let_run(root: Element) -> None:
            live = cib.read_records(root)
            own = next(each for each in live.primitives() if each.id == guest)
            if target_role.is_stopped(live, own) and not kept_stopped.is_kept_stopped(root, guest):
                target_role.write(root, guest, target_role.STARTED)

        LiveCluster(self.host).edit(let_run)
        wait = functools.partial(arrival.wait_in_cluster, self.host, self.name)
        return arrival.wait_for_arrival(
            self.host,
            self.name,
            self.settings,
            guest,
            wait,
            reason=arrival.BACK,
            probe=self.backup.probes.get(guest, ""),
            wait_s=wait_s,
            say=self.say,
        )


def _read_absence(live: Document, key: str) -> Absence:
    try:
        return absences.parse_absence(own_properties.read(live.records, ABSENCES), key)
    except ValueError as error:
        raise UserError(f"{error} (this entry is in the CIB; /var/lib/pacemaker/cib has earlier versions)") from None
