"""A resync that stands still: when it counts as stalled, and when it is connected again."""

from __future__ import annotations

import pytest

from kvmha import alert
from kvmha.features.reconcile import resync_order, stalled_resyncs
from kvmha.host import CommandError
from kvmha.policy.drbd.resync_progress import RECONNECT_S, STALL_S
from kvmha.tools import drbd
from kvmha.tools.drbd import resyncs
from kvmha.tools.pacemaker import attrd_updater
from kvmha.tools.pacemaker.agent_names import DRBD_AGENT
from tests.fakes import FakeHost

DISCONNECT = ("drbdadm", "disconnect", "r0")
CONNECT = ("drbdadm", "connect", "r0")

TERABYTE_KIB = 1 << 30


class Target(FakeHost):
    """A node that receives r0, and r1 after it."""

    def __init__(self):
        super().__init__()
        self.role = "Secondary"
        self.connection = "Connected"
        self.paused_by = "no"
        self.lower_pending = 0
        self.speed_kib = 0
        self.order = {}
        self.files[drbd.LOADED] = b""
        for statistics in (True, False):
            for name in ("r0", ""):
                self.commands[drbd.events_argv(name, statistics=statistics)] = self.format_events
        self.commands[DISCONNECT] = lambda: self.__dict__.update(connection="StandAlone") or ""
        self.commands[CONNECT] = lambda: self.__dict__.update(connection="Connected") or ""
        for minor, after in ((0, -1), (1, -1), (1, 0)):
            self.commands[resyncs.order_argv(minor, after)] = lambda pair={minor: after}: self.order.update(pair) or ""

    def format_events(self):
        lines = []
        for minor, paused_by in enumerate((self.paused_by, "dependency" if self.order.get(1) == 0 else "no")):
            state = "Off" if self.connection != "Connected" else "SyncTarget" if paused_by == "no" else "PausedSyncT"
            remaining = TERABYTE_KIB - int(self.clock * (100_000 if minor else self.speed_kib))
            lines += [
                f"resource name:r{minor} role:{self.role}",
                f"connection name:r{minor} connection:{self.connection} role:Primary",
                f"device name:r{minor} volume:0 minor:{minor} disk:Inconsistent lower-pending:{self.lower_pending}",
                f"peer-device name:r{minor} volume:0 replication:{state} resync-suspended:{paused_by} "
                f"out-of-sync:{remaining}",
            ]
        return "".join(f"exists {line}\n" for line in (*lines, "-"))


@pytest.fixture
def host(mocker):
    host = Target()
    primitive = mocker.Mock(agent=DRBD_AGENT, params={"drbd_resource": "r0"})
    host.context = mocker.Mock(host=host, here="n2", **{"records.primitives.return_value": [primitive]})
    host.may_act = mocker.patch.object(stalled_resyncs.consent, "may_act", return_value=True)
    host.tell = mocker.patch.object(alert, "tell")
    mocker.patch.object(attrd_updater, "write")
    mocker.patch.object(resyncs, "has_order", return_value=False)
    mocker.patch.object(resync_order, "_list_receiving", side_effect=lambda _context: resyncs.query(host))
    return host


def watch(host, seconds):
    for _ in host.poll(seconds, 15):
        resync_order.order_resyncs(host.context, lambda _text: None)


@pytest.mark.parametrize("speed_kib", [0, 10])
def test_the_next_one_passes_with_one_alert_and_the_head_is_tried_again(host, speed_kib):
    host.speed_kib = speed_kib
    watch(host, STALL_S - 15)
    assert (host.order[1], host.tell.call_count) == (0, 0)
    watch(host, RECONNECT_S + 30)
    assert (host.order[1], host.tell.call_count, host.ran.count(CONNECT)) == (-1, 1, 2)
    host.speed_kib = 1000
    watch(host, 15)
    assert host.order[1] == 0


def test_a_slow_one_keeps_its_turn(host):
    host.speed_kib = 250
    watch(host, 3 * STALL_S)
    assert (host.order[1], host.tell.call_count) == (0, 0)


@pytest.mark.parametrize("paused_by", ["user", "peer"])
def test_a_paused_one_lets_the_next_pass_at_once_and_stays_paused(host, paused_by):
    watch(host, 0)
    host.paused_by = paused_by
    watch(host, 0)
    assert host.order[1] == -1
    watch(host, STALL_S)
    (remedy,) = host.tell.call_args.args[1].remedies
    assert (remedy.command, DISCONNECT in host.ran) == ("drbdadm resume-sync r0", False)


@pytest.mark.parametrize("change", [{"role": "Primary"}, {"lower_pending": 3}, {}], ids=str)
def test_it_keeps_its_connection_below_a_guest_on_a_hanging_disk_and_in_maintenance(host, change):
    host.__dict__.update(change)
    host.may_act.return_value = bool(change)
    watch(host, STALL_S)
    assert (host.order[1], DISCONNECT in host.ran) == (-1, False)


def test_the_next_run_connects_what_was_left_disconnected(host):
    connect = host.commands[CONNECT]
    host.commands[CONNECT] = (10, "", "busy")
    with pytest.raises(CommandError):
        watch(host, STALL_S)
    host.commands[CONNECT] = connect
    watch(host, 0)
    assert host.connection == "Connected"
