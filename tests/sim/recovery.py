"""Recovery: once the faults have ended, each guest runs and is protected within two minutes plus the resync.

No command is typed meanwhile. What kvmha status says does not count here: ``invariants.check_status`` judges that.
The first two functions have the exceptions. The driver adds one: a trouble that its case is there to end.
"""

from __future__ import annotations

from kvmha.features.reconcile import blocked_monitors
from kvmha.ocf import state_file
from kvmha.policy.guests.guest_state import SHUT_DOWN_FILE
from kvmha.tools.pacemaker import crm_mon
from tests.sim import invariants
from tests.sim.guests import STOP
from tests.sim.tools import real_pacemaker
from tests.sim.tools.drbd import Drbd, DrbdDevice
from tests.sim.tools.drbd_replica import UP_TO_DATE
from tests.sim.violation import Violation

INVARIANT = "Recovery"

LIMIT_S = 120.0

LOOK_S = 10.0


def is_left_to_a_person(world, guest, status):
    """Tell whether a guest waits for a decision of a person."""
    is_told_to_stop = not guest.should_run or world.guests.is_allowed(guest.uuid, STOP)
    # Its disks are half replaced by an interrupted command, or the other site has taken it.
    has_doubtful_data = guest.is_kept_stopped
    # A killed switch of sites has shut it down, and was about to keep it stopped.
    note = state_file.path(SHUT_DOWN_FILE, guest.name)
    has_doubtful_data |= any(node.is_up and node.host.exists(note) for node in world.nodes.values())
    is_in_maintenance = not status.is_managed and not status.is_failed
    is_paused_by_hand = guest.name in world.part(Countdown).paused
    return is_told_to_stop or has_doubtful_data or is_in_maintenance or is_paused_by_hand


def has_host_out_of_service(cluster):
    """Tell whether a person has drained a host: the guests then have to run, but may lack a second host."""
    return any(node.is_standby for node in cluster.nodes)


class Countdown:
    """The time since the last command, or change of a host's power or links; a part of the world."""

    def __init__(self, world):
        self.world = world
        self.commands = []
        self.paused = set()
        self.left_s = 0.0
        self.overdue = []
        """What was wrong when the time was over."""
        self.restart()

    def restart(self):
        if self.left_s <= 0:
            self.world.after(LOOK_S, self._count)
        self.left_s = LIMIT_S + LOOK_S
        self.overdue = []

    network_changed = restart

    def command_started(self, process):
        self.commands.append(process)
        if process.argv[1:3] == ("guest", "pause"):
            self.paused.update(process.argv[3:])
        elif process.argv[1:3] == ("guest", "resume"):
            self.paused.difference_update(process.argv[3:])
        self.restart()

    def _count(self):
        world = self.world
        # A service that a command has started does that command's work.
        origins = {thread.process.origin for thread in world.threads}
        self.commands = [command for command in self.commands if command in origins]
        if not self.commands and not _is_resynchronising(world):
            self.left_s -= LOOK_S
        if self.left_s > 0:
            world.after(LOOK_S, self._count)
        else:
            self.overdue = list_troubles(world)


def _is_resynchronising(world):
    return any(replica.progress for node in world.nodes.values() for replica in node.part(Drbd).replicas.values())


def is_whole(world):
    """Tell whether all hosts have power, and all their links."""
    has_hosts = all(node.has_power and not node.is_cut_off for node in world.nodes.values())
    return has_hosts and not world.cut_paths and not world.is_line_cut


def check(world):
    """Check a world whose faults have ended, and wait for as long as it has time left."""
    countdown = world.part(Countdown)
    give_up_at = world.clock + 86_400
    while (troubles := list_troubles(world)) and countdown.left_s > 0 and world.clock < give_up_at:
        world.sleep(LOOK_S)
    if late := countdown.overdue or troubles:
        raise Violation(INVARIANT, late[0])


def list_troubles(world):
    """Return why guests do not run, or would not outlive a failure."""
    troubles = []
    running = {each.uuid: each for each in invariants.find_qemus(world) if each.is_executing}
    partitions = invariants.find_partitions(world)
    if not partitions and is_whole(world) and world.guests.by_uuid:
        return ["no host has quorum"]
    for partition in partitions:
        cluster = crm_mon.parse(real_pacemaker.ask(crm_mon.ARGV, partition.cib.text_to_read)[1])
        for guest in invariants.defined_guests(partition):
            world.guests.find(guest.uuid, guest.name)
            status = cluster and cluster.resource(guest.name)
            if status and not is_left_to_a_person(world, guest, status):
                trouble = _find_trouble(partition, cluster, guest, running.get(guest.uuid))
                troubles += [f"{guest.name} {trouble}"] if trouble else []
    return troubles


def _is_driven_away(partition, cluster, qemu):
    """Tell whether a standby or a ban would stop a guest on its node, so that only the block lets it run there."""
    ban = f"configuration/constraints/*[@rsc='{qemu.name}'][@node='{qemu.node.name}'][@score='-INFINITY']"
    return cluster.node(qemu.node.name).is_standby or bool(partition.cib.root.xpath(ban))


def _is_monitored_by_watch(qemu):
    """Tell whether kvmha cluster watch has just run its monitor, in the place of Pacemaker."""
    file = qemu.node.files.find(state_file.path(blocked_monitors.STATE_FILE, qemu.name))
    return bool(file) and qemu.node.wall_clock() - file.changed_at < 30


def _find_trouble(partition, cluster, guest, qemu):
    failed = "[@op-status!=-1][@rc-code!=0][@operation!='monitor']"
    failures = partition.cib.root.xpath(f"status//lrm_resource[@id='{guest.name}']/*{failed}/@operation")
    cause = f"a failed {' and '.join(sorted(set(failures)))}" if failures else "no failed action"
    if qemu is None:
        return f"does not run, after {cause}"
    member = partition.find_member(qemu.node.name)
    if cluster.resource(guest.name).is_blocked:
        if not (_is_driven_away(partition, cluster, qemu) and _is_monitored_by_watch(qemu)):
            return f"is blocked by {cause}"
    elif not member or not any(call.action.resource == guest.name for call in member.executor.recurring):
        return "has no monitor"
    if not is_whole(partition.world) or has_host_out_of_service(cluster):
        return ""
    if qemu.is_held:
        return "stands still on a frozen disk"
    others = [each.node.name for each in partition.members if each is not member]
    counts = [partition.cib.attributes(name).get(f"fail-count-{guest.name}#start_0") for name in others]
    if counts and all(count == "INFINITY" for count in counts):
        return f"has no other host, after {cause}"
    devices = (qemu.node.files.find(path) for path in guest.paths)
    for replica in (device.content for device in devices if isinstance(device, DrbdDevice)):
        if not (replica.reaches_peer and replica.disk == replica.peer_disk == UP_TO_DATE):
            return f"has one current replica of {replica.name} ({replica.connection})"
        if partition.cib.root.xpath(f"configuration/constraints/*[starts-with(@id, 'drbd-fence-{replica.name}-')]"):
            return f"is kept from the other replica of {replica.name}"
    return ""
