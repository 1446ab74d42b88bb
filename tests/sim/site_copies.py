"""Guests that may run at two sites: what each copy has written, and from what data a copy may go on.

All is judged by the guests' records, and by what kvmha has printed. None of its own records is believed.
"""

from __future__ import annotations

import math
import re
import time
from dataclasses import dataclass

from tests.sim import invariants
from tests.sim.guests import MARK, MIB, Guests, own_records
from tests.sim.violation import Violation

ACKNOWLEDGED = "a guest goes on from data that a site has acknowledged last"
STATED = "what is lost was stated beforehand"

OLD_AT = 11 * MIB
"""Of a record that is never overwritten, so that no difference between two backups has it."""

UNITS_S = {"min": 60, "hours": 3600, "days": 86_400}

ESTIMATE = re.compile(r"(\S+?)(?: loses|: goes on from its data at .*, in) up to (\d+) (min|hours|days)")
POINT = re.compile(r"(\S+): goes back to backup \w+ of ([\d: -]+);")
OTHER_COPY = re.compile(r"(\S+): (?:what it has written at \w+ meanwhile is only kept|stopping its second copy)")
LOSER = re.compile(r"(?:what it has written|its second copy) at (\w+)")

ANY_SITE = ""


def parse_loss(text, now, *, is_estimated):
    """Return the guest of a printed line that states a loss, and since when its writes are lost; or None."""
    if match := ESTIMATE.match(text):
        return match[1], now - int(match[2]) * UNITS_S[match[3]]
    if not is_estimated and (match := POINT.match(text)):
        return match[1], time.mktime(time.strptime(match[2], "%Y-%m-%d %H:%M:%S"))
    return (match[1], -math.inf) if (match := OTHER_COPY.match(text)) else None


def freeze(disks):
    """Return the own records of disks by target as a key."""
    return frozenset(disks.items())


def read_disks(qemu):
    return freeze({target: own_records(records) for target, records in qemu.read_disks().items()})


@dataclass(frozen=True)
class State:
    """The disks of a guest after a write."""

    disks: frozenset
    at: float
    before: int


class History:
    """All states of one guest, which fork where a copy goes on from older data. A state is named by its number."""

    def __init__(self, site, disks):
        self.states = [State(disks, 0.0, -1)]
        self.numbers = {disks: 0}
        # The state that each site has acknowledged last, and the site whose data count.
        self.last = {site: 0}
        self.counting = site
        self.stated = {}
        """By site, from when on its writes were stated as lost; the newest statement is last."""
        self.may_run_twice = False
        self.dropped = []
        """The last states of copies that do not go on: a protected backup must have each."""

    def list_lacking(self, wanted, found):
        """Return the writes that have led to one state and that another lacks, the oldest last."""
        lacking = []
        while wanted != found:
            if wanted > found:
                lacking.append(self.states[wanted])
                wanted = self.states[wanted].before
            else:
                found = self.states[found].before
        return lacking

    def note_loss(self, line, since):
        """Keep what a printed line has stated. If it names a site, it does not cover the writes of the other one."""
        site = match[1] if (match := LOSER.search(line)) else ANY_SITE
        self.stated[site] = min(since, self.stated.pop(site, math.inf))

    def find_lost_since(self):
        """Return from when on the writes that count were stated as lost."""
        return min(self.stated.get(site, math.inf) for site in (self.counting, ANY_SITE))

    def drop(self, site, winner):
        """Forget the copy of a site."""
        if site in self.last and self.list_lacking(self.last[site], winner):
            self.dropped.append(self.last[site])
        self.last.pop(site, None)

    def let_count(self, site, number):
        """Have the guest go on from a state; return which of its writes that loses without a word, if any."""
        lacking = self.list_lacking(self.last[self.counting], number)
        lost_since = self.find_lost_since()
        if lacking and lacking[-1].at < lost_since:
            more = "" if lost_since == math.inf else f", {lost_since - lacking[-1].at:.0f} s more than stated"
            return f"without {len(lacking)} writes at {self.counting}{more}"
        if lacking:
            self._spend_statements()
        self.counting = site
        return ""

    def _spend_statements(self):
        """Forget what was stated of the writes that count, and each older statement, which that has overruled."""
        while self.counting in self.stated or ANY_SITE in self.stated:
            oldest = next(iter(self.stated))
            del self.stated[oldest]


class Copies(Guests):
    """Takes the place of ``world.guests``, which knows one copy of a guest."""

    def __init__(self, world):
        super().__init__(world)
        self.histories = {}

    def find_sites(self, uuid):
        """Return where a guest runs."""
        return [each.node.site for each in invariants.find_qemus(self.world) if each.uuid == uuid and each.is_executing]

    def write(self, qemu):
        history = self.histories[qemu.uuid]
        site = qemu.node.site
        if len(sites := self.find_sites(qemu.uuid)) > 1 and not (history.may_run_twice and len({*sites}) == len(sites)):
            raise Violation("no guest runs twice", f"{qemu.name} runs at {' and '.join(sites)}")
        if read_disks(qemu) != history.states[history.last[site]].disks:
            raise Violation(ACKNOWLEDGED, f"the disks of {qemu.name} have changed while it runs at {site}")
        for target in qemu.read_disks() if len(history.states) == 1 else ():
            qemu.write(target, OLD_AT, (MARK + f"0 of {qemu.uuid[:8]} {target}".encode()).ljust(512, b"\0"))
        super().write(qemu)
        if (disks := read_disks(qemu)) not in history.numbers:
            history.states.append(State(disks, self.world.wall_clock(), history.last[site]))
            history.last[site] = history.numbers[disks] = len(history.states) - 1

    def booted(self, qemu):
        super().booted(qemu)
        site = qemu.node.site
        disks = read_disks(qemu)
        history = self.histories.setdefault(qemu.uuid, History(site, disks))
        number = history.numbers.get(disks)
        boots = f"{qemu.name} boots at {site}"
        if number is None or (not number and len(history.states) > 1):
            self.world.fail(Violation(ACKNOWLEDGED, f"{boots} on disks that it has never had"))
            return
        is_second_copy = history.may_run_twice and history.last.get(site) == number
        if (silent := history.let_count(site, number)) and not is_second_copy:
            self.world.fail(Violation(STATED, f"{boots} {silent}"))
        history.drop(site, number)
        history.last[site] = number
