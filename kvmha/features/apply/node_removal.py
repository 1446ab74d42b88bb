"""Let one of three nodes leave the running cluster for good.

Invariant: the two that stay get the votes of a pair only when the third is empty and out of the ring, and their fencing
has its delays. Until then they are two votes of three: a majority together, and none alone. Each step finds out whether
it has been taken, so an interrupted run continues when it is started again.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from kvmha import running_command
from kvmha.actions.admission import safety
from kvmha.actions.command_frame import claims
from kvmha.actions.command_frame.frame import operate
from kvmha.actions.guest_config import restart_maintenance
from kvmha.cluster.description import pool_resources, stored_description
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError, no_such
from kvmha.features.apply import (
    apply_description,
    apply_plan,
    cluster_setup,
    corosync_nodes,
    fence_trial,
    quorum_device,
    removal_checks,
)
from kvmha.features.apply import new_cluster_by_ssh as by_ssh
from kvmha.features.apply.apply_plan import ApplyPlan, WantedCluster
from kvmha.features.apply.apply_steps import IDLE_TIMEOUT_S, ApplyError, ApplyOptions
from kvmha.features.apply.cluster_setup import SetupResult
from kvmha.features.apply.host_preparation import CertificateOptions, HostPreparation, refuse
from kvmha.features.apply.leaving_host import LeavingHost
from kvmha.features.apply.new_cluster import quorum_device_host
from kvmha.features.migration import drain
from kvmha.features.migration.supervision import Reporter
from kvmha.host import Host
from kvmha.nodes import lock, own_name, previous_release
from kvmha.policy.cluster.claims import DRAIN
from kvmha.policy.fencing.survivor import TIMER as SURVIVOR_TIMER
from kvmha.policy.guests.firmware_copies import FirmwareRecord
from kvmha.remedy import about, advise, with_remedy
from kvmha.store.blocks import FIRMWARE, REMOVED_IMAGES, REMOVED_SNAPSHOTS
from kvmha.store.files import DRILL_LOCK
from kvmha.tools.corosync import corosync_quorumtool
from kvmha.tools.pacemaker import cib, crm_attribute, removed_nodes
from kvmha.tools.pacemaker.cib import Element, applied_digests, holds, merge, own_properties, pool_disks
from kvmha.tools.pacemaker.cib.difference import CHANGE, REMOVE

DELAYS = ("priority-fencing-delay", "params.pcmk_delay_base")
"""The fields by which one half of a split pair fences first."""

NAMING_FIELDS = ("node", "target", "params.pcmk_host_list")
"""The fields by which a constraint, a fencing level and a fence device belong to one node."""

LEAVE_TIMEOUT_S = 60.0


def remove_node(
    host: Host, node: str, path: str, reporter: Reporter, options: ApplyOptions, certificates: CertificateOptions
) -> SetupResult:
    """Remove a node that the description lacks, and apply that. Raises UserError, ApplyError, CommandError."""
    live = LiveCluster(host)
    live.require_status("run this on a node that stays")
    with operate(host, "node remove", kind=DRAIN, details=node, is_dry_run=options.is_dry_run) as operation:
        wanted = apply_description.read_wanted(host, path)
        if node in wanted.description.node_ids:
            raise UserError(about(node, f"still in {path} (remove it there, and all that names it)"))
        if node == own_name(host, [node]):
            raise UserError(about(node, "is this host (run this on a node that stays)"))
        apply_plan.refuse_foreign(host, wanted)
        apply_description.refuse_check_errors(wanted, options)
        hosts = HostPreparation(host, wanted.description, options)
        hosts.refuse_foreign(leaving=node)
        with hosts.hold_lock():
            plan = NodeRemoval(hosts, wanted, node, reporter).run(path, certificates)
        if options.is_dry_run:
            hosts.announce("bring the hosts' files up to date, and apply the description")
            return SetupResult(plan=plan)
        overwrite = (*options.overwrite, *_list_parts(host, wanted, node))
        result = cluster_setup.set_up(host, path, options.replace(overwrite=overwrite), certificates)
        operation.end(int(result.has_failed))
    return result


def _list_parts(host: Host, wanted: WantedCluster, node: str) -> list[str]:
    """Return the items that are only about a node; they go also if they were made or changed by hand."""
    differences = apply_plan.compare(host, wanted, LiveCluster(host).records, ()).differences
    items = (each.item for each in differences if each.act == REMOVE)
    return [item.id for item in items if node in map(item.fields.get, NAMING_FIELDS)]


class NodeRemoval:
    """One node's way out of the cluster."""

    def __init__(self, hosts: HostPreparation, wanted: WantedCluster, node: str, reporter: Reporter) -> None:
        self._hosts = hosts
        self._wanted = wanted
        self._node = node
        self._reporter = reporter
        self._host = hosts.shell.host
        self._shell = hosts.shell
        self._options = hosts.options
        self._live = LiveCluster(self._host, timeout=wanted.query_timeout_s)
        self._leaver = LeavingHost(hosts, node)
        self._conf = hosts.surveys[self._shell.here].conf
        self._is_listed = any(node in corosync_nodes.find_nodes(each.conf) for each in hosts.surveys.values())
        self._is_member = self._is_listed or self._live.status.node(node) is not None
        self._idle_s = IDLE_TIMEOUT_S * wanted.description.timing.patience

    def run(self, path: str, certificates: CertificateOptions) -> ApplyPlan:
        """Check everything, take the steps that are left, and return the plan for the description."""
        node = self._node
        if not (self._is_member or self._leaver.has_cluster or self._was_described()):
            raise no_such("node", node, corosync_nodes.find_nodes(self._conf))
        safety.refuse_without_majority(self._live)
        refuse(self._cluster_errors())
        wanted = self._wanted.replace(starts_services=True)
        plan = apply_description.plan_wanted(self._host, wanted, self._options.overwrite)
        if self._is_listed:
            refuse(self._removal_errors(plan, path))
        self._hosts.check(certificates)
        if self._is_member:
            self._empty()
            self._leave()
        if self._leaver.has_cluster:
            if not self._is_member:
                self._note_change()
                self._leaver.stop_cluster()
            self._leaver.remove_cluster()
        elif self._leaver.silence:
            remedy = advise(("kvmha", "node", "remove", node, path), condition="if it ever runs again, run")
            self._options.warn(with_remedy(f"{node}: does not answer, and keeps the cluster's keys", remedy))
        if self._is_member and self._hosts.announce(f"remove {node} from the cluster's configuration"):
            self._live.edit(self._remove_records)
            removed_nodes.forget(self._host, node, timeout=self._wanted.query_timeout_s)
            self._live.wait_until_idle(timeout=self._idle_s)
        return plan

    def _was_described(self) -> bool:
        applied = stored_description.read(self._live.records)
        return applied is not None and self._node in applied.node_ids

    def _note_change(self) -> None:
        if not self._options.is_dry_run:
            running_command.note_change()

    def _is_in_ring(self) -> bool:
        members = corosync_quorumtool.query(self._host, timeout=self._wanted.query_timeout_s).members
        return len([member for member in members if member.id != "0"]) > len(self._shell.names)

    # ------------------------------------------------------------------ checks

    def _cluster_errors(self) -> Iterator[str]:
        """Yield why the cluster cannot let a node go now."""
        node = self._node
        shell = self._shell
        status = self._live.status
        for name in shell.names:
            seen = status.node(name)
            if seen is None or seen.is_pending or not seen.takes_guests:
                yield with_remedy(f"{name}: stays, and takes no guests now", "see " + advise("kvmha status"))
            elif name != shell.here and previous_release.runs_on(shell.access, name):
                yield f"{name}: has kvmha 0.4 (upgrade it first)"
        seen = status.node(node)
        if restart_maintenance.is_on(self._live.records) or (seen is not None and seen.is_maintenance):
            yield f"{node}: may run guests that the cluster does not manage now (end the maintenance first)"
        elif self._is_member and not self._leaver.has_cluster:
            silence = self._leaver.silence or f"{node}: root's ssh reaches a host without this cluster's files"
            if self._is_in_ring() or (seen is not None and node not in status.off_nodes):
                yield f"{silence}; it is not known to be off"
            elif self._leaver.silence and quorum_device_host(self._conf):
                remedy = "start it, or first remove the device: " + advise("pcs quorum device remove")
                yield with_remedy(f"{node}: is off, and could get the quorum device's vote alone later", remedy)
        for name in (*shell.names, *([node] if self._leaver.has_cluster else [])):
            if lock.is_held_on(shell.access, name, DRILL_LOCK.path):
                yield f"{name}: a drill or an update runs there (wait for its end)"
        for claim in claims.query(shell.access):
            if claim.node == node and not claim.gives_way:
                yield f"{node}: {claim.verb} by {claim.user} runs there (wait for its end)"

    def _removal_errors(self, plan: ApplyPlan, path: str) -> Iterator[str]:
        """Yield why the other two cannot go on alone."""
        described = self._wanted.description
        yield from removal_checks.corosync_errors(self._conf, self._wanted, plan, path)
        if quorum_device.is_missing(self._hosts):
            yield from quorum_device.addition_errors(self._hosts)
        yield from self._fencing_errors()
        yield from removal_checks.data_errors(self._live, described, self._node)
        yield from removal_checks.placement_errors(self._live, described, plan, self._node, self._options)

    def _fencing_errors(self) -> Iterator[str]:
        """Yield the fence devices of the two that do not run. In a pair, nothing else decides a split."""
        devices = tuple(each.id for each in self._wanted.cib().primitives() if each.is_fence_device)
        failures = fence_trial.device_failures(self._host, self._live.status, devices)
        for name, reason in () if self._options.overrides_check else failures:
            yield with_remedy(f"{name}: the pair needs this fence device: {reason}", "see " + advise("kvmha status"))

    # ------------------------------------------------------------------- steps

    def _empty(self) -> None:
        """Have the node run nothing, also if it joins again. Raises UserError before any change if it cannot."""
        node = self._node
        seen = self._live.status.node(node)
        with contextlib.ExitStack() as stack:
            if seen is not None and seen.is_online and not (seen.is_standby or seen.is_pending):
                self._drain(stack)
            self._note_change()
            if seen is not None and not self._options.is_dry_run:
                self._host.run(*crm_attribute.standby_argv(node, is_on=True), timeout=self._wanted.query_timeout_s)
                status = self._live.wait_until_idle(timeout=self._idle_s).status
                if running := sorted({each.name for each in status.resources if node in each.nodes}):
                    raise UserError(about(node, f"{', '.join(running)} still runs there"))

    def _drain(self, stack: contextlib.ExitStack) -> None:
        node = self._node
        options = self._options
        claim = drain.claim_node(self._host, node, options.progress, is_dry_run=options.is_dry_run)
        context, _operation = stack.enter_context(claim)
        planned = drain.plan_drain(context, node, may_be_cold=options.allows_restart)
        refuse(planned.refusals)
        drain.refuse_paused(context, node, planned.plan, is_forced=False)
        drain.name_other_domains(context, node, options.warn)
        moves = ", ".join(f"{item.guest} to {item.target}" for item in planned.plan.items)
        if self._hosts.announce(f"drain {node}: {moves}" if moves else f"drain {node}"):
            self._note_change()
            result = drain.Drain(context, node, planned.plan, self._reporter).run()
            if result.was_interrupted:
                raise KeyboardInterrupt
            if result.remaining:
                raise UserError(about(node, f"{', '.join(result.remaining)} still runs there"))

    def _leave(self) -> None:
        """Take the empty node out of the ring, and have the other two count their votes as a pair."""
        hosts = self._hosts
        node = self._node
        pair = self._render_pair()
        if self._is_listed and not self._options.is_dry_run:
            # Guests have moved, and a fence device may have run on that node alone.
            refuse([*self._fencing_errors(), *removal_checks.data_errors(self._live, pair.description, node)])
        if self._leaver.has_cluster:
            self._leaver.hand_over(self._live.records)
        if pair.description.quorum.device is None and hosts.announce(f"delay the fencing, and enable {SURVIVOR_TIMER}"):
            self._live.edit(lambda root: self._write_delays(root, pair))
            hosts.run_on(self._shell.names, f"systemctl --quiet enable --now {SURVIVOR_TIMER}")
            self._live.wait_until_idle(timeout=self._idle_s)
        if self._leaver.has_cluster:
            if not self._options.is_dry_run:
                refuse(self._absence_errors())
            self._leaver.stop_cluster()
        if not hosts.announce(f"remove {node} from corosync.conf: from now on, the cluster is a pair"):
            return
        self._wait_until_gone()
        # This node's file last, as apply reads it.
        for name in sorted(self._shell.names, key=lambda name: name == self._shell.here):
            text = corosync_nodes.remove_node(hosts.surveys[name].conf, pair.corosync, node)
            self._shell.run(name, by_ssh.WRITE_CONF, given=text)
        by_ssh.reload_corosync(self._host)
        # It may have booted meanwhile, and is fenced then.
        self._wait_until_gone()

    def _render_pair(self) -> WantedCluster:
        """Return the two as they are when the node has left; a new quorum device comes later."""
        described = self._wanted.description
        if described.quorum.device is None or quorum_device_host(self._conf):
            return self._wanted
        return apply_plan.render_wanted(
            described.replace(quorum=described.quorum.replace(device=None, wait_for_all=None))
        )

    def _write_delays(self, root: Element, pair: WantedCluster) -> None:
        """Write the delays alone: the node that leaves still needs all else of its fencing."""
        live = cib.read_records(root)
        changed = (each for each in apply_plan.compare(self._host, pair, live, ()).to_do() if each.act == CHANGE)
        parts = (each.replace(fields=tuple(one for one in each.fields if one.field in DELAYS)) for each in changed)
        delays = [each for each in parts if each.fields]
        merge.merge_differences(root, pair.document.copy_tree(), delays)
        applied_digests.follow(root, live, [each.item.id for each in delays], DELAYS)

    def _absence_errors(self) -> Iterator[str]:
        """Yield each of the two that is missing now: the other one has its quorum by the node that leaves."""
        status = self._live.refresh().status
        for name in self._shell.names:
            seen = status.node(name)
            if seen is None or not seen.is_online or seen.is_pending or seen.is_unclean:
                yield f"{name}: has left the cluster during this command, so {self._node} stays for now"

    def _wait_until_gone(self) -> None:
        """Wait until the node is known to run nothing, and both others are there. Raises ApplyError, UserError."""

        def is_gone(live: LiveCluster) -> bool:
            is_off = live.status.node(self._node) is None or self._node in live.status.off_nodes
            return is_off and not self._is_in_ring()

        if not self._live.wait_until(is_gone, LEAVE_TIMEOUT_S * self._wanted.description.timing.patience, 0.5):
            problem = f"{self._node}: is not known to have left the cluster"
            raise ApplyError(with_remedy(problem, "see " + advise("kvmha status") + ", then run this again"))
        refuse(self._absence_errors())

    def _remove_records(self, root: Element) -> None:
        """Remove the node from the records of disks and firmware, with its holds and what it still had to delete."""
        node = self._node
        for disk in pool_disks.read(root).values():
            if disk.is_left_over and disk.nodes == (node,):
                pool_disks.remove(root, disk.name)
            elif node in (*disk.nodes, *disk.diskless):
                pool_disks.write(root, pool_resources.keep_nodes(disk, self._shell.names))
        for guest, state in FIRMWARE.find_all(own_properties.read(root, FIRMWARE), FirmwareRecord).items():
            copies = {name: generation for name, generation in state.copies.items() if name != node}
            own_properties.put(root, FIRMWARE, guest, FIRMWARE.render(state.replace(copies=copies)))
        holds.remove(root, [hold for hold in holds.read(root) if hold.node == node])
        for row in (REMOVED_IMAGES, REMOVED_SNAPSHOTS):
            own_properties.put(root, row, node, "")
