"""A random walk of commands, faults and disasters on two sites. The same seed gives the same walk."""

from __future__ import annotations

import random

from kvmha.policy.sites.site import REPLICA
from kvmha.remedy import advise, remedies_of
from tests.sim import driver, faults, invariants, sites
from tests.sim.faults import ERROR, KILL, LINE, POWER
from tests.sim.site_operator import BURNT_HOME, LOST_STANDBY, PROTECTED, Operator, Way, one_guest_away, protected_guests
from tests.sim.sites import HOME, NODES, STANDBY
from tests.sim.tools import images, restic
from tests.sim.violation import Violation
from tests.sim.walk import BaseWalk

DARK = "site without power"
FIRE = "site lost for good"

FAULTS = (*[None] * 13, KILL, KILL, KILL, ERROR, ERROR, LINE, LINE, LINE, POWER, DARK, FIRE)

MOVES = (("site", "switch"), ("site", "back"))

PULL = ("kvmha", "site", "pull")


def list_moves(remedies):
    """Return the lines that move a guest, for the standby. Once the faults have ended, nobody adds --lost."""
    moves = (each.words[1:] for each in remedies if each.words[1:3] in MOVES and each.words[3:])
    lines = {" ".join(word for word in words if word != "--lost") for words in moves}
    return sorted(lines | {line.replace("--keep home", "--keep standby") for line in lines})


class SiteWalk(BaseWalk):
    def __init__(self, seed, length=9):
        self.seed = seed
        self.length = length
        self.chance = random.Random(f"sites {seed}")
        self.operator = Operator(self.chance.choice((protected_guests, one_guest_away, one_guest_away)))
        self._locks = []
        self._number = 2
        self.world = self.operator.world
        self.lines = self.operator.lines
        self._times = [self.world.wall_clock()]
        """Moments up to which the standby has pulled a backup of each guest."""

    def _make_move(self):
        moves = {
            self._work: 3, self._switch: 5, self._go_back: 6, self._lose_wrongly: 4, self._change_link: 1,
            self._lose_power: 1.5, self._burn: 0.5, self._replace_storage: 3, self._touch_replica: 1,
            self._start_by_hand: 2, self._rename: 2.5, self._lock: 1,
        }  # fmt: skip
        # A move that does not fit the state returns False.
        while self.chance.choices(list(moves), list(moves.values()))[0]() is False:
            pass
        if self.chance.random() < 0.4:
            self._bring_back()
        if self.operator.is_linked() and self.chance.random() < 0.6:
            self.operator.check_reported()

    def _is_end_due(self):
        return self.chance.random() < (0.6 if self.operator.burnt else 0.05)

    # ------------------------------------------------------------------ commands

    def _choose_guest(self, site, runs_at=None):
        """Return the name of a guest at a site, as a rule of one that runs at ``runs_at``; or None."""
        guests = self.operator.name_guests(site)
        fitting = [name for name, uuid in guests.items() if runs_at in self.world.guests.find_sites(uuid)]
        names = sorted(guests if runs_at is None or self.chance.random() < 0.15 else fitting)
        return self.chance.choice(names) if names else None

    def _choose_point(self):
        return f" --at {sites.format_time(self.chance.choice(self._times[-3:]))}" * (self.chance.random() < 0.2)

    def _type(self, site, line, *, most_changes=45):
        """Type a command on any node of a site, with a fault after some of the changes that follow, or without."""
        world = self.world
        nodes = self.operator.list_nodes(site)
        kind = self.chance.choice(FAULTS)
        countdown = self.chance.randrange(most_changes)
        changes = world.changes

        def on_step(command, process, name):
            nonlocal kind, countdown, changes
            countdown = countdown - (world.changes != changes)
            changes = world.changes
            if not kind or countdown > 0 or (kind in (KILL, ERROR) and process.origin is not command):
                return False
            fault = kind
            kind = None
            self.operator.note(f"    at {process.node.name}: {name[:70]}: {fault}")
            driver.tried[fault] += 1
            if fault in (DARK, FIRE):
                self._hit_site(fault)
                return False
            return faults.inject(world, fault, process.node, command)

        return nodes and self.operator.type(site, line, node=self.chance.choice(nodes), on_step=on_step)

    def _work(self):
        seconds = self.chance.choice((90, 1000, 8000, 40_000))
        self.operator.note(f"{seconds} s pass")
        self.operator.pass_time(seconds)
        lines = [(HOME, "site watch"), *((site, line) for line in ("backup run --all", "site pull") for site in NODES)]
        results = [self._type(site, line, most_changes=25) for site, line in lines if self.chance.random() < 0.7]
        if results and all(done and not done.rc for done in results):
            self._times.append(self.world.wall_clock())

    def _switch(self):
        guest = self._choose_guest(STANDBY, HOME)
        return bool(guest and self._type(STANDBY, f"site switch {guest}{self._choose_point()}"))

    def _go_back(self):
        guest = self._choose_guest(STANDBY, STANDBY)
        keep = self.chance.choice(("", "", "home", "standby"))
        return bool(guest and self._type(STANDBY, f"site back {guest}{f' --keep {keep}' * bool(keep)}"))

    def _declare_lost(self, site):
        """Have the other site take the guests of one."""
        guest = self._choose_guest(sites.OTHER[site], site)
        if not guest:
            return False
        guest = self.chance.choice((guest, guest, "--all"))
        if site == HOME:
            return self._type(STANDBY, f"site switch {guest} --lost{self._choose_point()}", most_changes=15)
        keep = " --keep home" * (self.chance.random() < 0.3)
        return self._type(HOME, f"site back {guest} --lost{keep}", most_changes=25)

    def _lose_wrongly(self):
        site = self.chance.choice(list(NODES))
        if not any(site in self.world.guests.find_sites(uuid) for uuid in self.operator.histories):
            return False
        self._cut_link(True)
        self._declare_lost(site)
        self.operator.pass_time(self.chance.choice((10, 700)))
        return self._cut_link(self.chance.random() < 0.25)

    def _start_by_hand(self):
        """The link breaks just before the last request of a way back, or while the home follows it."""
        guest = self._choose_guest(STANDBY, STANDBY)
        is_sent = self.chance.random() < 0.5
        if not guest or not self.operator.is_linked():
            return False

        def on_step(_command, process, name):
            asked = " ".join(process.argv) if is_sent and process.node.site == HOME else "" if is_sent else name
            if '"question":"resume"' in asked:
                self._cut_link(True)

        self.operator.type(STANDBY, f"site back {guest}", on_step=on_step)
        self.operator.type(STANDBY, f"guest start {guest} --override")
        self.operator.pass_time(300)
        return self._cut_link(False)

    def _rename(self):
        """Blue and green: a guest gets a new name, and the other one its old name; or they swap them."""
        operator = self.operator
        guests = self.operator.name_guests(HOME)
        if not guests or any(self.world.guests.find_sites(uuid) != [HOME] for uuid in guests.values()):
            return False
        self._number += 1
        (first, second) = self.chance.sample(sorted(guests), 2)
        new = f"web{self._number}"
        names = {name: name for name in guests}
        for name in guests:
            operator.type(HOME, f"guest stop {name}")
        for guest, name in ((first, new), (second, first), (first, second))[: self.chance.randint(1, 3)]:
            if operator.type(HOME, f"guest rename {names[guest]} {name}").rc == 0:
                names[guest] = name
        for name in names.values():
            operator.type(HOME, f"guest start {name}")
        return None

    # -------------------------------------------------------------------- faults

    def _cut_link(self, is_cut):
        if is_cut != self.world.is_line_cut:
            self.lines.append(f"the link is {'cut' if is_cut else 'back'}")
            self.world.cut_line(is_cut)

    def _change_link(self):
        self._cut_link(not self.world.is_line_cut)

    def _hit_site(self, kind):
        site = self.chance.choice(list(NODES))
        if kind == FIRE and not self.operator.burnt:
            self.operator.burn(site)
        else:
            self.operator.note(f"{site} loses its power")
            sites.cut_power(self.world, site)
        return site

    def _lose_power(self, kind=DARK):
        site = self._hit_site(kind)
        self.operator.pass_time(600)
        self._declare_lost(site)

    def _burn(self):
        self._lose_power(FIRE)

    def _replace_storage(self):
        """An empty image gets into the place of a disk at the home, which has nothing that is only there."""
        guest = self._choose_guest(HOME, STANDBY)
        uuid = self.operator.name_guests(HOME).get(guest)
        history = self.operator.histories.get(uuid)
        if not guest or self.world.guests.find_sites(uuid) != [STANDBY] or history.may_run_twice:
            return False
        (defined,) = (it for it in invariants.defined_guests(sites.find_partition(self.world, HOME)) if it.uuid == uuid)
        path = self.chance.choice(defined.paths)
        self.operator.note(f"{path} is replaced")
        node = self.world.nodes[self.operator.list_nodes(HOME)[0]]
        images.create(node, path, "raw" if path.endswith(".raw") else "qcow2", 16 << 20)
        return self._go_back() if self.chance.random() < 0.5 else None

    def _touch_replica(self):
        guest = self._choose_guest(STANDBY, HOME)
        if not guest or guest in [each.name for each in sites.list_defined(self.world, STANDBY)]:
            return False
        paths = sorted(sites.find_replica_disks(self.world, guest).values())
        if not paths:
            return False
        path = self.chance.choice(paths)
        self.operator.note(f"somebody writes to {path}")
        return sites.write_stray(self.world, self.operator.list_nodes(STANDBY)[0], path)

    def _lock(self):
        """A prune that hangs has a repository to itself."""
        site = self.chance.choice(list(NODES))
        server = self.world.nodes[sites.SERVERS[site]]
        repository = server.is_up and server.files.find(f"{sites.FOLDERS[site]}/repository/config")
        if not repository:
            return False
        self.operator.note(f"the repository of {site} is locked")
        repository.locks.append(restic.Lock(server.add_process(("restic", "prune")), is_exclusive=True))
        return self._locks.append((repository, repository.locks[-1]))

    # ----------------------------------------------------------------- their end

    def _bring_back(self):
        """End the locks, mend the link, and switch on what is not lost for good."""
        world = self.world
        operator = self.operator
        if self._locks or any(not node.is_up and node.site != operator.burnt for node in world.nodes.values()):
            operator.note("no lock is left, and the power is back")
        for repository, lock in self._locks:
            repository.locks = [each for each in repository.locks if each is not lock]
        self._locks = []
        self._cut_link(False)
        for site in sorted(NODES.keys() - {operator.burnt}):
            sites.give_power(world, site)
        world.guests.failed_nodes.clear()

    def _end_faults(self):
        """Do what the manual and the messages say, and check what must hold then."""
        world = self.world
        operator = self.operator
        operator.note("the faults end")
        self._bring_back()
        if operator.burnt == HOME:
            operator.end_burnt_home(Way(operator, BURNT_HOME))
        elif operator.burnt:
            operator.end_lost_standby(Way(operator, LOST_STANDBY))
        operator.check_reported()
        operator.run_timers("site watch")
        self._follow_messages()
        operator.check_protected()
        self._times.append(world.wall_clock())

    def _rename_back(self, old, new):
        """Give a guest at home the name that the standby knows; another guest may have to make way."""
        self._number += 1
        for before, after in [(new, f"web{self._number}")] * (new in self.operator.name_guests(HOME)) + [(old, new)]:
            # One that is kept stopped for the standby needs no stop, and would stay stopped on purpose after one.
            if self.operator.type(HOME, f"guest rename {before} {after}").rc == 0:
                continue
            self.operator.type(HOME, f"guest stop {before}")
            is_refused = self.operator.type(HOME, f"guest rename {before} {after}").rc
            self.operator.type(HOME, f"guest start {before if is_refused else after}")

    def _find_renamed(self):
        """Return the home's names of the guests that the standby has taken under other names, by those."""
        taken = {each.uuid: name for name, each in sites.read_replicas(self.world).items() if each.state != REPLICA}
        at_home = self.operator.name_guests(HOME).items()
        return {taken[uuid]: name for name, uuid in at_home if taken.get(uuid, name) != name}

    def _read_advice(self):
        """Return the remedies of the standby's status, and of the home's alerts on guests with other names."""
        alerts = (advise(f"kvmha site back {name}") for name in self._find_renamed())
        return remedies_of(self.world.kvmha("b1", "site status").out, *alerts)

    def _follow_messages(self):
        """Type one of the commands that the standby's status names, or that the last one names if it has failed."""
        error = ""
        for _ in range(10):
            remedies = remedies_of(error) if list_moves(remedies_of(error)) else self._read_advice()
            if not list_moves(remedies):
                return
            line = self.chance.choice(list_moves(remedies))
            error = self.operator.type(STANDBY, line).err
            if not error and any(each.words == PULL and each.is_for("b1") for each in remedies):
                self.operator.type(STANDBY, "site pull")
            guest = line.split()[2]
            if error and (at_home := self._find_renamed().get(guest)):
                self._rename_back(at_home, guest)
            self.operator.run_timers("site watch")
        raise Violation(PROTECTED, f"the messages lead in a circle: {error}")
