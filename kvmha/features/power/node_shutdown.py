"""One node's part of a shutdown: other work, the guests, DRBD's roles, the rest, Pacemaker, and the power.

Invariants: every step can be done twice, by several nodes at once; every wait has a limit, which a battery shortens;
no failure keeps the node from going off. A replica goes down only after the roles, and corosync only after the last
Pacemaker, so that no node sees another one vanish.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial

from kvmha.cluster.facts.records import DRBD_AGENTS
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.power import shutdown
from kvmha.features.power.joining_nodes import JoiningNodes
from kvmha.features.power.other_work import OtherWork, start_logged
from kvmha.features.power.resource_stops import PROMOTED, STALL_S, STEP_LIMIT_S, ResourceStops, is_active, list_own
from kvmha.features.power.shutdown import QUERY_TIMEOUT_S
from kvmha.host import CommandError, Host
from kvmha.nodes import calls
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.calls import Nothing
from kvmha.policy.drbd.replica import PRIMARY, Replica
from kvmha.policy.maintenance.package_updates import INSTALL_UNIT
from kvmha.policy.maintenance.shutdown import UpsState, cut_times, reserve_s
from kvmha.resources.drbd import held_mark, peer_data_store, replica_state
from kvmha.resources.drbd.held_role import HeldRole
from kvmha.store.attributes import SHUTTING_DOWN
from kvmha.store.files import SHUTDOWN_REQUEST
from kvmha.tools import drbd, nut
from kvmha.tools.corosync import corosync_cpgtool
from kvmha.tools.pacemaker import cib, node_attributes, node_clocks, promotion_constraints
from kvmha.tools.pacemaker.cib import shutdown_hold, ups_drain
from kvmha.tools.systemd import systemctl

INTERVAL_S = 1.0

REVIEW_S = 5.0
"""Seconds between two looks at the UPS and at the hold."""

SHORT_LIMIT_S = 20.0
"""Seconds for other commands to end, for an election, and for the others to go before the UPS's primary."""

LEAST_S = 8.0
"""Seconds that a step gets on an empty battery: to give it up would not be better."""


@shutdown.SHUT_DOWN.answered_by
def _answer(host: Host, request: shutdown.ShutdownRequest) -> Nothing:
    NodeShutdown(host, request, calls.say).run()
    return Nothing()


class NodeShutdown:
    """The shutdown of this node."""

    def __init__(self, host: Host, request: shutdown.ShutdownRequest, say: Callable[[str], None]) -> None:
        self._host = host
        self._request = request
        self._say = say
        self._access = NodeAccess(host, is_shared=False)
        self._here = self._access.here
        self._began_at = host.now()
        self._ups, self._is_primary = nut.read_monitored(host)
        self._empty_at = math.inf
        self._reviewed_at = -math.inf
        self._reboots = False
        """By the UPS's last answer, the mains are back and it will not cycle: a node that went off would stay off."""
        self._live: cib.Cib | None = None
        self._is_whole = not request.drains
        self._is_quorate = False
        self._held: dict[str, str] = {}
        self._has_held = False
        self._leaving: Sequence[str] | None = None
        """The guests that a drain has left on this node; None while they may still migrate."""
        self._is_marked = False
        self._joining = JoiningNodes(self._access, request)
        self._other_work = OtherWork(host, say)
        self._stops = ResourceStops(host, self._here, say)

    def run(self) -> None:
        """Shut down, and switch the node off. Raises CommandError only if systemd refuses that."""
        steps = (
            self._announce,
            self._end_other_work,
            self._read_cluster,
            self._decide_again,
            self._hold_guests,
            self._wait_for_other_work,
            self._drain,
            self._stop_guests,
            self._stop_roles,
            self._wait_for_replicas,
            self._stop_others,
            self._stop_pacemaker,
            self._wait_for_packages,
            self._wait_for_nodes,
        )
        for step in steps:
            try:
                step()
            except Exception as error:  # a defect of ours too: a node that runs until its battery is empty is worse
                self._say(f"{step.__name__.strip('_').replace('_', ' ')}: {str(error) or type(error).__name__}")
        self._switch_off()

    # -------------------------------------------------------------------- time

    def _poll(self, limit_s: float, *, spare: float = 1.0, least_s: float = LEAST_S) -> Iterator[None]:
        """Yield until the limit, or until no more is left of the battery than this share of the nodes' reserve."""
        host = self._host
        least_until = self._host.now() + least_s
        for _ in host.poll(limit_s, INTERVAL_S):
            self._review()
            yield
            if host.now() > max(least_until, self._empty_at - spare * reserve_s(self._empty_at - self._began_at)):
                return

    def _review(self) -> None:
        """Read the battery, write again what may be lost or about to end, and tell the nodes that have joined."""
        host = self._host
        request = self._request
        if host.now() - self._reviewed_at < REVIEW_S:
            return
        state = self._query_ups()
        if state is not None and not state.is_on_battery:
            self._empty_at = math.inf
        elif state is not None and state.runtime_s is not None:
            # The lowest estimate counts: some stay at one figure until the end.
            self._empty_at = min(self._empty_at, host.now() + state.runtime_s)
        elif request.is_ups and self._empty_at == math.inf:
            self._empty_at = host.now() + ((state and state.warning_s) or request.battery_s or math.inf)
        try:
            if self._held:
                edit = partial(shutdown_hold.add, roles=self._held, now=node_clocks.read_latest(host))
                LiveCluster(host).edit(edit, timeout=QUERY_TIMEOUT_S)
            elif not self._is_whole and self._is_quorate:
                LiveCluster(host).edit(self._write_drain, timeout=QUERY_TIMEOUT_S)
        except (CommandError, UserError) as error:
            self._say(f"cannot {'hold the guests' if self._held else 'put this node in standby'}: {error}")
        with contextlib.suppress(OSError):
            self._write_mark()
        self._tell_joining_nodes()
        self._reviewed_at = host.now()

    def _query_ups(self) -> UpsState | None:
        state = nut.query_state(self._host, self._ups) if self._ups else None
        if state is not None:
            self._reboots = self._request.is_ups and state.keeps_power
        return state

    def _review_now(self) -> None:
        self._reviewed_at = -math.inf
        self._review()

    def _tell_joining_nodes(self) -> None:
        if self._reboots and not self._held:
            # The shutdown is over for a node that joins now.
            return
        # A node that has not been part of a quorum does not know whether more than its own UPS fails.
        if self._is_whole and (self._has_held or self._request.others):
            self._joining.tell()

    # ------------------------------------------------------------- preparation

    def _announce(self) -> None:
        shutdown.tell_others(self._access, self._request)
        self._write_mark()

    def _write_mark(self) -> None:
        if not self._is_marked:
            SHUTDOWN_REQUEST.write(self._host, self._request)
            self._is_marked = True

    def _end_other_work(self) -> None:
        self._other_work.end()

    def _wait_for_other_work(self) -> None:
        any(self._other_work.has_ended() for _ in self._poll(SHORT_LIMIT_S))

    def _read_cluster(self) -> None:
        for _ in self._poll(SHORT_LIMIT_S):
            status = shutdown.query_status(self._host)
            if status is not None and not any(node.is_online and not node.is_pending for node in status.nodes):
                # Pacemaker has only just started: it runs nothing, and its configuration may be an old one.
                return
            self._live = self._stops.live = shutdown.query_configuration(self._host) or self._live
            self._is_quorate = status is not None and status.is_quorate
            if status.coordinator if status else not is_active(self._host, "pacemaker"):
                return

    def _decide_again(self) -> None:
        """Leave alone if only this node's UPS fails: after a boot, upsmon may call before Pacemaker has joined."""
        if self._request.is_ups and self._is_whole and self._is_quorate and not self._request.others:
            request = shutdown.plan_shutdown(self._host, self._request).request
            if request.drains:
                self._request = request
                self._is_whole = False
                self._is_marked = False

    def _drain(self) -> None:
        """Move the guests away for as long as the battery leaves them the time to shut down instead."""
        host = self._host
        pid = 0
        if self._is_whole or self._live is None:
            return
        self._say("only this node's UPS fails: its guests move to other nodes")
        self._review_now()
        if self._request.ends_standby:
            pid = start_logged(host, "kvmha", "drain", self._here, "--cold", "--override", "--no-probe")
        for _ in self._poll(math.inf):
            status = shutdown.query_status(host)
            self._is_whole = status is not None and shutdown.is_under_way(host, status)
            if not pid or host.wait(pid, timeout=0.0) is not None:
                return
            waves = shutdown.plan_waves(self._live, list_own(status, self._here))
            battery_s = self._empty_at - self._began_at
            guests_s = min(sum(wave.seconds for wave in waves), (battery_s - reserve_s(battery_s)) / 2)
            if self._is_whole or host.now() > self._empty_at - reserve_s(battery_s) - guests_s:
                break
        self._other_work.end_process(pid, wait_s=LEAST_S)

    # --------------------------------------------------------------- resources

    def _hold(self, roles: dict[str, str]) -> None:
        """Have the cluster stop resources. Without quorum nothing is written: it could undo the others' changes."""
        if self._is_quorate:
            self._held.update(roles)
            self._has_held = True
            self._review_now()
        else:
            self._host.run("systemctl", "stop", "--no-block", "pacemaker", timeout=QUERY_TIMEOUT_S)

    def _hold_guests(self) -> None:
        """Hold the guests before anything is waited for: those of a node that dies would start on another."""
        if self._live is not None and self._is_whole:
            with contextlib.suppress(CommandError):
                node_attributes.write(self._host, SHUTTING_DOWN, "true", timeout=QUERY_TIMEOUT_S)
            self._hold({name: "" for wave in shutdown.plan_waves(self._live) for name in wave.guests})

    def _write_drain(self, root: cib.Element) -> None:
        """Have the guests leave this node, and no other: no hold, which would outlast a battery that ends early."""
        if root.get("have-quorum") == "0":
            return
        now = self._host.wall_clock()
        ups_drain.move_cold(root, self._leaving or (), self._here, now=now)
        if self._leaving is not None and not self._leaving:
            ups_drain.end_cold_moves_of(root, self._here)
        if self._request.ends_standby:
            ups_drain.mark_standby(root, self._here, now=now, is_on=self._leaving is not None)

    def _stop_guests(self) -> None:
        host = self._host
        live = self._live
        if live is None:
            return
        status = shutdown.query_status(host) or shutdown.query_status(host)
        every = shutdown.plan_waves(live, None if self._is_whole else list_own(status, self._here))
        if self._is_whole:
            self._hold_guests()
        else:
            self._leaving = [name for wave in every for name in wave.guests]
            self._hold({})
        running = {resource.name for resource in status.resources if resource.nodes} if status else None
        waves = shutdown.plan_waves(live, running) if self._is_whole else every
        began_at = host.now()
        told = None
        self._stops.expect()
        for _ in self._poll(sum(wave.seconds for wave in every) + STEP_LIMIT_S, spare=0.75):
            if self._empty_at < math.inf:
                times = cut_times(waves, self._empty_at - began_at)
                self._stops.cut_power([wave for wave, at in zip(waves, times) if host.now() - began_at >= at])
            active = self._stops.list_active([wave.guests for wave in every], is_whole=self._is_whole)
            if active != told:
                self._say(f"shutting down: {', '.join(active)}" if active else "the guests are off")
            if not active:
                return
            told = active
        self._stops.cut_power(every)

    def _stop_roles(self) -> None:
        """Demote DRBD while all replicas are up: a Primary that loses its peer outdates it."""
        live = self._live
        if live is None or not self._is_whole:
            return
        agents = {resource.id: live.effective(resource).agent for resource in live.primitives()}
        roles = {top.id: PROMOTED[0] for top in live.resources if top.is_promotable and _has_drbd(live, top)}
        names = [name for name, agent in agents.items() if agent in DRBD_AGENTS]
        self._stop(roles, names, calls_agents=True)
        if any(live.effective(resource).params.get("drbd_resources") for resource in live.primitives()):
            self._release_disks()

    def _release_disks(self) -> None:
        """Demote what a guest's stop or an ended command has left promoted here, and wait until the peers have."""
        host = self._host
        promoted: list[str] = []
        if host.exists(drbd.LOADED):
            for _ in self._poll(SHORT_LIMIT_S, spare=0.6):
                for resource in held_mark.list_marked(host):
                    HeldRole(host, resource, timeout=QUERY_TIMEOUT_S).release(wait=0.0)
                replicas = drbd.replicas(host)
                promoted = [each.resource for each in replicas if PRIMARY in (each.role, *(p.role for p in each.peers))]
                if not promoted:
                    self._record_demotions(replicas)
                    return
        if promoted:
            self._say(f"DRBD {', '.join(promoted)}: not demoted in time")

    def _record_demotions(self, replicas: Sequence[Replica]) -> None:
        """Record the peers' demotions now: they may be down before the next monitor, and a start alone asks for it."""
        host = self._host
        for replica in replicas:
            account, _ = peer_data_store.try_to_read(host, replica.resource)
            if any(peer.role == PRIMARY for peer in account.peers):
                role = HeldRole(host, replica.resource, timeout=QUERY_TIMEOUT_S)
                replica_state.gather_state(role, replica.resource)

    def _stop_others(self) -> None:
        """Stop addresses and the like, which would else move to the node whose Pacemaker stops last."""
        live = self._live
        if live is None or not self._is_whole:
            return
        others = [top for top in live.resources if not top.is_fence_device and not _has_drbd(live, top)]
        names = [resource.id for top in others for resource in _walk(top)]
        self._stop({top.id: "" for top in others}, names, calls_agents=False)

    def _stop(self, roles: dict[str, str], names: Collection[str], *, calls_agents: bool) -> None:
        self._hold(roles)
        self._stops.expect()
        active: list[str] = []
        for _ in self._poll(STEP_LIMIT_S, spare=0.6):
            active = self._stops.list_active([names], is_whole=self._is_whole, calls_agents=calls_agents)
            if not active:
                return
        self._say(f"{', '.join(active)}: not stopped in time")

    def _wait_for_replicas(self) -> None:
        """Let resynchronisations end; then remove a fencing constraint that no promoted node's monitor removes now."""
        host = self._host
        replicas: tuple[Replica, ...] = ()
        if not self._is_whole or not host.exists(drbd.LOADED):
            return
        for _ in self._poll(STEP_LIMIT_S, spare=0.7, least_s=0.0):
            replicas = drbd.replicas(host)
            volumes = (volume for replica in replicas for peer in replica.peers for volume in peer.volumes)
            if not any(volume.replication.startswith(("Sync", "PausedSync", "WF", "Starting")) for volume in volumes):
                break
        for replica in replicas:
            if not replica.is_up_to_date or not all(peer.is_up_to_date or peer.is_client for peer in replica.peers):
                if not replica.is_client:
                    self._say(f"DRBD {replica.resource}: the replicas are not known to be equal")
            elif self._is_quorate and not replica.is_promoted and all(peer.agrees for peer in replica.peers):
                for ban in promotion_constraints.read(host, replica.resource, timeout=QUERY_TIMEOUT_S).exclusions:
                    host.run(*promotion_constraints.delete_argv(ban.identity), timeout=QUERY_TIMEOUT_S, ok=None)

    # ---------------------------------------------------------------- the node

    def _stop_pacemaker(self) -> None:
        host = self._host
        if not self._is_whole:
            self._leaving = ()
            self._review_now()
        # From here on nothing is written.
        self._held = {}
        self._is_quorate = False
        self._say("stopping Pacemaker")
        host.run("systemctl", "stop", "--no-block", "pacemaker", timeout=QUERY_TIMEOUT_S)
        # A cluster that waits for a fencing lets no node leave.
        for _ in self._poll(STALL_S if self._stops.is_stalled else STEP_LIMIT_S, spare=0.4):
            if not is_active(self._host, "pacemaker"):
                return
        self._say("Pacemaker does not stop, and is killed")
        self._stops.cut_power(shutdown.plan_waves(self._live) if self._live is not None else ())
        host.run(*systemctl.kill_argv("pacemaker", "KILL"), timeout=QUERY_TIMEOUT_S)

    def _wait_for_packages(self) -> None:
        for _ in self._poll(STEP_LIMIT_S, spare=0.4, least_s=0.0):
            if not is_active(self._host, INSTALL_UNIT):
                return

    def _wait_for_nodes(self) -> None:
        """Keep this node's vote until no Pacemaker needs it; a UPS's primary then lets the others go first."""
        for _ in self._poll(2 * STEP_LIMIT_S if self._is_whole else 0.0, spare=0.3):
            self._tell_joining_nodes()
            if not corosync_cpgtool.has_pacemaker(self._host, timeout=QUERY_TIMEOUT_S):
                break
        for _ in self._poll(LEAST_S, spare=0.3, least_s=0.0):
            if not self._joining.is_busy:
                break
            self._tell_joining_nodes()
        if self._is_primary and self._is_whole and self._request.is_ups:
            for _ in self._poll(SHORT_LIMIT_S, spare=0.2, least_s=0.0):
                if self._reboots:
                    break

    def _switch_off(self) -> None:
        """Power off, or boot again. The UPS's server may be a node that has gone already."""
        host = self._host
        if self._request.is_ups and self._query_ups() is not None and self._is_primary and not self._reboots:
            with contextlib.suppress(CommandError):
                nut.request_power_cycle(host)
        self._say(f"{'rebooting' if self._reboots else 'powering off'} after {host.now() - self._began_at:.0f} s")
        host.run(*(systemctl.REBOOT if self._reboots else systemctl.POWER_OFF), timeout=STEP_LIMIT_S)


def _walk(resource: cib.Resource) -> list[cib.Resource]:
    return [resource, *(inner for child in resource.children for inner in _walk(child))]


def _has_drbd(live: cib.Cib, top: cib.Resource) -> bool:
    return any(live.effective(resource).agent in DRBD_AGENTS for resource in _walk(top))
