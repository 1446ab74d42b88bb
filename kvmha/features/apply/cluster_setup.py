"""From hosts with the package to a running cluster, over root's ssh: their files, their keys, then the description.

Each step finds out whether it has been taken, so an interrupted run continues when it is started again.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from kvmha.actions.command_frame.frame import operate
from kvmha.cluster.description.cluster_yaml import is_pair
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.apply import (
    apply_description,
    apply_plan,
    apply_steps,
    lost_guests,
    new_cluster,
    new_cluster_by_ssh,
    quorum_device,
)
from kvmha.features.apply.apply_description import Applied
from kvmha.features.apply.apply_plan import ApplyPlan, WantedCluster
from kvmha.features.apply.apply_steps import ApplyOptions
from kvmha.features.apply.certificates import CertificatePlan
from kvmha.features.apply.corosync_nodes import find_nodes
from kvmha.features.apply.host_preparation import STOP_CLUSTER, CertificateOptions, HostPreparation, refuse
from kvmha.features.apply.host_survey import BARE, MEMBER
from kvmha.features.apply.new_services import NewServices
from kvmha.host import Host
from kvmha.policy.fencing.survivor import TIMER as SURVIVOR_TIMER
from kvmha.record import Record
from kvmha.remedy import advise, with_remedy
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.pacemaker import crm_mon


class SetupResult(Record):
    """What a run has applied, and how that went; in a dry run only the plan, if a cluster runs."""

    plan: ApplyPlan | None = None
    applied: Applied | None = None
    is_fencing_proven: bool = True
    have_alerts_arrived: bool = True

    @property
    def has_failed(self) -> bool:
        """Whether a fence device or a recipient does not answer, or something that should run does not."""
        return not (self.is_fencing_proven and self.have_alerts_arrived) or (
            self.applied is not None and bool(self.applied.stopped)
        )


def set_up(host: Host, path: str, options: ApplyOptions, certificates: CertificateOptions) -> SetupResult:
    """Set up the cluster of a cluster.yaml, or bring it and its hosts up to date. Raises UserError, ApplyError."""
    with operate(host, "cluster setup", is_dry_run=options.is_dry_run) as operation:
        result = _set_up(host, path, options, certificates)
        operation.end(int(result.has_failed))
    return result


def _set_up(host: Host, path: str, options: ApplyOptions, certificates: CertificateOptions) -> SetupResult:
    wanted = apply_description.read_wanted(host, path)
    apply_description.refuse_check_errors(wanted, options)
    hosts = HostPreparation(host, wanted.description, options)
    hosts.refuse_foreign()
    is_new = not any(survey.is_in_use for survey in hosts.surveys.values())
    if is_new:
        _refuse_lost_guests(host, wanted, options)
    else:
        refuse(_membership_errors(hosts, path))
    with hosts.hold_lock():
        certificate_plan = hosts.check(certificates)
        plan = None
        if is_new:
            refuse(quorum_device.certificate_errors(hosts))
            _prepare_hosts(hosts, certificate_plan)
            _start_cluster(hosts, wanted)
        else:
            plan = admit(host, wanted.replace(starts_services=True), options)
            services = NewServices(hosts, wanted)
            with services.claim():
                _prepare_hosts(hosts, certificate_plan)
                services.start()
            if _asks_for_data(wanted):
                is_on = f"systemctl --quiet is-enabled {SURVIVOR_TIMER}"
                _enable_survivor_timer(hosts, [node for node in hosts.surveys if not hosts.shell.succeeds(node, is_on)])
        if options.is_dry_run:
            return SetupResult(plan=plan)
        return apply_and_prove(hosts, wanted)


def _refuse_lost_guests(host: Host, wanted: WantedCluster, options: ApplyOptions) -> None:
    """Raise UserError for guests that a new cluster cannot start, before its hosts are changed."""
    described = wanted.description
    if undefined := [guest.name for guest in described.guests if not guest.config and not guest.definition]:
        raise UserError(lost_guests.describe_undefined(described, undefined))
    if not options.is_overridden and (reason := lost_guests.describe_lost(host, wanted)):
        raise UserError(reason)


def _prepare_hosts(hosts: HostPreparation, certificate_plan: CertificatePlan) -> None:
    hosts.remove_placeholders()
    hosts.make_thin_pools()
    hosts.install_files(certificate_plan)


def _membership_errors(hosts: HostPreparation, path: str) -> Iterator[str]:
    """Yield why a cluster that is in use cannot be brought up to date from here."""
    here = hosts.shell.here
    members = hosts.list_hosts(MEMBER)
    listed = find_nodes(hosts.surveys[members[0]].conf)
    for name in hosts.shell.names:
        mark = hosts.surveys[name].joins
        if name in hosts.list_hosts(BARE) or name not in listed or mark:
            verb = mark.partition(" ")[2] or ("replace" if name in listed else "add")
            yield with_remedy(
                f"{name}: not a member of the cluster yet",
                advise(("kvmha", "node", verb, name, path), place="on a member"),
            )
    if here in members and apply_plan.read_live_cib(hosts.shell.host) is None:
        yield with_remedy(
            f"the cluster is stopped on {here}",
            advise("systemctl start pacemaker", place="on every node") + ", then run this again",
        )


def admit(host: Host, wanted: WantedCluster, options: ApplyOptions) -> ApplyPlan:
    """Return the plan for the running cluster, before any host is changed. Raises UserError if apply would refuse."""
    plan = apply_description.plan_wanted(host, wanted, options.overwrite)
    reason = apply_description.find_refusal(host, wanted, plan, options.replace(is_dry_run=True))
    if reason:
        raise UserError(reason)
    return plan


def _asks_for_data(wanted: WantedCluster) -> bool:
    return corosync_conf.asks_for_data(corosync_conf.parse(wanted.corosync))


def _enable_survivor_timer(hosts: HostPreparation, names: Sequence[str]) -> None:
    if names and hosts.announce(f"let the cluster choose who survives a split: {SURVIVOR_TIMER}"):
        hosts.run_on(names, f"systemctl --quiet enable --now {SURVIVOR_TIMER}")


def _start_cluster(hosts: HostPreparation, wanted: WantedCluster) -> None:
    """Start a cluster that is not in use yet on all hosts."""
    host = hosts.shell.host
    names = hosts.shell.names
    hosts.authenticate_pcs()
    quorum_device.install_certificates(hosts)
    hosts.enable_sbd(names)
    if is_pair(wanted.description) or _asks_for_data(wanted):
        _enable_survivor_timer(hosts, names)
    if hosts.options.is_dry_run:
        hosts.announce(f"start the cluster on {', '.join(names)}, and apply the description")
        return
    # An earlier run may have started corosync with a cluster.yaml that has been corrected since.
    begun = [hosts.surveys[name] for name in hosts.list_hosts(MEMBER)]
    if any(survey.conf != wanted.corosync or survey.key_digest != begun[0].key_digest for survey in begun):
        hosts.run_on((survey.node for survey in begun), STOP_CLUSTER)
    new_cluster_by_ssh.set_up_cluster(host, wanted, hosts.options.progress)
    new_cluster.wait_for_nodes(host, names, patience=wanted.description.timing.patience)


def apply_and_prove(hosts: HostPreparation, wanted: WantedCluster) -> SetupResult:
    """Apply the description to the cluster, which runs now, and test its fencing and alerts. Raises ApplyError."""
    host = hosts.shell.host
    options = hosts.options
    plan = apply_description.plan_wanted(host, wanted, options.overwrite)
    reason = apply_description.find_refusal(host, wanted, plan, options) if plan.is_there else crm_mon.NO_CLUSTER
    if reason:
        raise apply_steps.ApplyError("the hosts are set up, but the description is not applied: " + reason)
    applied = apply_description.carry_out(host, wanted, plan, options)
    status = LiveCluster(host, timeout=wanted.query_timeout_s).status
    is_whole = all(node.is_online for node in status.nodes if node.name in hosts.shell.names)
    return SetupResult(
        plan=plan,
        applied=applied,
        is_fencing_proven=not is_whole or hosts.prove_fencing(),
        have_alerts_arrived=not is_whole or hosts.test_alerts(),
    )
