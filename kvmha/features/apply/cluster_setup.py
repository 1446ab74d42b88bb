"""From hosts with the package to a running cluster, over root's ssh: their files, their keys, then the description.

Each step finds out whether it has been taken, so an interrupted run continues when it is started again.
"""

from __future__ import annotations

from kvmha.actions.command_frame.frame import operate
from kvmha.cluster.description.cluster_yaml import is_pair
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.apply import (
    apply_description,
    host_change,
    host_files,
    lost_guests,
    new_cluster,
    new_cluster_by_ssh,
    quorum_device,
)
from kvmha.features.apply.apply_description import Applied, NodeLosses
from kvmha.features.apply.apply_plan import ApplyPlan, WantedCluster
from kvmha.features.apply.apply_steps import ApplyOptions
from kvmha.features.apply.host_preparation import STOP_CLUSTER, CertificateOptions, HostPreparation, refuse
from kvmha.features.apply.host_survey import MEMBER
from kvmha.host import Host
from kvmha.record import Record


class SetupResult(Record):
    """What a run has applied, and how that went; in a dry run only the plan, if a cluster runs."""

    plan: ApplyPlan | None = None
    applied: Applied | None = None
    is_fencing_proven: bool = True
    have_alerts_arrived: bool = True

    @property
    def has_failed(self) -> bool:
        """Whether a fence device or a recipient does not answer, or the cluster does not match the description."""
        return not (self.is_fencing_proven and self.have_alerts_arrived) or (
            self.applied is not None and not self.applied.is_complete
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
    if any(survey.is_in_use for survey in hosts.surveys.values()):
        return _update(hosts, wanted, path, certificates)
    _refuse_lost_guests(host, wanted, options)
    with hosts.hold_lock():
        certificate_plan = hosts.check(certificates)
        refuse(quorum_device.certificate_errors(hosts))
        hosts.remove_placeholders()
        hosts.make_thin_pools()
        hosts.install_files(certificate_plan)
        _start_cluster(hosts, wanted)
        return SetupResult() if options.is_dry_run else apply_and_prove(hosts, wanted)


def _update(hosts: HostPreparation, wanted: WantedCluster, path: str, certificates: CertificateOptions) -> SetupResult:
    host = hosts.shell.host
    refuse(host_change.membership_errors(hosts, path))
    with hosts.hold_lock():
        losses = NodeLosses(host, wanted)
        plan = admit(host, wanted.replace(starts_services=True), hosts.options)
        files = host_files.compare_files(host, wanted.description)
        host_change.refuse_fixed_fields(host, wanted, plan, files, hosts.options, path)
        change = host_change.HostChange(hosts, wanted, plan, files)
        change.run(certificates, is_setup=True)
        if hosts.options.is_dry_run:
            return SetupResult(plan=plan)
        result = apply_and_prove(hosts, wanted)
        assert result.applied is not None
        return result.replace(plan=plan, applied=result.applied.with_left(*change.finish(path), *losses.list_lost()))


def _refuse_lost_guests(host: Host, wanted: WantedCluster, options: ApplyOptions) -> None:
    """Raise UserError for guests that a new cluster cannot start, before its hosts are changed."""
    described = wanted.description
    if undefined := [guest.name for guest in described.guests if not guest.config and not guest.definition]:
        raise UserError(lost_guests.describe_undefined(described, undefined))
    if not options.is_overridden and (reason := lost_guests.describe_lost(host, wanted)):
        raise UserError(reason)


def admit(host: Host, wanted: WantedCluster, options: ApplyOptions) -> ApplyPlan:
    """Return the plan for the running cluster, before any host is changed. Raises UserError if apply would refuse."""
    plan = apply_description.plan_wanted(host, wanted, options.overwrite)
    reason = apply_description.find_refusal(host, wanted, plan, options.replace(is_dry_run=True))
    if reason:
        raise UserError(reason)
    return plan


def _start_cluster(hosts: HostPreparation, wanted: WantedCluster) -> None:
    """Start a cluster that is not in use yet on all hosts."""
    host = hosts.shell.host
    names = hosts.shell.names
    hosts.authenticate_pcs()
    quorum_device.install_certificates(hosts)
    hosts.enable_sbd(names)
    if is_pair(wanted.description) or host_change.asks_for_data(wanted):
        host_change.enable_survivor_timer(hosts, names)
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
    plan, applied = apply_description.apply_after_hosts(host, wanted, hosts.options)
    status = LiveCluster(host, timeout=wanted.query_timeout_s).status
    is_whole = all(node.is_online for node in status.nodes if node.name in hosts.shell.names)
    return SetupResult(
        plan=plan,
        applied=applied,
        is_fencing_proven=not is_whole or hosts.prove_fencing(),
        have_alerts_arrived=not is_whole or hosts.test_alerts(),
    )
