"""Names that modules, functions and classes of kvmha.policy had in earlier releases: programs may import by them.

Agents do not load this module, and kvmha itself uses today's names only.
"""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence
    from types import ModuleType

PACKAGE = "kvmha.policy."

# Old module = today's module, and below it old name=today's name, or =module:name where it is in another one.
TABLE = """\
backup_plan = backup_plan
    DURATION=old_definitions:DURATION UNITS_S=old_definitions:UNITS_S
convergence = migration_convergence
    INTERVAL=LOOK_INTERVAL_S Limits=MigrationLimits PROGRESS=PROGRESS_SHARE Sample=MigrationSample Step=MigrationStep
    begin=start_course check_invariants=invariants:check_migration_convergence heard=note_answer observe=add_sample
    taken=note_step
copying = disk_copy_plan
    Copying=DiskCopyPlan File=DiskFile Reason=migration_devices:MigrationReason TIES=migration_devices:RULES_OUT
    View=DiskCopyContext check_invariants=invariants:check_disk_copy_plan decide=plan_disk_copy
counting = formats
    counted=format_count
data_loss = data_loss
    Knowledge=peer_data:PeerDataAccount Loss=DataLoss view_of=peer_data:find_node_view what_may_be_lost=find_data_losses
    why_newer=promotion:why_peer_newer why_not_accept=why_not_accept_loss why_running=promotion:why_peer_running
decisions = decisions
    Entry=Decision Kind=DecisionKind LAST_MOMENT=LATEST_TIME PLACES=PLACEMENT_RULES TARGETS=PREFLIGHT_RULES
    Unreadable=UnreadableDecision again=repeat_decision entry_of=parse_decision kind_of=find_kind read_back=decode_value
    written=encode_value
draining = drain_plan
    Candidate=DrainTarget Item=DrainMove Mover=DrainGuest ORDINARY=ORDINARY_PAGES Plan=DrainPlan Refusal=StuckGuest
    SHARED=SHARED_PATH_FACTOR TIES=migration_devices:RULES_OUT check_invariants=invariants:check_drain_plan
    plan=plan_drain
drill_gates = drill_gates
    Around=DrillContext Backup=BackupState check_invariants=invariants:check_drill_gates judge=check_gates
    minutes=parse_window
expectation = scheduler_model
expectation.scheduler = scheduler_model.scheduler
    Snapshot=cluster_snapshot:ClusterSnapshot
expectation.scores = scheduler_model.scores
    Pairing=cluster_snapshot:ColocationScore Snapshot=cluster_snapshot:ClusterSnapshot
failover = failover
    Fencing=PredictedFencing NEARLY_S=RACE_MARGIN_S NO_QUORUM=NO_QUORUM_ACTIONS Outlook=FailoverOutlook
    Snapshot=cluster_snapshot:ClusterSnapshot Trouble=FailureEvent check_invariants=invariants:check_failover
    inquorate=describe_no_quorum outlook=predict_failover priority_of=node_priority settings_of=quorum_settings
    shot_after=seconds_until_fenced
fencing_proof = fencing_proof
    AHEAD_S=CLOCK_AHEAD_S Judged=PathProof KEPT=TIMES_KEPT Path=FencePath Trial=FenceTrial ago=format_age
    check_invariants=invariants:check_fencing_proof cycled=power_cycle_trial judge=judge_paths merged=merge_trials
    read=parse_trials sentence=summarize_proofs trials_of=parse_node_trials written=format_trials
forecast = migration_prediction
    ALIKE=ALIKE_COUNT Forecast=MigrationPrediction KEPT=MIGRATIONS_KEPT LATE=TIMED_OUT_SHARE MEANS=MIGRATION_MEANS
    NEAR=ALIKE_DIFFERENCE PLAIN=PRECOPY Past=PastMigration ROUNDS=MAX_ROUNDS
    check_invariants=invariants:check_migration_prediction forecast=predict_migration path_speed=last_path_speed
guest_state = guest_state
    Settings=StateSettings Verdict=GuestVerdict is_passing=is_paused_by_operation judge=judge_state
ledger = recovery_objectives
    Entry=RecoveryObjective FAR=CONTRADICTION_RATIO Known=LastVerdict Measured=MeasuredRecovery NOTHING=NOT_PROMISED
    WORSE=WORSE_RATIO check_invariants=invariants:check_recovery_objectives ledger=compare_recoveries
    news=find_newly_broken
migration = migration_preflight
    Device=migration_devices:GuestDevice Disk=DrbdDisk Guest=MigratingGuest Libvirt=LibvirtNode
    Path=migration_path:MigrationPath Place=ClusterNode Placing=SchedulerPlacement REFUSED_LOGIN=LOGIN_REFUSALS
    Reason=migration_devices:MigrationReason TIES=migration_devices:RULES_OUT View=PreflightContext
    check_invariants=invariants:check_migration_preflight decide=judge_migration judge=migration_devices:judge_devices
migration_path = migration_path
    Path=MigrationPath Reason=migration_devices:MigrationReason judge=judge_path
model = guest
movability = migration_devices
    Device=GuestDevice KINDS=DEVICE_EFFECTS Reason=MigrationReason TIES=RULES_OUT judge=judge_devices
    verdict=combine_reasons
network = network_links
    identity=normalize_address why_cut=why_link_cut
node = node_facts
    Definition=GuestDefinition Unit=SystemdUnit from_plain=parse_node_facts
overlap = duplicates
    Overlaps=DuplicateFinder Twice=Duplicate
peer_data = peer_data
    Knowledge=PeerDataAccount LOST=replica:DISK_LOST OLDER=replica:DISK_OLDER SURE=SURE_AFTER_S accept=accept_data_loss
    foretell=expect_promotions give_way=give_up_data learn=update_knowledge needs_nodes=needs_cluster_view
    set_behind=mark_behind view_of=find_node_view word_of=notice_for_peers
peer_fencing = peer_fencing
    BROKEN=HANDLER_ERROR SHOOT=FENCE_PEER Verdict=PeerFencingStep check_invariants=invariants:check_peer_fencing
    judge=decide_peer_fencing
performance = guest_performance
    Comparison=PerformanceComparison Counters=PerformanceCounters DELAY_WORSE=DELAY_WORSE_PERCENT
    LATENCY_WORSE=LATENCY_WORSE_FACTOR REQUESTS=LEAST_REQUESTS Sample=PerformanceSample compare=compare_performance
    sample=measure_performance
placement = placement
    COUNTING=COUNTING_STRATEGIES Choice=HostChoice Cluster=PlacementCluster GuestNeed=GuestDemand Help=Remedy
    HostRoom=HostCapacity Plan=LossPlan Reason=PlacementReason Snapshot=ClusterSnapshot Stranded=StrandedGuest
    Survey=PlacementIndex choices=rank_hosts gib=format_mib helps=find_remedies losses=list_losses
    not_looked_at=describe_unchecked of_snapshot=cluster_from_snapshot plan_of=plan_loss plans=plan_losses
    shortages=find_shortages why_not=reasons_against
placement.admission = placement.admission
    Cluster=placement.hosts_and_guests:PlacementCluster GuestNeed=placement.hosts_and_guests:GuestDemand
    Reason=placement.hosts_and_guests:PlacementReason SEARCH=SEARCH_STEPS
    Stranded=placement.hosts_and_guests:StrandedGuest Survey=placement.loss_plans:PlacementIndex
    UNKNOWN=placement.hosts_and_guests:MEMORY_UNKNOWN admit=judge_admission check_invariants=invariants:check_admission
    gib=placement.hosts_and_guests:format_mib holds=placement.loss_plans:has_plan moved=move_guest
    plans=placement.loss_plans:plan_losses why_not=placement.host_fit:reasons_against
    with_guest=scheduler_model.new_guest:add_guest
placement.fitting = placement.host_fit
    Choice=HostChoice Cluster=placement.hosts_and_guests:PlacementCluster
    GuestNeed=placement.hosts_and_guests:GuestDemand HUGE=HUGE_PAGES HostRoom=placement.hosts_and_guests:HostCapacity
    Reason=placement.hosts_and_guests:PlacementReason UNKNOWN=placement.hosts_and_guests:MEMORY_UNKNOWN
    apart=find_separations blocks=find_colocated choices=rank_hosts claims=guest_claims
    gib=placement.hosts_and_guests:format_mib room=host_room score=location_score why_never=static_reasons
    why_not=reasons_against
placement.hosts_and_guests = placement.hosts_and_guests
    INFINITY=cluster_snapshot:INFINITY
placement.mending = placement.remedies
    CLOSELY=placement.packing:CLOSE_SEARCH_ITEMS Help=placement.hosts_and_guests:Remedy
    Plan=placement.hosts_and_guests:LossPlan Stranded=placement.hosts_and_guests:StrandedGuest
    Survey=placement.loss_plans:PlacementIndex TRIES=MOVES_TRIED gib=placement.hosts_and_guests:format_mib
    helps=find_remedies holds=placement.loss_plans:has_plan why_never=placement.host_fit:static_reasons
placement.offers = placement.node_attributes
    WORDS=KIND_NAMES known=announced_kinds listed=parse_attribute_names names_in=parse_names
    not_looked_at=describe_unchecked pools=huge_page_pools wanted=needed_names
placement.packing = placement.packing
    CLOSELY=CLOSE_SEARCH_ITEMS DEEPEST=SEARCH_ITEMS Item=PackingItem check_invariants=invariants:check_packing
placement.reading = placement.snapshot_input
    COUNTING=COUNTING_STRATEGIES Cluster=placement.hosts_and_guests:PlacementCluster
    GuestNeed=placement.hosts_and_guests:GuestDemand HostRoom=placement.hosts_and_guests:HostCapacity
    Snapshot=cluster_snapshot:ClusterSnapshot gib=placement.hosts_and_guests:format_mib
    of_snapshot=cluster_from_snapshot shortages=find_shortages
placement.records = placement.hosts_and_guests
    Cluster=PlacementCluster GuestNeed=GuestDemand Help=Remedy HostRoom=HostCapacity INFINITY=cluster_snapshot:INFINITY
    Plan=LossPlan Reason=PlacementReason Stranded=StrandedGuest TABLES=PAGE_TABLES_SHARE UNKNOWN=MEMORY_UNKNOWN
    gib=format_mib
placement.survival = placement.loss_plans
    ALL_STEPS=STEPS_OF_ALL Cluster=placement.hosts_and_guests:PlacementCluster
    GuestNeed=placement.hosts_and_guests:GuestDemand HostRoom=placement.hosts_and_guests:HostCapacity
    Item=placement.packing:PackingItem LEAST_STEPS=STEPS_AT_LEAST Plan=placement.hosts_and_guests:LossPlan
    Reason=placement.hosts_and_guests:PlacementReason Stranded=placement.hosts_and_guests:StrandedGuest
    Survey=PlacementIndex apart=placement.host_fit:find_separations blocks=placement.host_fit:find_colocated
    check_invariants=invariants:check_loss_plans holds=has_plan losses=list_losses plan_of=plan_loss plans=plan_losses
    room=placement.host_fit:host_room stranded_of=explain_stranded why_never=placement.host_fit:static_reasons
plan = scheduler_plan
    Action=PlannedAction Planned=PlannedChange Round=PlannedTransition
plurals = formats
    counted=format_count
power = power_agents
    ITS_NODES=POWER_ON_NODES POWER_ON=POWER_ON_ALERT
progress = resync_progress
    Progress=ResyncProgress Sample=ResyncSample WINDOW=WINDOW_S progress=measure_resync recent=keep_recent
promotion = promotion
    Knowledge=peer_data:PeerDataAccount PASSING=replica:DISK_PASSING Score=PromotionScore Scores=PromotionScores
    check_invariants=invariants:check_promotion hold=keep_score score=score_replica view_of=peer_data:find_node_view
    why_newer=why_peer_newer why_running=why_peer_running
protection = protection
    GuestRecovery=GuestProtection Point=ProtectionPoint Snapshot=cluster_snapshot:ClusterSnapshot
    GUEST=cluster_snapshot:GUEST Status=ProtectionStatus Trouble=failover:FailureEvent judge=judge_protection
    FENCING=cluster_snapshot:FENCING CLUSTER_SWITCHES=protection.node_points:CLUSTER_SWITCHES
    find_double_runs=old_definitions:find_double_runs
quorum = quorum
    Device=VotingDevice Judgement=SplitJudgement Rules=QuorumRules Settings=QuorumSettings Verdict=PartVerdict
    after=recalculate_quorum booted=part_after_boot check_invariants=invariants:check_split
    device_choice=choose_part_for_device judge=judge_split rules=effective_rules settled=apply_last_man_standing
    whole=whole_cluster
quorum.judgement = quorum.split
    Judgement=SplitJudgement Rules=quorum.votes:QuorumRules Settings=quorum.votes:QuorumSettings Verdict=PartVerdict
    after=quorum.votes:recalculate_quorum booted=quorum.votes:part_after_boot check_invariants=invariants:check_split
    device_choice=quorum.votes:choose_part_for_device in_order=quorum.votes:sort_by_nodeid judge=judge_split
    rules=quorum.votes:effective_rules settled=quorum.votes:apply_last_man_standing whole=quorum.votes:whole_cluster
quorum.votes = quorum.votes
    Device=VotingDevice Rules=QuorumRules Settings=QuorumSettings after=recalculate_quorum booted=part_after_boot
    device_choice=choose_part_for_device in_order=sort_by_nodeid rules=effective_rules settled=apply_last_man_standing
    whole=whole_cluster
redundancy = redundancy
    LOST=replica:DISK_LOST amount=split_brain:format_kib check_invariants=invariants:check_redundancy
    health=replica:judge_health redundancy=judge_redundancy
replica = replica
    LOST=DISK_LOST MEETING=RESYNC_STARTING OLDER=DISK_OLDER PASSING=DISK_PASSING health=judge_health
safety = scheduler_model.transition_safety
    Snapshot=cluster_snapshot:ClusterSnapshot
secret_names = secret_names
    PARTS=SECRET_PARTS
site_switch = site_switch
    list_taken=old_definitions:list_taken
snapshot = cluster_snapshot
    Device=NodeFenceDevice Failure=FailedOperation Pairing=ColocationScore Preference=LocationScore Replica=ReplicaScore
    Snapshot=ClusterSnapshot score_of=parse_score
spelling = normalize
    MEDIATED=MEDIATED_UUID PCI=PCI_ADDRESS USB=USB_ID device=normalize_device path=normalize_path
split_brain = split_brain
    Side=SplitReplica amount=format_kib explain=describe_replicas relation=compare_data
    relation_for_drbd=compare_generations span=format_duration why_not_copy=why_not_resync
start = start_checks
    BASE_KIB=QEMU_BASE_KIB Disk=DiskCheck MIB=KIB_PER_MIB Memory=MemoryNeed Peer=PeerNode overhead=qemu_overhead_kib
    untouched=untouched_kib why_not=start_errors why_not_beside=peer_error why_not_from=disk_error
    why_not_within=memory_error
start_checks = start_checks
    MIB=KIB_PER_MIB
stopped = stopped_resources
    FATAL=FATAL_OPERATIONS HARD=HARD_EXIT_CODES Stopped=StoppedResource against=start_obstacles find=find_stopped
    is_held_up=is_start_delayed is_there=is_running_on why=why_not_started withheld=find_kept_stopped
survivor = survivor
    Choice=SurvivorChoice NEARLY_S=failover:RACE_MARGIN_S Snapshot=cluster_snapshot:ClusterSnapshot
    Survival=SurvivorDecision check_invariants=invariants:check_survivor decide=choose_survivor favourite=preferred_node
    head_start=head_start_seconds priority_of=failover:node_priority settings_of=failover:quorum_settings
    shot_after=failover:seconds_until_fenced unsteered=without_survivor_delays
timeline = action_times
    DECIDE_LEAST_S=timing.recovery:DECIDE_LEAST_S DECIDE_MOST_S=timing.recovery:DECIDE_MOST_S
    DECIDE_USUAL_S=timing.recovery:DECIDE_USUAL_S Moment=PlanMoment WORDS=ACTION_NAMES When=TimeRange
    check_invariants=invariants:check_action_times decided=time_of_decision duration=action_duration every=exact_time
    lost_after=time_to_detect_loss schedule=schedule_actions
timing = timing
    Forecast=PrecopyEstimate Link=KnetLink QuorumDevice=QuorumDeviceTimes Span=TimeRange
    forecast_migration=estimate_precopy guest_back=predict_guest_back lost=detect_loss
timing.fencing = timing.fence_agents
    DEFAULTS_OF=DEFAULTS_BY_AGENT
timing.operations = timing.operations
    Forecast=PrecopyEstimate forecast_migration=estimate_precopy
timing.recovery = timing.recovery
    Span=TimeRange guest_back=predict_guest_back lost=detect_loss
timing.totem = timing.totem
    Link=KnetLink QuorumDevice=QuorumDeviceTimes
two_primaries = dual_primary_rules
    NOT_OLD=NOT_STALE PATIENCE=PROMOTION_WAIT_S any_promoted=has_promoted_peer
    check_invariants=invariants:check_dual_primary_rules is_over=can_revoke needs_nodes=depends_on_cluster
    peer_of=peer_for_node view_of=peer_data:find_node_view why_not_join=why_not_promote_target
    why_not_open=why_not_allow
version = program_version
    numbers_of=parse_version
whatif = whatif_answer
    Asked=SimulatedEvents Moment=action_times:PlanMoment Snapshot=cluster_snapshot:ClusterSnapshot
    When=action_times:TimeRange cautions=find_cautions every=action_times:exact_time fates=predict_fates
    judge=judge_events phase=judge_phase unwelcome=admission_cautions
"""  # end of the table


def parse_table(text: str = TABLE) -> dict[str, tuple[str, dict[str, str]]]:
    """Return for each old module its name of today, and the new names of what is in it by their old ones."""
    modules: dict[str, tuple[str, dict[str, str]]] = {}
    names: dict[str, str] = {}
    for line in text.splitlines():
        if line.startswith(" "):
            names.update((old, new) for old, _, new in (pair.partition("=") for pair in line.split()))
        else:
            old, _, new = line.partition(" = ")
            names = {}
            modules[old] = (new, names)
    return modules


MODULES = parse_table()


class OldNamesFinder:
    """Finds the modules of the table for Python's import statement."""

    @staticmethod
    def find_spec(fullname: str, path: Sequence[str] | None = None, _target: object = None) -> ModuleSpec | None:
        """Return how to load a module of kvmha.policy so that it has its old names too; None for all others."""
        old = fullname[len(PACKAGE) :] if fullname.startswith(PACKAGE) else ""
        if old not in MODULES:
            return None
        new = MODULES[old][0]
        if new != old:
            # As a package, as some had modules in them. The base class of a loader would cost an import.
            return ModuleSpec(fullname, MovedModule(), is_package=True)  # type: ignore[arg-type]
        spec = PathFinder.find_spec(fullname, path)
        if spec is not None and isinstance(spec.loader, SourceFileLoader):
            spec.loader = RenamedInside(fullname, spec.loader.path)
        return spec


class RenamedInside(SourceFileLoader):
    """Loads a module that is where it was, and adds the old names of what is in it."""

    def exec_module(self, module: ModuleType) -> None:
        """Run the module's code, and let it answer to the old names."""
        super().exec_module(module)
        _add_old_names(module, module)


class MovedModule:
    """Stands in for a module that has another name today."""

    @staticmethod
    def create_module(_spec: ModuleSpec) -> None:
        """Leave it to Python."""

    @staticmethod
    def exec_module(module: ModuleType) -> None:
        """Let the module answer with what today's module has."""
        _add_old_names(module, import_module(PACKAGE + MODULES[module.__name__[len(PACKAGE) :]][0]))


def _add_old_names(module: ModuleType, target: ModuleType) -> None:
    old = module.__name__[len(PACKAGE) :]
    names = MODULES[old][1]

    def find(name: str) -> object:
        if f"{old}.{name}" in MODULES:
            return import_module(f"{PACKAGE}{old}.{name}")
        if name not in names and (module is target or name.startswith("__")):
            raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")
        place, _, new = names.get(name, name).rpartition(":")
        return getattr(import_module(PACKAGE + place) if place else target, new)

    module.__getattr__ = find  # type: ignore[method-assign]


def install() -> None:
    """Let import statements find the old names."""
    if OldNamesFinder not in sys.meta_path:
        sys.meta_path.insert(0, OldNamesFinder)
