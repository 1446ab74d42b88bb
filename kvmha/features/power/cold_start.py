"""Start a cluster that waits: with all its nodes, or without dead ones.

After a boot up to four things keep the guests stopped, and they end in this order:

1. The *boot wait* (``boot_wait``) keeps Pacemaker from starting, as it would fence a node that is still booting.
2. corosync has no quorum. In a pair it waits until it has seen both nodes once (wait_for_all).
3. The *hold* of the shutdown (``shutdown``) is in the configuration. It is removed only with quorum.
4. DRBD's agent promotes no replica whose peer may have newer data (``lone_replicas``).

``start_all`` switches the missing nodes on; once they have joined, only the hold is left to remove.
``start_without`` ends each of the four without the dead nodes, and that is where a guest could start a second time.

Invariant: the cluster is told that a node is off only if that node is no member, does not answer ssh, and its fence
device reports it as off, or no device answers and a person has typed its name. Quorum is forced only after that, and
only if it holds for every missing node. A start that would lose data ends before all that, unless a person has chosen.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial

from kvmha.actions.command_frame.frame import UnfinishedError
from kvmha.actions.guest_config import failures
from kvmha.cluster.state.cluster_source import QUERY_TIMEOUT_S, gather_live_snapshot
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError, no_such
from kvmha.features.power import boot_wait, lone_replicas, lost_election, shutdown
from kvmha.features.power.missing_nodes import ClusterNodes, NoDeviceAnswers
from kvmha.host import CommandError, CommandFailed, Host
from kvmha.nodes import lock
from kvmha.nodes.access import LOGIN_TIMEOUT_S, NodeAccess
from kvmha.policy.cluster import stopped_resources
from kvmha.policy.cluster.cluster_snapshot import FENCING, ClusterSnapshot
from kvmha.policy.drbd.data_loss import DataLoss
from kvmha.policy.fencing.fencing_proof import OFF, ON
from kvmha.policy.maintenance import cold_start
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy
from kvmha.resources.drbd import late_resume
from kvmha.tools import ssh
from kvmha.tools.corosync import corosync_cmapctl, corosync_quorumtool
from kvmha.tools.linux import run_space
from kvmha.tools.pacemaker import cib, crm_mon, stonith_admin
from kvmha.tools.pacemaker.cib import guest_order
from kvmha.tools.pacemaker.crm_mon import ClusterStatus
from kvmha.tools.systemd import systemctl

REVERT_WAIT_S = 120.0
"""For the end of an attempt to revert a drill."""

POLL_S = 2.0

JOIN_S = 10.0
"""Seconds that a corosync which has just started needs to find the others, and a Pacemaker to reach its fencer."""

LAST_CHANCE_S = 6.0
"""Seconds for a fence device by which the cluster is failing to fence a node: guests stand still meanwhile."""

RESUME_S = 60.0
"""Seconds to let the I/O of this node's guests go on."""

GRACE_S = 30.0
"""Seconds for which an idle cluster may still start a guest: a replica gets its score from its next monitor."""

AFTER_SHUTDOWN_UNITS = ("kvmha-shutdown-boot.service", "timers.target")
"""What a boot would start, on a node whose shutdown was ended half way."""

DC_DEADTIME_S = 20.0
"""Pacemaker's default for how long the first nodes look for a coordinator."""

SEE_STATUS = "see " + advise("kvmha status") + ", and " + advise("kvmha log")


class StartResult(Record):
    """What became of the cluster; in a dry run, how it is now."""

    missing: tuple[str, ...] = ()
    """The nodes that have not joined, other than those that were left out."""
    without: tuple[str, ...] = ()
    may_be_lost: tuple[str, ...] = ()
    stopped: tuple[str, ...] = ()
    """What should run and does not, with the reasons."""
    refused: bool = False
    """Nothing was changed, as nobody has accepted the loss."""
    predicted_s: float | None = None
    """In a dry run on a running cluster: from the start of Pacemaker in a cold start until all guests answer."""

    @property
    def is_complete(self) -> bool:
        """Whether all nodes that were wanted have joined, and all guests run."""
        return not (self.missing or self.stopped or self.refused)


class ColdStart:
    """One run of the command. Methods raise UserError and CommandError."""

    def __init__(self, host: Host, *, timeout: float, is_dry_run: bool, report: Callable[[str], None]) -> None:
        self._host = host
        self._timeout = timeout
        self._is_dry_run = is_dry_run
        self._report = report
        self._nodes = ClusterNodes(host)
        self._access = NodeAccess(host, self._nodes.here)
        if not is_dry_run:
            run_space.try_to_make_writable(host, report, timeout=QUERY_TIMEOUT_S)
        self._refuse_drill_or_update()
        self._refuse_shutdown()

    def _refuse_drill_or_update(self) -> None:
        """Wait for kvmha-lost-drill, though: it has their lock again and again, while it asks nodes that are off."""
        host = self._host
        for _ in host.poll(REVERT_WAIT_S, lock.RETRY_S):
            if not lock.is_held(host):
                return
            if lock.is_holder_command(host, lock.read_holder(host)):
                break
        raise UserError("a drill or an update runs on this node (wait for its end)")

    def start_all(self) -> StartResult:
        """Switch the missing nodes on, start their cluster services, and wait for the guests."""
        with self._report_as_unfinished():
            return self._start_all()

    @contextlib.contextmanager
    def _report_as_unfinished(self) -> Iterator[None]:
        """Report an error of the block as a failure, and no refusal: nodes may have been switched or started."""
        try:
            yield
        except UserError as error:
            raise error if self._is_dry_run else UnfinishedError(str(error)) from None

    def _start_all(self) -> StartResult:
        self._start_corosync()
        self._remove_hold()
        coming = [node for node in self._list_missing() if node != self._nodes.here and self._bring_up(node)]
        if self._is_dry_run:
            return self._predict_result().replace(missing=self._list_missing())
        for _ in self._host.poll(self._timeout, POLL_S):
            coming = [node for node in self._list_missing() if node in coming]
            if not coming:
                break
            for node in coming:
                # Its cluster services may not be enabled.
                self._start_units(node, *self._list_corosync_units())
        missing = self._list_missing()
        votes = self._nodes.query_votes()
        if missing:
            self._report(with_remedy(f"{', '.join(missing)}: not in the cluster", cold_start.format_remedy(missing)))
            if votes is None or not votes.is_quorate or self._query_status() is None:
                return StartResult(missing=missing)
        self._start_pacemaker()
        return StartResult(missing=missing, stopped=self._start_guests())

    def start_without(
        self,
        dead: Sequence[str],
        *,
        confirm: Callable[[str, str], None],
        accepts_loss: bool,
        is_partial: bool = False,
    ) -> StartResult:
        """Make sure that these nodes are off, and start without them. ``confirm`` has a person vouch for one.

        A start that ``is_partial`` leaves the disks that may be old unpromoted.
        """
        for node in dead:
            if node not in self._nodes.names:
                raise no_such("node", node, self._nodes.names, option="--without")
        if self._nodes.here in dead:
            raise UserError(f"--without: {self._nodes.here}: is this node (name only nodes that are dead)")
        if self._nodes.query_votes() is not None:
            self._refuse_members(dead)
        for node in dead:
            self._refuse_running(node)
        # Before DRBD starts, which forgets it.
        equal = lone_replicas.find_left_equal(self._host) if boot_wait.follows_shutdown(self._host) else set()
        losses = self._predict_losses(dead)
        left_equal = {disk for disk in equal if all(loss.code == "newer-data" for loss in losses.get(disk, ()))}
        is_refused = bool(losses) and not (accepts_loss or is_partial)
        sentences = self._report_losses(losses, left_equal, dead) if is_refused or self._is_dry_run else ()
        if is_refused:
            problem = f"{'would not start' if self._is_dry_run else 'not started'}, and nothing was changed"
            command = f"{cold_start.without_command(dead)} --accept-loss"
            remedy = advise(command, condition=f"bring {', '.join(dead)} back, or run")
            self._report(with_remedy(problem, remedy, "with --partial instead, only the guests on other disks start"))
            return StartResult(without=tuple(dead), may_be_lost=sentences, refused=True)
        self._start_corosync()
        self._refuse_members(dead)
        for node in dead:
            self._ensure_off(node, confirm)
        with self._report_as_unfinished():
            result = self._start_cluster_without(dead, accepts_loss=accepts_loss)
        return result.replace(may_be_lost=sentences + result.may_be_lost)

    def _predict_losses(self, dead: Sequence[str]) -> dict[str, tuple[DataLoss, ...]]:
        saved = self._nodes.facts.cib
        return {} if saved is None else lone_replicas.predict_losses(self._host, saved, dead)

    def _report_losses(
        self, losses: dict[str, tuple[DataLoss, ...]], left_equal: Collection[str], dead: Sequence[str]
    ) -> tuple[str, ...]:
        sentences = []
        for disk, of_disk in losses.items():
            for loss in of_disk:
                sentences.append(f"{disk} on {self._nodes.here}: {loss.sentence}")
                self._report(sentences[-1])
            if disk in left_equal:
                self._report(lone_replicas.describe_left_equal(disk, dead))
        if losses.keys() - left_equal:
            self._report(f"guests and disks that {', '.join(dead)} made or changed in that time would be missing too")
        return tuple(sentences)

    def _start_cluster_without(self, dead: Sequence[str], *, accepts_loss: bool) -> StartResult:
        if self._is_dry_run:
            self._report(f"would tell the cluster to go on without {', '.join(dead)}")
            self._remove_hold()
            result = self._predict_result()
        else:
            self._start_pacemaker()
            self._confirm_off(dead)
            self._force_quorum(dead)
            self._resume_io()
            self._wait_idle()
            self._remove_hold()
            result = StartResult()
        losses: tuple[str, ...] = ()
        if self._query_status() is not None:
            losses = lone_replicas.promote_all(
                self._access, dead, accepts_loss=accepts_loss, is_dry_run=self._is_dry_run, report=self._report
            )
        stopped = result.stopped if self._is_dry_run else self._start_guests()
        if stopped:
            self._report_standby()
        return result.replace(without=tuple(dead), may_be_lost=losses, stopped=stopped)

    def _report_standby(self) -> None:
        status = self._query_status()
        if status is not None:
            for node in status.nodes:
                if node.is_online and node.is_standby:
                    remedy = advise(f"kvmha undrain {node.name}", "lets guests start there")
                    self._report(with_remedy(f"{node.name}: is in standby", remedy))

    # ------------------------------------------------------------------- nodes

    def _list_missing(self) -> tuple[str, ...]:
        members = self._nodes.query_members()
        return tuple(node for node in self._nodes.names if node not in members)

    def _list_corosync_units(self) -> tuple[str, ...]:
        ring = self._nodes.facts.ring
        has_device = ring is not None and ring.quorum.device is not None
        return ("corosync.service", *(("corosync-qdevice.service",) if has_device else ()))

    def _start_corosync(self) -> None:
        if self._nodes.query_votes() is None:
            self._report(f"{self._nodes.here}: {'would start' if self._is_dry_run else 'starting'} corosync")
            if not self._is_dry_run:
                systemctl.start(self._host, *self._list_corosync_units(), timeout=self._timeout)
                self._host.sleep(JOIN_S)

    def _start_units(self, node: str, *units: str) -> None:
        """Start units of a node that can be reached; one that cannot is missed later."""
        with contextlib.suppress(CommandError):
            systemctl.queue_start(self._access.host_of(node), *units, timeout=QUERY_TIMEOUT_S)

    def _find_sign_of_life(self, node: str) -> str:
        """Return why ssh does not find a node silent; empty if it does."""
        try:
            done = self._access.run(node, "true", timeout=QUERY_TIMEOUT_S, ok=None)
        except CommandError:
            return ""
        if done.rc != ssh.UNREACHED:
            return "it answers ssh"
        # Its words also tell a refusal by the node from a fault of ssh on this one.
        return str(CommandFailed(done)) if ssh.judge_unreached(done.err) == ssh.REFUSES else ""

    def _bring_up(self, node: str) -> bool:
        """Switch a node on if it is off; tell whether it can be expected to join."""
        if self._find_sign_of_life(node):
            self._report(f"{node}: is up; {'would start' if self._is_dry_run else 'starting'} its cluster services")
            return True
        try:
            was_off = self._nodes.switch(node, ON, is_dry_run=self._is_dry_run)
        except UserError as error:
            self._report(str(error))
            return False
        switched = "would be switched on" if self._is_dry_run else "switched on; waiting for it"
        self._report(f"{node}: {switched if was_off else 'has power, and may be booting'}")
        return True

    def _refuse_members(self, dead: Sequence[str]) -> None:
        votes = self._nodes.query_votes()
        if votes is None and not self._is_dry_run:
            raise UserError(
                "corosync: does not report which nodes are members", "see " + advise("systemctl status corosync")
            )
        members = (self._nodes.here, *self._nodes.find_members(votes))
        if error := cold_start.without_error(dead, self._nodes.names, members):
            raise UserError(error)

    def _refuse_running(self, node: str) -> None:
        if sign := self._find_sign_of_life(node):
            raise UserError(
                about(node, f"may be alive and run guests: {sign}"),
                "run " + advise("kvmha cluster start") + " to let it join",
                "if that fails, repair the network or power it off",
            )

    def _ensure_off(self, node: str, confirm: Callable[[str, str], None]) -> None:
        limit_s = LAST_CHANCE_S if _has_failed_fencing(self._query_status(), node) else 0.0
        try:
            was_on = self._nodes.switch(node, OFF, is_dry_run=self._is_dry_run, query_limit_s=limit_s)
        except NoDeviceAnswers as error:
            self._report(str(error))
            if not self._is_dry_run:
                confirm(node, f"Make sure that {node} has no power. If it runs, its guests run twice and lose data.")
            self._report(f"{node}: {'would have to be' if self._is_dry_run else 'is'} confirmed to be off")
            return
        switched = "would be switched off" if self._is_dry_run else "switched off"
        self._report(f"{node}: {switched if was_on else 'is off, according to its fence device'}")

    # ----------------------------------------------------------------- cluster

    def _query_status(self) -> ClusterStatus | None:
        return LiveCluster(self._host).try_status()

    def _wait_for(self, what: str, condition: Callable[[ClusterStatus], bool]) -> LiveCluster:
        cluster = LiveCluster(self._host)
        if cluster.wait_until(lambda live: live.try_status() and condition(live.status), self._timeout, POLL_S):
            return cluster
        raise UserError(f"no {what} after {self._timeout:.0f} s", SEE_STATUS)

    def _start_pacemaker(self) -> None:
        """End the wait of the boot, and have every member mount what it lacks and start Pacemaker."""
        status = self._query_status()
        if status is None:
            self._report("starting Pacemaker")
        for node in self._nodes.query_members():
            with contextlib.suppress(CommandError):
                mounts = systemctl.list_missing_mounts(self._access.host_of(node), timeout=QUERY_TIMEOUT_S)
                self._start_units(node, *mounts, "pacemaker.service")
        if status is None:
            self._host.write(boot_wait.END_FILE, "")

    def _confirm_off(self, dead: Sequence[str]) -> None:
        """Tell the cluster that the nodes are off.

        Before the election too: with quorum the coordinator would fence them itself, which switches them on again.
        """
        status = self._wait_for("answer of Pacemaker", lambda _: True).status
        if joining := [node.name for node in status.nodes if node.is_pending and node.name in dead]:
            lost_election.end_wait(self._host, self._nodes, self._report, timeout=self._timeout)
            # A new controller has never seen them, and would leave them as joining.
            self._send_confirmations(joining, dead)
            status = self._wait_for("end of the fencing", lambda now: not any(n.is_pending for n in now.nodes)).status
        if not _has_coordinator(status):
            self._host.sleep(JOIN_S)
            self._send_confirmations(dead, dead)
            status = self._wait_for("coordinator", _has_coordinator).status
            with contextlib.suppress(CommandError):
                LiveCluster(self._host).wait_until_idle(timeout=POLL_S)
            status = self._query_status() or status
        # With fencing off Pacemaker calls no node unclean, but the guests' agents still wait for the confirmation.
        lost = [node.name for node in status.nodes if node.is_unclean or not status.is_fencing_on]
        self._send_confirmations([name for name in lost if name in dead], dead)
        self._wait_for("end of the fencing", lambda now: not any(n.is_unclean for n in now.nodes if n.name in dead))

    def _send_confirmations(self, nodes: Sequence[str], dead: Sequence[str]) -> None:
        for node in nodes:
            # It may have booted since its device was asked, or while the question was open.
            self._refuse_running(node)
            self._refuse_members(dead)
            self._host.run(*stonith_admin.confirm_argv(node), timeout=self._timeout)

    def _force_quorum(self, dead: Sequence[str]) -> None:
        votes = self._nodes.query_votes()
        if votes is None or votes.is_quorate:
            return
        self._refuse_members(dead)
        if "WaitForAll" in votes.flags:
            self._host.run(*corosync_cmapctl.CANCEL_WAIT_ARGV, timeout=QUERY_TIMEOUT_S)
            self._report("corosync no longer waits for all nodes")
        if votes.total is not None and votes.quorum is not None and votes.total < votes.quorum:
            self._host.run(*corosync_quorumtool.expect_argv(votes.total), timeout=QUERY_TIMEOUT_S)
            self._report(f"expected votes: {votes.total} instead of {votes.expected}, until a node returns")

    def _resume_io(self) -> None:
        """Let this node's guests write again, before the cluster is busy with the others. Else a monitor does it."""
        try:
            for disk in late_resume.resume_all(self._host, timeout=RESUME_S):
                self._report(f"{disk}: its I/O goes on")
        except (CommandError, OSError) as error:
            self._report(f"I/O stays suspended until the next monitor: {error}")

    def _wait_idle(self) -> tuple[str, ...]:
        """Wait until the cluster is idle, or all runs but fence devices: a dead node's takes a minute to fail.

        Returns what does not run then, with the reasons.
        """
        self._wait_for("quorum", lambda status: status.is_quorate)
        was_idle = False
        for _ in self._host.poll(self._timeout, POLL_S):
            snapshot = gather_live_snapshot(self._host)
            stopped = stopped_resources.find_stopped(snapshot)
            if (was_idle or not stopped) and (later := self._query_status()) and _is_steady(snapshot, later):
                return tuple(map(str, stopped))
            was_idle = False
            with contextlib.suppress(CommandFailed):
                LiveCluster(self._host).wait_until_idle(timeout=POLL_S)
                was_idle = True
        raise UserError(f"the cluster is still busy after {self._timeout:.0f} s", SEE_STATUS)

    # ------------------------------------------------------------------ guests

    def _refuse_shutdown(self) -> None:
        argv = systemctl.is_active_argv(f"{shutdown.UNIT}.service")
        for node in dict.fromkeys((self._nodes.here, *self._nodes.query_members())):
            code = self._access.run(node, *argv, timeout=LOGIN_TIMEOUT_S, ok=None).rc
            status = self._query_status() if code == ssh.UNREACHED else None
            if code == 0 or (status is not None and shutdown.is_under_way(self._host, status)):
                raise UserError(about(node, "is shutting down with the cluster (wait until the nodes are off)"))

    def _remove_hold(self) -> None:
        """Remove the hold of a shutdown; only with quorum, as this node's configuration may be an old one."""
        status = self._query_status()
        if status is None or not status.is_quorate:
            return
        end = partial(shutdown.end_shutdown, nodes=[node.name for node in status.nodes if node.is_online])
        live = LiveCluster(self._host).document
        if live.edited(end).text == cib.format_tree(live.root):
            return
        self._report(
            f"{'would remove' if self._is_dry_run else 'removing'} the hold that keeps guests stopped after a shutdown"
        )
        if not self._is_dry_run:
            self._refuse_shutdown()
            LiveCluster(self._host).edit(end)
            for node in self._nodes.query_members():
                self._start_units(node, *AFTER_SHUTDOWN_UNITS)

    def _start_guests(self) -> tuple[str, ...]:
        """End what keeps guests stopped, and return what still does not run, with the reasons."""
        live = self._wait_for("quorum", lambda status: status.is_quorate)
        status = live.status
        self._remove_hold()
        running = {resource.name for resource in status.resources if resource.nodes}
        idle = [name for name in guest_order.read_after(live.records) if name not in running]
        for name in dict.fromkeys(failed for guest in idle for failed in failures.list_failed(live, guest)):
            self._report(f"{name}: clearing its failures")
            failures.clear(self._host, name, timeout=self._timeout)
        if any(node.is_unclean and not node.is_online for node in status.nodes) and self._list_missing():
            # Nothing starts before that node is fenced, which may never be.
            return self._list_stopped()
        if not self._wait_idle():
            return ()
        for _ in self._host.poll(GRACE_S, POLL_S):
            if not self._list_stopped():
                break
        return self._wait_idle()

    def _list_stopped(self) -> tuple[str, ...]:
        return tuple(map(str, stopped_resources.find_stopped(gather_live_snapshot(self._host))))

    def _predict_result(self) -> StartResult:
        """Return what does not run now, and how long a cold start takes; nothing while Pacemaker does not run."""
        facts = self._nodes.facts
        if self._query_status() is None or facts.cib is None:
            self._report("would start Pacemaker")
            return StartResult()
        snapshot = gather_live_snapshot(self._host)
        election_s = facts.seconds("dc-deadtime", DC_DEADTIME_S)
        return StartResult(
            stopped=self._list_stopped(),
            predicted_s=cold_start.predict_start_s(snapshot, guest_order.read_after(facts.cib), election_s=election_s),
        )


def _is_steady(snapshot: ClusterSnapshot, later: ClusterStatus) -> bool:
    """Tell whether what a snapshot counts as running does run; fence devices are left out.

    A resource has a node from the beginning of its start, and after a failure until the end of its stop.
    """
    for resource in (each for each in snapshot.resources if each.kind != FENCING):
        instances = [each for each in later.resources if each.name.partition(":")[0] == resource.name]
        is_changing = not {resource.pending, *(each.pending for each in instances)}.isdisjoint(crm_mon.PENDING_ROLES)
        is_recovering = any(
            each.nodes and each.is_failed and each.is_managed and not each.is_blocked for each in instances
        )
        has_moved = bool(instances) and set(resource.nodes) != {node for each in instances for node in each.nodes}
        if is_changing or is_recovering or has_moved:
            return False
    return True


def _has_failed_fencing(status: ClusterStatus | None, node: str) -> bool:
    """Tell whether the cluster waits for the fencing of a node, and all its devices have failed at that before."""
    seen = status.node(node) if status is not None else None
    return status is not None and seen is not None and seen.is_unclean and node in status.last_fencings("failed")


def _has_coordinator(status: ClusterStatus) -> bool:
    return any(node.is_dc and node.is_online for node in status.nodes)
