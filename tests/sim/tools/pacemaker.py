"""Pacemaker's daemons: who has joined whom, the copies of the CIB, and fencing."""

from __future__ import annotations

import copy
import functools

from tests.sim.programs import installed
from tests.sim.tools import controller
from tests.sim.tools.cib import FEATURES, FOLDER, Cib, child, remove
from tests.sim.tools.corosync import Corosync
from tests.sim.tools.executor import Executor
from tests.sim.tools.fencing_levels import Fencing, read_watchdog_wait_s
from tests.sim.tools.sbd import Sbd
from tests.sim.violation import Violation

JOIN_S = 2.0

EMPTY = """<cib validate-with="pacemaker-3.9" epoch="0" num_updates="0" admin_epoch="0"><configuration><crm_config/>
<nodes/><resources/><constraints/></configuration><status/></cib>"""

# Who has asked for a fencing, as in the history of tests/contract/recorded.
CONTROLLER = "pacemaker-controld.1"
ADMIN = "stonith_admin.1"

OFFLINE = {"crmd": "offline", "join": "down"}


@installed
class Pacemaker:
    """The daemons of one node."""

    def __init__(self, node):
        self.node = node
        self.world = node.world
        self.is_running = False
        self.partition = None

    def start(self):
        if self.is_running:
            return
        stored = self.node.files.find(f"{FOLDER}/cib.xml")
        self.is_running = True
        self.has_joined = False
        self.wants_stop = False
        self.last_cib = None
        self.executor = Executor(self.node)
        self.orders = {}
        self.private_attributes = {}
        self.saves_cib = True
        self.has_sbd = self.node.part(Sbd).is_running
        self.process = self.node.add_process(("/usr/sbin/pacemakerd",))
        Partition(self.world, Cib(stored.content if stored else EMPTY), [self])
        self.world.after(JOIN_S, self._join, self.process)
        self.world.changed()

    def _join(self, process):
        if self.is_running and process is self.process:
            self.has_joined = True
            self.node.part(Sbd).membership_changed()
            self.membership_changed()
            if self.wants_stop:
                self.request_stop()

    def request_stop(self):
        """Have the cluster take all resources from this node; then the daemons end."""
        if self.is_running:
            self.wants_stop = True
            if self.has_joined and "shutdown" not in self.partition.cib.attributes(self.node.name):
                self.partition.set_attribute(self.node.name, "shutdown", str(int(self.partition.wall_clock())))

    def stop(self):
        """End the daemons, as the coordinator has ordered."""
        if self.is_running:
            partition = self.partition
            partition.cib.set_membership(self.node.name, expected="down")
            self.power_off()
            self.process.end(0)
            self.node.part(Sbd).pacemaker_stopped(is_told=self.has_sbd)
            self.world.note(f"{self.node.name}: Pacemaker has stopped")
            for member in partition.members:
                member.membership_changed()
            self.world.changed()

    def kill(self):
        """End the daemons without a word, which the others answer by fencing."""
        if self.is_running:
            self.power_off()
            self.process.end()
            for member in self.partition.members:
                member.membership_changed()

    def power_off(self):
        if self.is_running:
            self.is_running = self.executor.is_running = False

    def is_busy(self):
        if not self.is_running:
            return False
        return not self.has_joined or self.partition.controller.is_busy() or self.executor.has_unseen_changes()

    def membership_changed(self):
        """Form one partition with the daemons of all members."""
        corosync = self.node.part(Corosync)
        if not corosync.is_running:
            self.power_off()
        if not (self.is_running and self.has_joined):
            return
        daemons = [peer.node.part(Pacemaker) for peer in corosync.peers()]
        members = [daemon for daemon in daemons if daemon.is_running and daemon.has_joined]
        # A node that has died and is not missed yet still counts.
        unnoticed = [
            each for each in self.partition.members if each.node.name in corosync.members and not each.node.is_up
        ]
        # Whoever has been a member for longer coordinates.
        senior = max(members, key=lambda member: len(member.partition.members)).partition
        members = sorted(members + unnoticed, key=lambda member: (member not in senior.members, senior.rank(member)))
        if any(member.partition is not senior for member in members) or members != senior.members:
            senior = senior.regroup(members)
        senior.write_membership(corosync)

    def take_result(self, action, result):
        controller.take_result(self.partition, action, result, self.orders.pop(action, None))

    def forget(self, resource):
        """Forget a resource's history on this node, so that it is probed again."""
        self.executor.cancel(resource)
        self.partition.cib.clear_failures(self.node.name, resource)
        self.partition.cib.forget(self.node.name, resource)
        self.partition.changed()

    def store_configuration(self, text):
        files = self.node.files
        old = files.find(f"{FOLDER}/cib.xml")
        if old and old.content != text.encode() and not old.volume.free:
            # For as long as the daemon runs, also when there is room again (cib_diskwrite_complete).
            self.saves_cib = False
        if not self.saves_cib:
            return
        if old and old.content != text.encode():
            last = files.find(f"{FOLDER}/cib.last")
            number = int(last.content) if last else 0
            files.put(f"{FOLDER}/cib-{number % 100}.raw", old.content, 0o600)
            files.put(f"{FOLDER}/cib.last", str(number + 1))
        files.put(f"{FOLDER}/cib.xml", text, 0o600)


class Partition:
    """Daemons that see each other, with the CIB that they share. The first one is the coordinator."""

    def __init__(self, world, cib, members):
        self.world = world
        self.cib = cib
        self.members = members
        self.controller = controller.Controller(self)
        self.fencings = []
        self._membership = None
        self.requests = {}
        """By node and action, who waits for the fencing that is under way."""
        for member in members:
            member.partition = self

    def wall_clock(self):
        """Return the coordinator's time of day."""
        return (self.members[0].node if self.members else self.world).wall_clock()

    def rank(self, member):
        return self.members.index(member) if member in self.members else 0

    def find_member(self, name):
        return next((member for member in self.members if member.node.name == name), None)

    def can_act(self):
        first = self.members[0] if self.members else None
        return bool(first and first.is_running and first.has_joined and first.partition is self)

    def changed(self):
        """Have the scheduler look at a change."""
        self.world.changed()
        self.controller.abort()

    def set_attribute(self, node, name, value):
        if self.cib.set_attribute(node, name, value):
            self.changed()

    def configuration_changed(self):
        text = self.cib.text_on_disk
        for member in self.members:
            if member.is_running:
                member.store_configuration(text)
                if not member.has_sbd and read_watchdog_wait_s(self.cib):
                    self.world.fail(Violation("a watchdog needs sbd", f"Pacemaker ends for good on {member.node.name}"))
        self.changed()

    # -------------------------------------------------------------- membership

    def regroup(self, members):
        """Return the partition of these members: this one if its coordinator stays. The newest configuration wins."""
        newest = max((member.partition for member in members), key=lambda partition: partition.cib.version[:2])
        states = {
            member.node.name: member.partition.cib.root.find(f"status/node_state[@uname='{member.node.name}']")
            for member in members
            if member.partition is not self
        }
        history = {fencing: None for member in members for fencing in member.partition.fencings}
        self.fencings = sorted(history, key=lambda fencing: fencing[3])
        partition = self
        configuration = newest.cib.root
        if members[0] is not self.members[0] or members[0].partition is not self:
            partition = Partition(self.world, Cib(members[0].last_cib or self.cib.text), list(self.members))
            partition.fencings = list(self.fencings)
            for member in self.members:
                member.partition = member.partition if member in members else self
        root = partition.cib.root
        if newest.cib.version[:2] > self.cib.version[:2]:
            root.replace(root.find("configuration"), copy.deepcopy(configuration.find("configuration")))
            root.attrib.update({name: configuration.get(name) for name in ("admin_epoch", "epoch", "validate-with")})
        for name, state in states.items():
            remove(root.iterfind(f"status/node_state[@uname='{name}']"))
            root.find("status").extend([] if state is None else [copy.deepcopy(state)])
        for lost in partition.members:
            if lost not in members and lost.is_running and lost.partition is partition:
                # It goes on with the CIB as it is now, and not with what the others write of its loss.
                lost.last_cib = partition.cib.text
            if lost not in members or lost.node.name in states:
                partition.controller.fail_actions_of(lost.node.name)
            if lost not in members and not lost.wants_stop:
                partition.controller.watch_actions(lost.node.name)
        partition.members = members
        partition._membership = None
        for member in members:
            member.partition = partition
            member.last_cib = None
        return partition

    def write_membership(self, corosync):
        membership = (corosync.members, corosync.is_quorate)
        if membership == self._membership:
            return
        self._membership = membership
        cib = self.cib
        root = self.cib.root
        known = root.findall("configuration/nodes/node")
        for name in corosync.members:
            child(root.find("configuration/nodes"), "node", id=corosync.ids[name], uname=name)
        is_new = len(root.findall("configuration/nodes/node")) > len(known) or not cib.find_property("dc-version")
        options = child(root.find("configuration/crm_config"), "cluster_property_set", id="cib-bootstrap-options")
        for name, value in {"dc-version": "2.1.5-a3f44794f94", "cluster-name": corosync.cluster}.items():
            if not cib.find_property(name):
                child(options, "nvpair", id=f"cib-bootstrap-options-{name}", name=name, value=value)
        if self.members[0].has_sbd or cib.find_property("have-watchdog"):
            pair = child(options, "nvpair", id="cib-bootstrap-options-have-watchdog", name="have-watchdog")
            pair.set("value", str(self.members[0].has_sbd).lower())
        for name in (node.get("uname") for node in root.iterfind("configuration/nodes/node")):
            if self.find_member(name):
                cib.set_membership(name, in_ccm="true", crmd="online", join="member", expected="member")
                child(cib.node_state(name), "lrm", id=cib.node_state(name).get("id"))
            elif name in corosync.members or root.find(f"status/node_state[@uname='{name}']") is not None:
                cib.set_membership(name, in_ccm=str(name in corosync.members).lower(), **OFFLINE)
                remove(cib.node_state(name).iterfind("transient_attributes"))
        coordinator = corosync.ids[self.members[0].node.name]
        root.attrib.update({"have-quorum": str(int(corosync.is_quorate)), "dc-uuid": coordinator})
        root.set("crm_feature_set", FEATURES)
        cib.touch(configuration=is_new)
        self.configuration_changed()

    # ----------------------------------------------------------------- fencing

    def fence(self, name, action, report, *, delay=0, client=CONTROLLER):
        """Switch a node by its device; ``report`` is told whether that has worked.

        A second request joins one that is under way (merge_duplicates).
        """
        reports = self.requests.setdefault((name, action), [])
        reports.append(report)
        if len(reports) > 1:
            return
        report = functools.partial(self._report_to_all, name, action)
        end = functools.partial(self._end_fencing, name, action, client, report)
        Fencing(self, name, action, end).try_device(delay)
        if client == CONTROLLER and name in self.world.nodes and not self.world.nodes[name].has_controller:
            self._fire_path_unit()

    def _report_to_all(self, name, action, has_worked):
        for report in self.requests.pop((name, action)):
            report(has_worked)

    def _end_fencing(self, name, action, client, report, delegate, has_worked):
        if delegate and has_worked:
            self.note_fencing(name, action, delegate, client)
        elif delegate:
            self.world.note(f"{delegate}: cannot fence {name}")
            self.fencings.append((name, action, delegate, self.wall_clock(), client, "failed"))
            self._fire_path_unit()
        report(bool(delegate and has_worked))

    def note_fencing(self, name, action, delegate, client):
        self.fencings.append((name, action, delegate, self.wall_clock(), client, "success"))
        if action != "on":
            self.cib.set_membership(name, in_ccm="false", expected="down", **OFFLINE)
            remove(list(self.cib.node_state(name)))
            self.cib.touch()
            self.controller.fail_actions_of(name)
            del self.controller.failed_fencings[name]
            self.members = [member for member in self.members if member.node.name != name]
            is_planned = any(each.task == "stonith" and each.node == name for each in self.controller.running.values())
            self.world.changed() if is_planned and client == CONTROLLER else self.changed()
            self._fire_path_unit()
        self._alert(name, f"Operation {action} of {name} by {delegate} for {client}@{delegate}: OK")

    def _fire_path_unit(self):
        """Start the service that waits for the end of a fencing; the real one has been waiting since the decision."""
        from tests.sim.tools.systemd import Systemd

        systemd = self.members[0].node.part(Systemd)
        if self.members[0].is_running and systemd.find("kvmha-after-fencing.path").is_on:
            systemd.start("kvmha-after-fencing.service")

    def _alert(self, name, description):
        """Start the alert agents on each member; they hear of fencing only."""
        env = {"kind": "fencing", "node": name, "rc": "0", "desc": description, "task": "st_notify_fence"}
        env = {f"CRM_alert_{key}": value for key, value in env.items()}
        env["CRM_alert_timestamp_epoch"] = str(int(self.wall_clock()))
        for alert in self.cib.root.iterfind("configuration/alerts/alert"):
            options = {pair.get("name"): pair.get("value") for pair in alert.iterfind("instance_attributes/nvpair")}
            for member in self.members:
                if member.is_running and member.node.find_program(alert.get("path")):
                    member.node.spawn((alert.get("path"),), env=env | options)
