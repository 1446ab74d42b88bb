"""A person who has two sites: types commands, also from the manual's table of endings, and is told no lie."""

from __future__ import annotations

import functools
import json
import math
import re
import shlex
from pathlib import Path

from tests.sim import clusters, driver, invariants, sites
from tests.sim.bystanders import Bystanders
from tests.sim.site_copies import ACKNOWLEDGED, STATED, Copies, freeze, parse_loss
from tests.sim.sites import HOME, NODES, STANDBY
from tests.sim.verbs.backups import AGENT
from tests.sim.verbs.disks import DAY_S
from tests.sim.violation import Violation

MANUAL = Path(__file__).parents[2] / "docs/second-site.md"

REPORTED = "a double run is reported within two minutes"
PROTECTED = "each guest is protected again"

BURNT_HOME = "the home has burnt, with its repository"
LOST_STANDBY = "the standby site is lost while it has guests"

TWICE_ALERTS = ("site-taken", "site-twice")

NEXT_WAY = re.compile(r"; or |\. Or\b|; without the link ")
PLACE_OR_COMMAND = re.compile(
    r"(?i)(at the standby|at the home|each host of the home|returns[^`]* there)|`kvmha (.*?)`"
)


@functools.cache
def read_endings():
    """Return the ways of each row of "How it can end". A way is its commands, each with its site and its hosts."""
    section = MANUAL.read_text().partition("## How it can end")[2].partition("\n## ")[0]
    endings = {}
    for what, text in re.findall(r"(?m)^\| (.*?) \| (.*) \|$", section)[2:]:
        place = ""
        endings[what] = []
        for way in NEXT_WAY.split(text):
            endings[what].append([])
            for named, line in PLACE_OR_COMMAND.findall(way):
                place = named.lower() or place
                if line:
                    assert place, f"{what}: the manual does not say where kvmha {line} is typed"
                    site = STANDBY if "standby" in place else HOME
                    endings[what][-1].append((site, NODES[site] if "each" in place else [None], line))
    return endings


@clusters.stored
def protected_guests():
    """web1 has a qcow2 and a raw disk, web2 has one; both run at home, and have a replica."""
    world = sites.empty_sites()
    world.guests = Copies(world)
    world.watchers = [invariants.write_records]
    clusters.add_guest(world, "n1", "web1", "qcow2", "raw", fields="prefers=n1", devices=AGENT)
    clusters.add_guest(world, "n1", "web2", "qcow2", fields="prefers=n2", devices=AGENT)
    for node, line in (("n1", "backup run --all"), ("b1", "site pull")):
        sites.expect(world, node, line)
    sites.watch(world)
    return world


@clusters.stored
def one_guest_away():
    operator = Operator()
    operator.expect(STANDBY, "site switch web1")
    sites.watch(operator.world)
    return operator.world


class Way:
    """One way of a row of the table, which is typed command by command."""

    def __init__(self, operator, what, number=0):
        self.operator = operator
        self.number = number
        self.left = list(read_endings()[what][number])

    def type(self, count=None, *, more="", guests=("web1",), time=""):
        """Type the next commands, or all that are left; each has to work."""
        assert len(self.left) >= (count or 0), "the row has too few commands"
        for _ in range(len(self.left) if count is None else count):
            site, nodes, line = self.left.pop(0)
            line = line.replace("/srv/guests", f"{sites.FOLDERS[STANDBY]}/repository").replace("TIME", time)
            for node in nodes:
                for guest in guests:
                    self.operator.expect(site, f"{line.replace('web1', guest)} {more}".strip(), node=node)


class Operator:
    def __init__(self, build=protected_guests):
        self.world = build()
        self.lines = []
        self.burnt = None
        self.histories = self.world.guests.histories
        self._logged = {}
        self.world.events.clear()

    def note(self, text):
        self.lines.append(text)
        self.world.note(text)

    # ------------------------------------------------------------ what there is

    def list_nodes(self, site):
        """Return the nodes of a site that are in its cluster."""
        partition = sites.find_partition(self.world, site)
        return [each.node.name for each in partition.members if each.is_running] if partition else []

    def is_linked(self):
        return not self.world.is_line_cut and all(map(self.list_nodes, NODES))

    def name_guests(self, site):
        """Return the UUIDs by the names that a site uses."""
        partition = sites.find_partition(self.world, site)
        replicas = sites.read_replicas(self.world) if partition and site == STANDBY else {}
        defined = {each.name: each.uuid for each in invariants.defined_guests(partition)} if partition else {}
        return {name: each.uuid for name, each in replicas.items() if each.uuid} | defined

    def read_backups(self, site):
        return [(backup, freeze(disks)) for backup, disks in sites.read_backups(self.world, site)]

    def list_alerts(self, uuid):
        """Return site and kind of each alert on a guest, by any of its names, since it may run twice."""
        names = tuple(f"{name}: " for name in self.world.guests.by_uuid[uuid].names)
        read = self._logged[uuid]
        logs = ((node.site, entry) for node in self.world.nodes.values() for entry in node.log[read[node.name] :])
        named = ((site, fields) for site, (_at, _name, text, fields) in logs if any(name in text for name in names))
        return {(site, fields["ALERT_KIND"]) for site, fields in named if fields.get("ALERT_KIND") in TWICE_ALERTS}

    def read_levels(self, site, *points):
        """Return what the site's status says, and these points of the cluster's."""
        node = self.list_nodes(site)[0]
        status = json.loads(self.world.run(node, "kvmha", "status", "--json").out)["points"]
        own = json.loads(self.world.run(node, "kvmha", "site", "status", "--json").out)["level"]
        return [(own, "site status"), *((each["level"], each["said"]) for each in status if each["name"] in points)]

    # ------------------------------------------------------------------ commands

    def type(self, site, line, *, node=None, on_step=None):
        """Run a command, answer its question, and judge it. ``on_step`` also gets the command, and is its fault."""
        world = self.world
        words = shlex.split(line)
        uuids = self.name_guests(site)
        node = node or self.list_nodes(site)[0]
        named = {name: uuid for name, uuid in uuids.items() if name in words or "--all" in words}
        if "--lost" in words or "--override" in words:
            self._allow_twice(named)
        if "--at" in words or "--lost" in words:
            # These may end a copy that runs, and --all stands for the names.
            world.part(Bystanders).words.update(named)
        self.note(f"{node}# kvmha {line}")
        # There is no terminal to ask on.
        answer = ["--confirm", sites.OTHER[site]] * ("--lost" in words) + ["--confirm", site] * ("restore" in words)
        command = world.start(node, "kvmha", *words, *answer)
        place = len(self.lines) - 1
        read = 0
        before = {uuid: dict(each.last) for uuid, each in self.histories.items()}
        was_linked = self.is_linked()

        def step(process, name):
            nonlocal read
            if len(command.out.data) > read:
                self._read_losses(command.out.data[read:].decode(), uuids, is_estimated="--lost" in words)
                read = len(command.out.data)
            return bool(on_step and on_step(command, process, name))

        world.on_step = step
        done = driver.finish(world, command)
        self.lines[place] += f"   -> {'killed' if done.rc < 0 else f'exit {done.rc}'}"
        self.lines[place] += f": {' '.join(done.err.split())[:300]}" if done.rc > 0 else ""
        world.on_step = None
        world.settle()
        is_move = words[:2] in (["site", "switch"], ["site", "back"]) and "--lost" not in words
        for name, uuid in named.items() if is_move and not done.rc and was_linked and self.is_linked() else ():
            if re.search(f"(?m)^{name}: (runs|stays stopped) at ", done.out):
                self._check_move(name, uuid, words, before[uuid])
        for name, uuid in named.items() if "--lost" in words else ():
            # A second copy that runs there already comes to count without a boot.
            is_taken = f"{name} loses up to" in done.out and f"{name}: starting at {site}" in done.out
            if is_taken and site in world.guests.find_sites(uuid):
                self._let_count(name, uuid, site)
        self._check_dropped()
        return done

    def expect(self, site, line, **options):
        done = self.type(site, line, **options)
        if done.rc:
            raise Violation("the command works", f"{line}: exit {done.rc}: {done.err.strip() or done.out[-300:]}")
        return done

    def _allow_twice(self, named):
        for uuid in named.values():
            if not self.histories[uuid].may_run_twice:
                self.histories[uuid].may_run_twice = True
                self._logged[uuid] = {name: len(node.log) for name, node in self.world.nodes.items()}

    def _read_losses(self, text, uuids, *, is_estimated):
        for line in text.splitlines():
            if loss := parse_loss(line, self.world.wall_clock(), is_estimated=is_estimated):
                self.histories[uuids[loss[0]]].note_loss(line, loss[1])

    def _let_count(self, name, uuid, site):
        history = self.histories[uuid]
        if silent := history.let_count(site, history.last[site]):
            raise Violation(STATED, f"{name} goes on at {site} {silent}")

    def _check_move(self, name, uuid, words, before):
        """Check a switch or a way back that has ended with 0 between two sites that hear each other."""
        history = self.histories[uuid]
        site = STANDBY if words[1] == "switch" else HOME
        if site not in self.world.guests.find_sites(uuid) and not self.world.guests.failed_nodes:
            raise Violation("the command works", f"{name} does not run at {site}")
        self._let_count(name, uuid, site)
        kept = {"home": HOME, "standby": STANDBY}.get(words[-1])
        if kept in before and history.list_lacking(before[kept], history.last[site]):
            raise Violation(ACKNOWLEDGED, f"{name} does not go on from its data at {kept}")
        history.stated.clear()
        if site == HOME:
            history.may_run_twice = False
            history.drop(STANDBY, history.last[HOME])

    def _check_dropped(self):
        for uuid, history in self.histories.items():
            dropped = history.dropped
            history.dropped = []
            for number in dropped if not self.burnt else ():
                kept = [disks for site in NODES for backup, disks in self.read_backups(site) if backup.is_protected]
                if history.states[number].disks not in kept:
                    raise Violation("a protected backup has what is set aside", f"state {number} of {uuid[:8]}")

    def run_timers(self, *lines):
        """Do once on each node what these timers do."""
        for line in lines:
            for site in NODES if line != "site watch" else [HOME]:
                for node in self.list_nodes(site):
                    self.world.kvmha(node, line)
                    self.world.settle()

    def pass_time(self, seconds):
        """The guests write at its beginning and at its end."""
        invariants.write_records(self.world)
        self.world.skip_time(seconds)
        invariants.write_records(self.world)

    # ------------------------------------------------------------- lost for good

    def burn(self, site):
        """Nothing of a site comes back. Also from a step."""
        self.note(f"{site} is lost for good")
        self.burnt = site
        sites.cut_power(self.world, site)

    def rebuild(self):
        """Put new hosts and an empty file server in the place of the burnt ones."""
        site = self.burnt
        self.note(f"{site} is set up anew")
        for uuid, history in self.histories.items():
            # Of a second copy that has burnt the other site may never have heard.
            if self.world.guests.find_sites(uuid):
                history.counting = sites.OTHER[site]
                history.last.pop(site, None)
        sites.rebuild(self.world, site)
        self.burnt = None

    def end_burnt_home(self, way):
        way.type(1)
        self.rebuild()
        way.type()

    def end_lost_standby(self, way):
        way.type(2)
        self.rebuild()
        way.type()

    # ---------------------------------------------------------------- invariants

    def check_reported(self):
        """Let two minutes pass in which the sites hear each other; the watch comes at the end of the first."""
        world = self.world
        find_sites = self.world.guests.find_sites
        twice = {name: uuid for name, uuid in self.name_guests(STANDBY).items() if len(find_sites(uuid)) > 1}
        if not twice:
            return
        self.note(f"two minutes pass, in which {', '.join(twice)} may run twice")
        world.sleep(60)
        watches = [world.start(node, "kvmha", "site", "watch") for node in self.list_nodes(HOME)]
        world.sleep(60)
        for name, uuid in twice.items():
            news = self.list_alerts(uuid)
            if len(find_sites(uuid)) < 2:
                is_reported = bool(news)
                told = {}
            else:
                told = {site: self.read_levels(site, "site") for site in NODES}
                levels = {level for points in told.values() for level, _said in points}
                is_reported = levels == {"bad"} and all((site, "site-twice") in news for site in NODES)
            if not is_reported:
                raise Violation(REPORTED, f"{name} runs at {find_sites(uuid)}; alerts: {sorted(news)}; {told}")
        for watch in watches:
            world.finish(watch)
        world.settle()

    def check_protected(self, moved=()):
        """Let the timers work for a day. Then each guest runs once with the data that count, and both sites have its
        backup of that day; of those ``moved`` for good only the standby. Return where they run, by name."""
        world = self.world
        begun = self.world.wall_clock()
        places = {}
        self.note("a day passes")
        self.pass_time(DAY_S + 3600)
        self.run_timers("site watch", "backup run --due", "site pull --due", "site watch")
        backups = {site: self.read_backups(site) for site in NODES}
        for uuid, history in self.histories.items():
            other = sites.OTHER[history.counting]
            if world.guests.find_sites(uuid) == [other] and history.find_lost_since() == -math.inf:
                # A command has said which of two copies it gives up, and was killed after it had ordered that.
                self._let_count(uuid[:8], uuid, other)
            site = history.counting
            name = next((name for name, each in self.name_guests(site).items() if each == uuid), uuid[:8])
            if (found := world.guests.find_sites(uuid)) != [site]:
                raise Violation(PROTECTED, f"{name} runs at {found}, and its data at {site} count")
            written = history.list_lacking(history.last[site], 0)
            wanted = {state.disks for state in written if state.at > begun}
            for each in [site] if name in moved else NODES:
                wanted &= {disks for backup, disks in backups[each] if backup.guest == name and not backup.is_aside}
                if not wanted:
                    raise Violation(PROTECTED, f"{each} has no backup of {name} of this day")
            if site == HOME and freeze(sites.read_replica_disks(world, name)) not in wanted:
                raise Violation(PROTECTED, f"the replica of {name} differs from its backup")
            if site == HOME:
                history.drop(STANDBY, history.last[HOME])
            elif HOME in history.last and history.list_lacking(history.last[HOME], history.last[site]):
                history.dropped += [history.last[HOME]] * (name not in moved)
            history.may_run_twice = False
            history.stated.clear()
            places[name] = site
        self._check_dropped()
        for site in NODES:
            for level, said in reversed(self.read_levels(site, "site", "backup")):
                if level != "well":
                    raise Violation(PROTECTED, f"{site} is {level}: {said}")
        return places
