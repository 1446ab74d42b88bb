"""The pairs of ./dev bench size: many guests that stand still in their firmware, half of them on each node."""

from __future__ import annotations

import contextlib
import functools
import re
import uuid

from kvmha.lab import cluster_setup
from kvmha.lab.guest import CONFIG_FOLDER
from kvmha.lab.lab import load_plan
from kvmha.lab.plan import UML, LabError, make_plan
from kvmha.tools.pacemaker import crm_mon
from tests.bench import failover_setups
from tests.bench.bench_guests import IDLE
from tests.lab.drbd import pool_pair, test_pools
from tests.lab.drbd.pair import Pair
from tests.lab.root_logins import root_logins
from tests.lab.story_lab import StoryLab

SURVIVOR = "n1"
VICTIM = "n2"

LIMIT_S = 1800

GUEST = """\
  - name: {name}
    config: {folder}/{name}.xml
    memory: 64
    prefers: {node}
    priority: {priority}
    options: {{force_stop: true}}
"""

STOP_ODD_GUESTS = """\
<rsc_location id="bench-stop" rsc-pattern="^g[0-9]*[13579]$">
  <rule id="bench-stop-rule" score="-INFINITY">
    <expression id="bench-stop-everywhere" attribute="#uname" operation="defined"/>
  </rule>
</rsc_location>
"""

START_AT_ONCE = """\
import concurrent.futures, libvirt, sys, time
def start(path):
    return libvirt.open("qemu:///system").createXML(open(path).read())
libvirt.open("qemu:///system").getCapabilities()
begun = time.monotonic()
domains = list(concurrent.futures.ThreadPoolExecutor(len(sys.argv)).map(start, sys.argv[1:]))
print(time.monotonic() - begun)
for domain in domains:
    domain.destroy()
"""

SWITCH_TIMERS = """\
for timer in /etc/systemd/system/timers.target.wants/kvmha-*.timer; do systemctl "$0" "${timer##*/}"; done
"""


class ManyGuests:
    """What both pairs have in common. Methods raise LabError, CommandError."""

    def __init__(self, lab, count: int) -> None:
        self.lab = lab
        self.homes = {f"g{number:02}": (SURVIVOR, VICTIM)[number % 2] for number in range(count)}
        self.important = max(self.homes)
        """It is on the node that dies, and the last by its name."""

    def run(self, *argv: str, node: str = SURVIVOR) -> str:
        return self.lab.run(node, *argv, timeout=LIMIT_S).out

    def list_guests(self, node: str) -> list[str]:
        """Return the guests that run on a node."""
        status = crm_mon.parse(self.lab.run(SURVIVOR, *crm_mon.ARGV, timeout=LIMIT_S, ok=None).out)
        running = (each for each in (status.resources if status else ()) if not each.pending and not each.is_failed)
        return sorted(each.name for each in running if each.name in self.homes and each.nodes == (node,))

    def wait_for_all(self, node: str) -> None:
        self._wait(f"not all guests run on {node}", lambda: len(self.list_guests(node)) == len(self.homes))

    def bring_back(self) -> None:
        self.lab.power(VICTIM, "on")
        self.lab.wait_booted(VICTIM)
        self._wait(f"{VICTIM} has not joined", lambda: f"{VICTIM} member" in self.run("crm_node", "--list"))
        self._wait(f"{VICTIM} is not online", self._is_back)
        self.settle()

    def _is_back(self) -> bool:
        status = crm_mon.parse(self.run(*crm_mon.ARGV))
        return status is not None and status.node(VICTIM).is_online

    def set_property(self, name: str, value: str) -> None:
        self.run("crm_attribute", "--name", name, "--update", value)
        self.settle()

    def settle(self) -> None:
        self.run("crm_resource", "--wait", "--timeout", f"{LIMIT_S}s")

    def _wait(self, problem: str, condition) -> None:
        if not any(condition() for _ in self.lab.host.poll(LIMIT_S / 3, 2.0)):
            raise LabError(f"{problem} after {LIMIT_S / 3:.0f} s")


class PairInFiles(ManyGuests):
    """Two containers, whose guests have no disks."""

    def __init__(self, lab, count: int) -> None:
        super().__init__(lab, count)
        nodes = cluster_setup.describe_cluster(lab.plan).partition("guests:\n")[0]
        # Each node has room for all guests, with what QEMU needs beside their memory.
        room_mib = 512 * count + 4096
        self._description = re.sub(r"memory: \d+", f"memory: {room_mib}", nodes) + "guests:\n"
        for node in (SURVIVOR, VICTIM):
            self.run("crm_attribute", "--node", node, "--utilization", "--name=hv_memory", f"--update={room_mib}")
        for name, node in self.homes.items():
            priority = 100 if name == self.important else 1
            self._description += GUEST.format(name=name, folder=CONFIG_FOLDER, node=node, priority=priority)
            definition = IDLE.format(name=name, uuid=uuid.uuid5(uuid.NAMESPACE_DNS, name))
            for each in (SURVIVOR, VICTIM):
                lab.write_file(each, f"{CONFIG_FOLDER}/{name}.xml", definition)

    def take_up(self, setup) -> None:
        """Have these agents run the guests; kvmha's timers run only with its own."""
        for node in (SURVIVOR, VICTIM):
            self.lab.write_file(node, "/etc/kvmha/cluster.yaml", self._description)
            self.run("sh", "-c", SWITCH_TIMERS, "start" if setup is failover_setups.OURS else "stop", node=node)
        switcher = failover_setups.SetupSwitcher(self.lab)
        switcher.take_up(setup, failover_setups.render_cib(setup, self._description))

    def spread(self, *, one_by_one: bool = False) -> None:
        """Start the guests of the node that will die anew, at their home; that costs less than their migrations.

        Predictions rest on these starts. The other node starts none meanwhile: real nodes share no processors.
        """
        self.run("cibadmin", "--create", "--scope", "constraints", "--xml-text", STOP_ODD_GUESTS)
        self.settle()
        self.set_property("node-action-limit", "1" if one_by_one else "0")
        self.run("cibadmin", "--delete", "--xml-text", STOP_ODD_GUESTS)
        homes = [name for name, node in self.homes.items() if node == VICTIM]
        self._wait("not all guests run at their homes", lambda: self.list_guests(VICTIM) == homes)
        self.set_property("node-action-limit", "0")

    def start_by_libvirt(self) -> float:
        """Return the seconds in which libvirt alone starts the guests of a node, all at once."""
        self.set_property("stop-all-resources", "true")
        paths = (f"{CONFIG_FOLDER}/{name}.xml" for name, node in self.homes.items() if node == VICTIM)
        return float(self.run("python3", "-c", START_AT_ONCE, *paths))


class PairOnDrbd(ManyGuests):
    """Two nodes with their own kernels, whose guests have a disk in each of two pools."""

    def __init__(self, pair: Pair, count: int, say) -> None:
        super().__init__(pair.lab, count)
        self._pair = pair
        for name, node in self.homes.items():
            say(f"making {name}")
            fields = (f"prefers={node}", f"priority={100 if name == self.important else 1}", "options.force_stop=true")
            self.run("kvmha", *test_pools.create(pair, node, name, "16M"), *fields, node=node)
            self.run("kvmha", "disk", "add", name, "16M", "pool=other", node=node)

    def spread(self, *, one_by_one: bool = True) -> None:
        """Migrate the guests home, always one by one."""
        disks = pool_pair.list_disks(self._pair)
        self._wait("the replicas are not in sync", lambda: all(map(self._pair.is_in_step, disks)))
        for name in self.list_guests(SURVIVOR):
            if self.homes[name] == VICTIM:
                self.run("kvmha", "migrate", name, VICTIM)
        self.settle()

    def clone(self) -> tuple[list[float], float]:
        """Return the seconds of each pause of a guest for its clone, and those of lvcreate for its disks alone."""
        origin = min(self.homes)
        said = self.run("kvmha", "guest", "clone", origin, "copy", "--keep-identity", "--stopped")
        volumes = [name for name, disk in pool_pair.list_disks(self._pair).items() if disk.guest == origin]
        script = "set -e; for name; do lvcreate --snapshot --setactivationskip n --name bare-$name pools/$name; done"
        calls = [
            functools.partial(self.run, "sh", "-c", script, "sh", *volumes, node=node) for node in self._pair.nodes
        ]
        begun = self.lab.host.now()
        for result in self.lab.host.call_in_parallel(calls, what="lvcreate", timeout=LIMIT_S):
            if isinstance(result, BaseException):
                raise result
        return [float(each) for each in re.findall(r"was paused for ([\d.]+) s", said)], self.lab.host.now() - begun


@contextlib.contextmanager
def on_drbd(args, host, count: int, say):
    """Bring up such a pair, and remove it afterwards unless it is to be kept."""
    lab = StoryLab(host, load_plan(host, args.name) or make_plan(args.name, nodes=2, suite=args.suite, kernel=UML))
    try:
        lab.up(lambda _phase, _text: None)
        pair = Pair(lab, host)
        with root_logins(lab, pair.members):
            pool_pair.give_pools(pair)
            yield PairOnDrbd(pair, count, say)
    finally:
        if not args.keep:
            lab.down()
