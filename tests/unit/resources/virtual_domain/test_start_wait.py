"""A guest with the field after: its paused start, its watcher, and all that can happen while it waits."""

from __future__ import annotations

import pytest

from kvmha.host import CommandTimeout
from kvmha.ocf import codes
from kvmha.ocf.agent import run_action
from kvmha.ocf.env import OcfEnv
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.resources.virtual_domain import VirtualDomain
from kvmha.resources.virtual_domain.starting import start_wait
from kvmha.tools.pacemaker import cib, crm_attribute, crm_mon
from kvmha.tools.pacemaker.cib import editor, kept_stopped, target_role
from tests.fakes import REFUSES
from tests.unit.fixed_cib import format_status
from tests.unit.resources.virtual_domain.calls import CONFIG, OTHER, UUID, call, reason

PROBE = "/etc/kvmha/probes/db1"
OWN_PROBE = "/etc/kvmha/probes/web1"
ATTRIBUTE = ("attrd_updater", "--private", "--name", "kvmha-waits-web1")
PAUSED = ("paused", "user")
BOOTED = ("running", "booted")
RESUMED = ("running", "unpaused")

CIB = f"""\
<cib><configuration><resources>
  <primitive id="db1" class="ocf" provider="kvmha" type="VirtualDomain"><instance_attributes id="db1-ia">
    <nvpair id="db1-domain" name="domain" value="db1"/><nvpair id="db1-s" name="monitor_scripts" value="{PROBE}"/>
  </instance_attributes></primitive>
  <primitive id="web1" class="ocf" provider="kvmha" type="VirtualDomain"/>
</resources><constraints><rsc_order id="web1-after-db1" first="db1" then="web1" kind="Optional"/></constraints>
</configuration><status/></cib>"""


class World:
    """web1 on n1, after a db1 that runs there and does not answer yet."""

    def __init__(self, host, libvirt):
        self.host = host
        self.libvirt = libvirt
        self.root = cib.parse_tree(CIB)
        self.is_answering = False
        self.is_watched = False
        self.watchers = 0
        self.published = []
        host.files[PROBE] = b""
        host.commands[cib.query_argv()] = lambda: cib.format_tree(self.root)
        host.commands[crm_mon.ARGV] = format_status({"db1": "n1", "web1": "n1"})
        host.commands[PROBE,] = lambda: (int(not self.is_answering), "", "")
        host.commands[(*ATTRIBUTE, "--delete")] = lambda: self.published.append("")
        host.commands[(*ATTRIBUTE, "--update", "1000 db1")] = lambda: self.published.append("db1")
        host.wall_clock = host.now
        host.start = self._start_watcher
        host.lock = lambda path, timeout: None if "watcher" in path and self.is_watched else 1

    def _start_watcher(self, *_argv, **_how):
        self.watchers = self.watchers + 1
        self.is_watched = True

    def env(self, action, timeout=90.0, **params):
        params = {"config": CONFIG, "peer_check": "false", **params}
        meta = {"description": "kvmha-after"}
        return OcfEnv(action=action, instance="web1", node="n1", timeout=timeout, params=params, meta=meta)

    def start(self, **params):
        assert run_action(VirtualDomain, self.env("start", **params), self.host) == codes.SUCCESS
        return self.state

    def watch(self):
        """Run the watcher to its end, and return after how many seconds that was."""
        began = self.host.clock
        self.is_watched = False
        agent = VirtualDomain(self.env("wait", 600.0), self.host)
        start_wait.StartWait(agent, GuestIdentity(name="web1", uuid=UUID)).watch()
        return self.host.clock - began

    def monitor(self, **more):
        return call(self.host, "monitor", interval=10.0, **more)

    def answer(self):
        self.is_answering = True

    def remove_service(self):
        editor.remove(editor.require_element(self.root, "db1-s"))
        return self.libvirt.run_guest("db1", OTHER, pid=99)

    @property
    def guest(self):
        return next(guest for guest in self.libvirt.guests if guest.identity.name == "web1")

    @property
    def state(self):
        return self.guest.state, self.guest.reason


@pytest.fixture
def world(host, libvirt, config, log, monkeypatch):
    monkeypatch.setattr(start_wait, "import_binding", lambda: None)
    return World(host, libvirt)


def test_it_starts_paused_at_once_and_is_resumed_when_the_service_answers(world):
    assert (world.start(on_paused="failed"), world.host.clock, world.watchers) == (PAUSED, 1000.0, 1)
    for level in (0, 20):
        assert world.monitor(on_paused="failed", level=level) == codes.SUCCESS
    assert call(world.host, "monitor") == codes.SUCCESS
    world.host.after(40.2, world.answer)
    assert (world.watch(), world.state, world.published, world.watchers) == (40.5, RESUMED, ["db1", ""], 1)


def test_a_persistent_domain_waits_too(world):
    world.libvirt.define_guest()
    assert world.start(config="", domain="web1") == PAUSED


def test_it_waits_for_five_minutes_at_most(world, log):
    world.start()
    assert (world.watch(), world.state, log[-1]) == (300.0, RESUMED, "resumed web1, as it has waited for 300 s")


@pytest.mark.parametrize(
    "change",
    [
        World.answer,
        World.remove_service,
        lambda world: target_role.write(world.root, "db1", "Stopped"),
        lambda world: kept_stopped.stop_resources(world.root, ["db1"], note="site:west"),
        lambda world: editor.remove(editor.require_element(world.root, "web1-after-db1")),
    ],
    ids=["answers", "runs without a service", "stopped on purpose", "at the other site", "no longer named"],
)
def test_what_ends_a_wait_spares_the_next_one(world, change):
    world.start()
    world.host.after(10.0, lambda: change(world))
    assert world.watch() < 15.0
    assert call(world.host, "stop") == codes.SUCCESS
    assert (world.start(), world.watchers) == (BOOTED, 1)


def test_a_guest_without_the_field_asks_nobody(world):
    assert call(world.host, "start", peer_check="false") == codes.SUCCESS
    assert world.state == BOOTED
    assert not {(PROBE,), crm_mon.ARGV} & set(world.host.ran)


def test_a_guest_that_has_no_node_yet_is_waited_for(world):
    world.answer()
    world.host.commands[crm_mon.ARGV] = format_status({"db1": "", "web1": "n1"})
    assert world.start() == PAUSED


def test_a_guest_without_a_service_does_not_answer_while_it_waits_itself(world):
    world.libvirt.put_state(world.remove_service(), *PAUSED)
    assert world.start() == PAUSED


@pytest.mark.parametrize(
    ("channel", "started_at", "state"),
    [("disconnected", 990, PAUSED), ("connected", 990, BOOTED), ("disconnected", 600, BOOTED)],
)
def test_a_guest_agent_is_waited_for_after_a_recent_start(world, monkeypatch, channel, started_at, state):
    world.remove_service()
    xml = f"<channel><target name='org.qemu.guest_agent.0' state='{channel}'/></channel>"
    monkeypatch.setattr(type(world.libvirt), "live_definition", lambda *_arguments: xml)
    history = f'<lrm_resource id="db1"><lrm_rsc_op operation="start" last-rc-change="{started_at}"/></lrm_resource>'
    status = f"<status><node_state><lrm><lrm_resources>{history}</lrm_resources></lrm></node_state></status>"
    world.host.commands[cib.query_argv()] = cib.format_tree(world.root).replace("<status/>", status)
    assert world.start() == state


def test_without_the_cluster_s_answer_it_starts_and_does_not_wait(world):
    world.host.commands[cib.query_argv()] = CommandTimeout
    assert world.start() == BOOTED


def test_the_monitor_takes_over_from_a_watcher_that_has_died(world):
    world.start()
    world.is_watched = False
    assert (world.monitor(), world.state, world.watchers) == (codes.SUCCESS, PAUSED, 2)
    world.is_watched = False
    world.answer()
    assert (world.monitor(on_paused="failed"), world.state) == (codes.SUCCESS, RESUMED)


def test_the_monitor_keeps_the_limit_beside_a_watcher_that_hangs(world, capfd):
    world.start()
    world.host.sleep(300.0)
    world.libvirt.trouble["resume"] = REFUSES
    assert world.monitor() == codes.DEGRADED
    assert reason(capfd).startswith("web1 still waits for other guests: ")
    world.libvirt.trouble.clear()
    assert (world.monitor(), world.state) == (codes.SUCCESS, RESUMED)


def test_a_monitor_keeps_its_time_when_the_probe_hangs(world):
    world.start()
    world.is_watched = False
    world.host.commands[PROBE,] = CommandTimeout
    assert world.monitor(timeout=4.0) == codes.SUCCESS


@pytest.mark.parametrize("is_watched", [True, False])
def test_the_pause_of_an_administrator_stays_although_nobody_saw_the_guest_run(world, capfd, is_watched):
    world.start()
    world.libvirt.put_state(world.guest, *RESUMED)
    world.libvirt.put_state(world.guest, *PAUSED)
    world.answer()
    world.host.sleep(400.0)
    world.is_watched = False
    if is_watched:
        world.watch()
    assert (world.monitor(), world.state) == (codes.DEGRADED, PAUSED)
    assert reason(capfd) == "web1 is paused by an administrator"


def test_another_process_that_was_started_paused_stays_so(world):
    world.start()
    world.libvirt.end(world.guest)
    world.libvirt.create(world.host.read(CONFIG), is_paused=True)
    world.answer()
    assert (world.watch(), world.state) == (0.0, PAUSED)


def test_the_time_to_boot_counts_from_the_resume(world):
    world.start()
    world.host.after(250.0, world.answer)
    world.watch()
    world.host.commands[OWN_PROBE,] = (1, "", "refused")
    world.host.commands[crm_attribute.read_property_argv("kvmha-answered-web1")] = (crm_attribute.NO_SUCH, "", "")
    for seconds, code in ((290.0, codes.SUCCESS), (20.0, codes.DEGRADED)):
        world.host.sleep(seconds)
        assert world.monitor(level=20, monitor_scripts=OWN_PROBE) == code


def test_a_stop_neither_saves_nor_asks_a_guest_that_has_never_run(world):
    world.start()
    world.host.commands["rm", "-f", "--", "/srv/web1.state"] = ""
    assert call(world.host, "stop", snapshot="/srv") == codes.SUCCESS
    assert not {"save", "shutdown"} & set(world.libvirt.calls)
    assert (world.published, world.watch()) == ([""], 0.0)
    assert not [path for path in world.host.files if path.startswith("/run/kvmha/VirtualDomain-wait")]


def test_a_stop_shuts_a_guest_down_that_was_resumed_by_hand(world):
    world.start()
    world.libvirt.put_state(world.guest, *RESUMED)
    assert (call(world.host, "stop"), world.libvirt.modes[-1]) == (codes.SUCCESS, "acpi")


def test_a_guest_that_cannot_be_resumed_does_not_migrate_to_where_nobody_knows_its_pause(world):
    world.start()
    world.libvirt.trouble["resume"] = REFUSES
    assert run_action(VirtualDomain, world.env("migrate_to").replace(migrate_target="n2"), world.host) == 1
    assert (world.libvirt.calls[-1], world.state) == ("resume", PAUSED)
