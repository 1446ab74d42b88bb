"""A node's fencing as Pacemaker carries it out: levels in their turn, each of devices that must all succeed.

Invariant: a level counts only if each of its devices works, and a fencing takes the time of every level that fails
before it. The rules are those of pacemaker-fenced 2.1.5 to 3.0.2 (fenced_remote.c).

``list_levels`` reads them from a snapshot, ``kvmha.cluster.facts.fence_levels.list_levels`` from a configuration.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence

from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, NodeFenceDevice
from kvmha.policy.fencing import power_agents
from kvmha.record import Record
from kvmha.remedy import advise

DEVICES_FIRST = "make a fence device for each node, then set stonith-enabled=true"
"""With fencing on but no fence device, Pacemaker starts no resource any more."""

WATCHDOG = "watchdog"
"""Pacemaker's name for a node's own watchdog in a level."""

WATCHDOG_AGENT = "fence_watchdog"

# What a device does.
SWITCHES = "switches"
"""It switches the power."""
RESETS = "resets"
"""The node's watchdog resets it, and the cluster waits for that."""
CONFIRMS = "confirms"
"""It does nothing, and succeeds only if the node has crashed and says so."""
PERMITS = "permits"
"""It does nothing, and succeeds if the node that fences may go on."""
ISOLATES = "isolates"
"""It cuts the node off from its disks or its network, and the node runs on."""
UNKNOWN = "unknown"
"""Its agent is not known here. It is taken to stop the node, but not trusted to switch it on."""

# What a device depends on.
CRASH_KERNEL = "crash-kernel"
MAINS = "mains"
"""The mains of the host that it fences."""
ROOM = "room"
"""A power supply and a network of its own, near the host."""
STORAGE = "storage"
NOTHING = "nothing"

# What is missing in a failure.
NODE_LOST = frozenset({CRASH_KERNEL})
"""The node hangs, is cut off, or is off, while its controller answers."""
MAINS_LOST = NODE_LOST | {MAINS}
ROOM_LOST = MAINS_LOST | {ROOM}

AGENT_TRIES = 2
"""How often the fencer runs an agent that fails (pcmk_reboot_retries)."""

RETRY_SHARE = 0.7
"""An agent is not run again once it has used this share of its timeout (st_actions.c: update_remaining_timeout)."""

ENDLESS_AGENTS = ("fence_redfish",)
"""Their requests have no timeout, so only Pacemaker ends their wait for a silent device."""

_TRAITS = {
    **dict.fromkeys(power_agents.POWER_AGENTS, (SWITCHES, ROOM)),
    **dict.fromkeys(power_agents.STRIP_AGENTS, (SWITCHES, ROOM)),
    **dict.fromkeys(power_agents.CONTROLLER_AGENTS, (SWITCHES, MAINS)),
    **dict.fromkeys(power_agents.SBD_AGENTS, (RESETS, STORAGE)),
    **dict.fromkeys(("fence_scsi", "fence_mpath"), (ISOLATES, STORAGE)),
    **dict.fromkeys(("fence_brocade", "fence_cisco_mds", "fence_ifmib", "fence_sanbox2"), (ISOLATES, ROOM)),
    WATCHDOG_AGENT: (RESETS, NOTHING),
    "fence_kdump": (CONFIRMS, CRASH_KERNEL),
    "fence_heuristics_ping": (PERMITS, NOTHING),
}


def kind_of(agent: str) -> str:
    """Return what a device with this fence agent does."""
    return _TRAITS.get(agent, (UNKNOWN, ROOM))[0]


def dependency_of(agent: str) -> str:
    """Return what a device with this fence agent depends on."""
    return _TRAITS.get(agent, (UNKNOWN, ROOM))[1]


class Level(Record):
    """Devices that are run one after the other, and must all succeed.

    A reboot by several devices is an ``off`` by each, and then an ``on`` by each, which may fail.
    """

    number: int
    """Its index in the topology. Without a topology each device alone will do, and they are numbered from 1."""
    devices: tuple[NodeFenceDevice, ...]

    @property
    def names(self) -> tuple[str, ...]:
        """The names of its devices."""
        return tuple(device.name for device in self.devices)

    def of_kind(self, *kinds: str) -> tuple[NodeFenceDevice, ...]:
        """Return its devices of these kinds."""
        return tuple(device for device in self.devices if kind_of(device.agent) in kinds)

    @property
    def switches(self) -> tuple[NodeFenceDevice, ...]:
        """The devices that a power cycle switches: all that do, or may."""
        return self.of_kind(SWITCHES, UNKNOWN)

    @property
    def acting(self) -> tuple[NodeFenceDevice, ...]:
        """The devices that do something to the node."""
        return self.of_kind(SWITCHES, RESETS, ISOLATES, UNKNOWN)

    @property
    def has_watchdog(self) -> bool:
        """Whether it waits for the node's own watchdog, without a disk."""
        return any(device.agent == WATCHDOG_AGENT for device in self.devices)

    @property
    def is_empty_promise(self) -> bool:
        """Whether it succeeds without any effect on the node, and without any sign from it."""
        return self.of_kind(PERMITS) == self.devices

    def find_failing(self, lost: Collection[str]) -> NodeFenceDevice | None:
        """Return the device at which it ends while these things are lost; None if it succeeds."""
        return next((device for device in self.devices if dependency_of(device.agent) in lost), None)


class Course(Record):
    """How one fencing goes. Times are seconds from the request, without priority-fencing-delay."""

    level: Level | None
    """The level that succeeds; None if none does."""
    passed: tuple[NodeFenceDevice, ...] = ()
    """The devices that succeed in vain, in levels that fail."""
    failed: tuple[NodeFenceDevice, ...] = ()
    """The devices at which those levels end."""

    @property
    def devices(self) -> tuple[NodeFenceDevice, ...]:
        """The devices that fence the node."""
        return self.level.devices if self.level is not None else ()

    @property
    def tried(self) -> tuple[NodeFenceDevice, ...]:
        """All devices that are run; each waits for its own delay."""
        return (*self.passed, *self.failed, *self.devices)

    @property
    def delay_s(self) -> float:
        """The fixed delays together."""
        return sum(device.delay_s for device in self.tried)

    @property
    def wait_s(self) -> float:
        """All that it waits by the configuration alone: the fixed delays, those of the agents, and for a crash."""
        return self.delay_s + sum(device.agent_delay_s for device in self.tried) + self._crash_wait_s

    @property
    def first_device(self) -> NodeFenceDevice | None:
        """The device that is run first."""
        return min(self.tried, key=lambda device: device.level, default=None)

    @property
    def chance_s(self) -> float:
        """What random delays add at most."""
        return sum(device.delay_most_s - device.delay_s for device in self.tried)

    @property
    def least_s(self) -> float:
        """When it ends at best: a device without power may fail at once, but one that only confirms always waits."""
        return self.delay_s + self._crash_wait_s + sum(device.usual_s for device in (*self.passed, *self.devices))

    @property
    def usual_s(self) -> float:
        """When it ends as a rule."""
        work_s = sum(device.delay_s + device.usual_s for device in self.devices)
        return self._level_begins_s + work_s + self.chance_s / 2

    @property
    def begins_s(self) -> float:
        """When the first device begins to act on the node, at the earliest."""
        seconds = self._level_begins_s
        for device in self.devices:
            seconds += device.delay_s
            if kind_of(device.agent) != PERMITS:
                return seconds + device.agent_delay_s
            seconds += device.usual_s
        return seconds

    @property
    def off_s(self) -> float:
        """When the node is off, without random delays; it runs until the last device has switched."""
        return self._level_begins_s + sum(device.delay_s for device in self.devices) + self.switching_s

    @property
    def switching_s(self) -> float:
        """The part of ``off_s`` in which the devices that fence the node work."""
        return sum(map(_off_s, self.devices))

    @property
    def _crash_wait_s(self) -> float:
        return sum(failure_s(device) for device in self.failed if kind_of(device.agent) == CONFIRMS)

    @property
    def _level_begins_s(self) -> float:
        passed_s = sum(device.delay_s + _off_s(device) for device in self.passed)
        return passed_s + sum(device.delay_s + failure_s(device) for device in self.failed)


def _off_s(device: NodeFenceDevice) -> float:
    return device.usual_s if device.off_s is None else device.off_s


def failure_s(device: NodeFenceDevice) -> float:
    """Return how long the fencer tries a device that gets no answer."""
    limit_s = device.timeout_s or device.most_s
    if device.agent in ENDLESS_AGENTS:
        return limit_s
    # The wait for a crash kernel is exact; the agent of a silent device may give up in time for a second try.
    is_run_once = kind_of(device.agent) == CONFIRMS and device.most_s >= RETRY_SHARE * limit_s
    return min(device.most_s if is_run_once else AGENT_TRIES * device.most_s, limit_s)


def predict_course(levels: Iterable[Level], lost: Collection[str] = NODE_LOST) -> Course:
    """Return how a fencing goes while these things are lost."""
    passed: list[NodeFenceDevice] = []
    failed: list[NodeFenceDevice] = []
    for level in levels:
        failing = level.find_failing(lost)
        if failing is None:
            return Course(level=level, passed=tuple(passed), failed=tuple(failed))
        passed += level.devices[: level.devices.index(failing)]
        failed.append(failing)
    return Course(level=None, passed=tuple(passed), failed=tuple(failed))


def worst_case_s(levels: Iterable[Level], lost: Collection[str] = NODE_LOST) -> float:
    """Return the longest fencing that succeeds: by the last level that can, after each one before it has timed out."""
    before_s = 0.0
    worst_s = 0.0
    for level in levels:
        most_s = sum(device.delay_most_s + device.most_s for device in level.devices)
        if level.find_failing(lost) is None:
            worst_s = before_s + most_s
            if level.devices == level.of_kind(RESETS) and level.has_watchdog:
                # A wait cannot fail.
                break
        before_s += most_s + max(max(device.timeout_s - device.most_s, 0.0) for device in level.devices)
    return worst_s


def without_reserve(levels: Sequence[Level]) -> Sequence[Level]:
    """Return the levels that are tried while all devices work."""
    level = predict_course(levels).level
    return levels if level is None else levels[: levels.index(level) + 1]


def takes_priority_delay(levels: Iterable[Level]) -> bool:
    """Tell whether priority-fencing-delay counts: Pacemaker drops it for each level but 1, even if that is missing."""
    first = next(iter(levels), None)
    return first is None or first.number <= 1 or first.devices[0].is_alternative


def find_switching_level(levels: Iterable[Level]) -> Level | None:
    """Return the first level that has power switches."""
    return next((level for level in levels if level.switches), None)


def predict_usual_course(snapshot: ClusterSnapshot, name: str) -> Course:
    """Return how the fencing of a node goes that hangs or is cut off."""
    return predict_course(list_levels(snapshot, name))


def watchdog_device(level: int, wait_s: float) -> NodeFenceDevice:
    """Return a node's own watchdog as a device; ``wait_s`` is stonith-watchdog-timeout."""
    return NodeFenceDevice(name=WATCHDOG, agent=WATCHDOG_AGENT, level=level, usual_s=wait_s, most_s=wait_s)


def group_levels(devices: Iterable[NodeFenceDevice]) -> tuple[Level, ...]:
    """Return devices as levels, in their turn."""
    by_number: dict[int, list[NodeFenceDevice]] = {}
    for device in devices:
        by_number.setdefault(device.level, []).append(device)
    return tuple(Level(number=number, devices=tuple(by_number[number])) for number in sorted(by_number))


def list_levels(snapshot: ClusterSnapshot, name: str) -> tuple[Level, ...]:
    """Return the levels that can fence a node, that of its watchdog among them."""
    node = snapshot.node(name)
    if node is None:
        return ()
    if not node.has_watchdog_fencing:
        return group_levels(node.fencing)
    number = node.watchdog_level or max((device.level for device in node.fencing), default=0) + 1
    return group_levels((*node.fencing, watchdog_device(number, snapshot.seconds("stonith-watchdog-timeout"))))


def advise_fencing_on(snapshot: ClusterSnapshot) -> str:
    """Return the remedy for fencing that is off."""
    can_fence = all(predict_course(list_levels(snapshot, node.name)).level is not None for node in snapshot.members)
    return advise("pcs property set stonith-enabled=true") if can_fence else DEVICES_FIRST


def select_target(targets: Iterable[str], node: str, attributes: Mapping[str, str]) -> str | None:
    """Return the one target of a topology whose levels count for a node: its name, or else the first that matches.

    A target is a name, ``pattern:REGEX`` or ``attribute:NAME=VALUE``; ``attributes`` are the node's permanent ones.
    Levels of several targets are never mixed. Among several that match, Pacemaker's choice is not defined.
    """
    matching = [target for target in targets if is_target(target, node, attributes)]
    return node if node in matching else next(iter(matching), None)


def is_target(target: str, node: str, attributes: Mapping[str, str]) -> bool:
    """Tell whether the target of a level means a node."""
    form, _, text = target.partition(":")
    if form == "attribute":
        name, _, value = text.partition("=")
        return attributes.get(name) == value
    if form != "pattern":
        return target.lower() == node.lower()
    for name, members in (("digit", "0-9"), ("alpha", "A-Za-z"), ("alnum", "A-Za-z0-9"), ("lower", "a-z")):
        text = text.replace(f"[:{name}:]", members)
    try:
        return re.search(text, node) is not None
    except re.error:
        return False
