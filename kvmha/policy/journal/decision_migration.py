"""Up to 0.4.0 the journal named a record by its module and class. Such decisions get their tags when they are read."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

STORED_NAMES = {
    "admission": ("placement.admission:Admission",),
    "backup-record": ("backup_records:BackupRecord",),
    "backup-settings": ("backup_plan:BackupSettings",),
    "caution": ("failover:Caution",),
    "cluster-backups": ("backup_plan:ClusterBackups",),
    "cluster-node": ("migration:Place", "preflight_context:ClusterNode"),
    "cluster-snapshot": ("snapshot:Snapshot", "cluster_snapshot:ClusterSnapshot"),
    "colocation-score": ("snapshot:Pairing", "cluster_snapshot:ColocationScore"),
    "cpu-comparison": ("processors:CpuComparison",),
    "disk-check": ("start:Disk", "start_checks:DiskCheck"),
    "disk-copy-context": ("copying:View", "disk_copy_plan:DiskCopyContext"),
    "disk-copy-plan": ("copying:Copying", "disk_copy_plan:DiskCopyPlan"),
    "disk-file": ("copying:File", "disk_copy_plan:DiskFile"),
    "drain-guest": ("draining:Mover", "drain_plan:DrainGuest"),
    "drain-move": ("draining:Item", "drain_plan:DrainMove"),
    "drain-plan": ("draining:Plan", "drain_plan:DrainPlan"),
    "drain-target": ("draining:Candidate", "drain_plan:DrainTarget"),
    "drbd-disk": ("migration:Disk", "preflight_context:DrbdDisk"),
    "failed-operation": ("snapshot:Failure", "cluster_snapshot:FailedOperation"),
    "failover-outlook": ("failover:Outlook", "failover:FailoverOutlook"),
    "failure-event": ("failover:Trouble", "failover:FailureEvent"),
    "fence-path": ("fencing_proof:Path", "fencing_proof:FencePath"),
    "fence-trial": ("fencing_proof:Trial", "fencing_proof:FenceTrial"),
    "firmware-record": ("firmware_copies:FirmwareRecord",),
    "guest-backup-settings": ("backup_plan:GuestBackupSettings",),
    "guest-demand": ("placement.records:GuestNeed", "placement.hosts_and_guests:GuestDemand"),
    "guest-device": ("movability:Device", "migration_devices:GuestDevice"),
    "guest-needs": ("guest_needs:GuestNeeds",),
    "host-capacity": ("placement.records:HostRoom", "placement.hosts_and_guests:HostCapacity"),
    "host-choice": ("placement.fitting:Choice", "placement.host_fit:HostChoice"),
    "knet-link": ("timing.totem:Link", "timing.totem:KnetLink"),
    "libvirt-node": ("migration:Libvirt", "preflight_context:LibvirtNode"),
    "location-score": ("snapshot:Preference", "cluster_snapshot:LocationScore"),
    "memory-need": ("start:Memory", "start_checks:MemoryNeed"),
    "migrating-guest": ("migration:Guest", "preflight_context:MigratingGuest"),
    "migration-course": ("convergence:Course", "migration_convergence:Course"),
    "migration-limits": ("convergence:Limits", "migration_convergence:MigrationLimits"),
    "migration-path": ("migration_path:Path", "migration_path:MigrationPath"),
    "migration-prediction": ("forecast:Forecast", "migration_prediction:MigrationPrediction"),
    "migration-reason": ("movability:Reason", "migration_devices:MigrationReason"),
    "migration-sample": ("convergence:Sample", "migration_convergence:MigrationSample"),
    "migration-schedule": ("convergence:Schedule", "migration_convergence:Schedule"),
    "migration-step": ("convergence:Step", "migration_convergence:MigrationStep"),
    "node-fence-device": ("snapshot:Device", "cluster_snapshot:NodeFenceDevice"),
    "node-view": ("peer_data:NodeView",),
    "own-constraint": ("own_constraints:OwnConstraint",),
    "part-verdict": ("quorum.judgement:Verdict", "quorum.split:PartVerdict"),
    "past-migration": ("forecast:Past", "migration_prediction:PastMigration"),
    "peer-data-account": ("peer_data:Knowledge", "peer_data:PeerDataAccount"),
    "peer-knowledge": ("peer_data:PeerKnowledge",),
    "peer-node": ("start:Peer", "start_checks:PeerNode"),
    "placement-cluster": ("placement.records:Cluster", "placement.hosts_and_guests:PlacementCluster"),
    "placement-reason": ("placement.records:Reason", "placement.hosts_and_guests:PlacementReason"),
    "plan-moment": ("timeline:Moment", "action_times:PlanMoment"),
    "planned-action": ("plan:Action", "scheduler_plan:PlannedAction"),
    "planned-change": ("plan:Planned", "scheduler_plan:PlannedChange"),
    "planned-transition": ("plan:Round", "scheduler_plan:PlannedTransition"),
    "predicted-fencing": ("failover:Fencing", "failover:PredictedFencing"),
    "preflight": ("migration:Preflight", "preflight_context:Preflight"),
    "preflight-context": ("migration:View", "preflight_context:PreflightContext"),
    "proof-record": ("backup_records:ProofRecord",),
    "quorum-part": ("quorum.votes:Part",),
    "quorum-rules": ("quorum.votes:Rules", "quorum.votes:QuorumRules"),
    "quorum-settings": ("quorum.votes:Settings", "quorum.votes:QuorumSettings"),
    "replica": ("replica:Replica",),
    "replica-peer": ("replica:Peer",),
    "replica-peer-volume": ("replica:PeerVolume",),
    "replica-score": ("snapshot:Replica", "cluster_snapshot:ReplicaScore"),
    "replica-volume": ("replica:Volume",),
    "scheduler-placement": ("migration:Placing", "preflight_context:SchedulerPlacement"),
    "simulated-events": ("whatif:Asked", "whatif_answer:SimulatedEvents"),
    "snapshot-node": ("snapshot:Node", "cluster_snapshot:Node"),
    "snapshot-resource": ("snapshot:Resource", "cluster_snapshot:Resource"),
    "split-judgement": ("quorum.judgement:Judgement", "quorum.split:SplitJudgement"),
    "stuck-guest": ("draining:Refusal", "drain_plan:StuckGuest"),
    "survivor-choice": ("survivor:Choice", "survivor:SurvivorChoice"),
    "survivor-decision": ("survivor:Survival", "survivor:SurvivorDecision"),
    "time-range": ("timeline:When", "timing.recovery:TimeRange"),
    "totem": ("timing.totem:Totem",),
    "upkeep-record": ("backup_records:UpkeepRecord",),
    "voter": ("quorum.votes:Voter",),
    "voting-device": ("quorum.votes:Device", "quorum.votes:VotingDevice"),
    "whatif-fate": ("whatif:Fate", "whatif_answer:Fate"),
    "whatif-phase": ("whatif:Phase", "whatif_answer:Phase"),
}
"""The names below kvmha.policy that those releases stored, by the tag. This table is closed."""

_TAGS = {f"kvmha.policy.{name}": tag for tag, names in STORED_NAMES.items() for name in names}


def migrate_object(stored: dict[str, Any]) -> dict[str, Any]:
    """Return an object of a decision's JSON, with a tag where it has a record's name; for json's ``object_hook``."""
    name = stored.get("record")
    if isinstance(name, str) and name in _TAGS and "fields" in stored:
        return {**stored, "record": _TAGS[name]}
    return stored
