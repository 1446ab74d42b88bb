"""The only switch of a pair, which carries both links and the management controllers.

Fencing is played more closely here than elsewhere. Its delay counts from the request, its agent is a process of the
fencer and is tried twice (update_remaining_timeout), and the return of its target does not call it off. A controller
carries out an order a moment later, whatever has become of the sender.
"""

from __future__ import annotations

import functools

from kvmha.policy.networks.network_links import Link
from kvmha.tools.pacemaker.times import parse_timeout_ms
from tests.sim import invariants
from tests.sim.programs import PROGRAMS
from tests.sim.tools.links import HOST_BRIDGE, Links
from tests.sim.tools.pacemaker import CONTROLLER, Pacemaker, Partition
from tests.sim.tools.systemd import Systemd

FENCER = "/usr/lib/pacemaker/pacemaker-fenced"

SILENCE_S = 20.0

STATUS_S = 0.5
"""For the question that an agent asks before its order."""

ORDER_S = 1.5


class Switch:
    def __init__(self, world, monkeypatch):
        self.world = world
        self.has_carrier = True
        self.requests = {}
        """Who waits for a fencing, by the process that carries it out."""
        list_links = Links.list_links
        monkeypatch.setattr(Links, "list_links", lambda links: (*list_links(links), self._make_card()))
        monkeypatch.setattr(Partition, "fence", lambda *args, **more: self._request(*args, **more))
        monkeypatch.setitem(PROGRAMS, "crm_mon", functools.partial(self._show_pending, PROGRAMS["crm_mon"]))
        self.fencers = {name: node.add_process((FENCER,)) for name, node in world.nodes.items()}

    def restart(self, seconds, *, blocked_s=0.0, keeps_carrier=False):
        """Be away for a time; then have a carrier, and forward nothing yet, for ``blocked_s``."""
        self._set_carrier(keeps_carrier)
        self._set_forwarding(False)
        self.world.sleep(seconds)
        self._set_carrier(True)
        self.world.sleep(blocked_s)
        self._set_forwarding(True)

    def excuse(self, *names):
        for name in names:
            invariants.excuse(self.world, self.world.nodes[name])

    def _set_carrier(self, is_on):
        self.has_carrier = is_on
        for node in self.world.nodes.values():
            if HOST_BRIDGE in node.part(Links).carriers:
                node.part(Links).set_uplink(is_on)

    def _set_forwarding(self, is_on):
        for node in self.world.nodes.values():
            node.has_controller = is_on
            self.world.cut_off(node, not is_on)

    def _make_card(self):
        return Link(index=99, name="eth0", has_carrier=self.has_carrier)

    # ----------------------------------------------------------------- fencing

    def _request(self, partition, name, action, report, *, delay=0, client=CONTROLLER):
        (node,) = (each for each in self.world.nodes.values() if each.name != name)
        for process, reports in self.requests.items():
            if process.is_alive and process.argv == (action, name):
                reports.append(report)
                return
        if not node.is_up:
            report(False)
            return
        if action != "on":
            node.part(Systemd).start("kvmha-after-fencing.service")
            delays = partition.cib.root.xpath(f"//primitive[@id='fence-{name}']//nvpair[@name='pcmk_delay_base']")
            first = max(delays, key=lambda pair: "kvmha-survivor" in pair.get("id"), default={"value": "0"})
            delay += parse_timeout_ms(first.get("value").rpartition(":")[2]) / 1000
        process = node.spawn((action, name), play=functools.partial(self._fence, delay=delay, client=client))
        self.requests[process] = [report]

    def _fence(self, process, delay, client):
        node = process.node
        action, name = process.argv
        has_worked = self._try_agent(process, delay) or self._try_agent(process, 1.0)
        partition = node.part(Pacemaker).partition
        if has_worked:
            partition.note_fencing(name, action, node.name, client)
        else:
            self.world.note(f"{node.name}: cannot fence {name}")
            partition.fencings.append((name, action, node.name, partition.wall_clock(), client, "failed"))
        for report in self.requests.pop(process):
            report(has_worked)

    def _try_agent(self, process, delay):
        self.world.sleep(delay)
        play = functools.partial(self._play_agent, *process.argv)
        agent = process.node.spawn(("/usr/sbin/fence_ipmilan",), parent=self.fencers[process.node.name], play=play)
        self.world.wait_until(lambda: not agent.is_alive)
        return agent.rc == 0

    def _play_agent(self, action, name, agent):
        target = self.world.nodes[name]
        if not self.world.wait_until(lambda: target.has_controller, SILENCE_S):
            return 1
        self.world.sleep(STATUS_S)
        if action != "on":
            self.world.note(f"{agent.node.name}: fences {name}")
        self.world.after(ORDER_S, target.power_on if action == "on" else target.power_off)
        self.world.sleep(ORDER_S + STATUS_S)
        return 0

    def _show_pending(self, crm_mon, process):
        """Run crm_mon with the fencings that are under way in the history."""
        partition = process.node.part(Pacemaker).partition
        seen = (each for each in self.requests if each.is_alive and self.world.can_reach(each.node, process.node))
        now = partition.wall_clock()
        pending = [(each.argv[1], each.argv[0], each.node.name, now, CONTROLLER, "pending") for each in seen]
        partition.fencings += pending
        try:
            return crm_mon(process)
        finally:
            partition.fencings = [each for each in partition.fencings if each not in pending]
