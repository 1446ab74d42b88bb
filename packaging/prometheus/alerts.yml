# Alert rules for Prometheus: rule_files: [/usr/share/kvmha/prometheus/alerts.yml]
# Targets of one cluster have one job. Every node tells of the whole cluster, hence "max by". On a busy node a value may
# be missing for a moment, which would start a long "for" again, hence "last_over_time".

groups:
  - name: kvmha
    rules:
      - alert: KvmhaNodeLost
        expr: >-
          min by (job, node) (ha_cluster_pacemaker_nodes{type="member",status="online"}
          and on (job, instance) ha_cluster_corosync_quorate == 1) == 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node }}: node is offline (run kvmha status on another node)"

      - alert: KvmhaNodeFenced
        # A node that was fenced may be back before Prometheus asks again, and KvmhaNodeLost has nothing to say.
        expr: min by (job, node) (kvmha_power_cycle_age_seconds) < 900
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }}: node was fenced {{ $value | humanizeDuration }} ago (run kvmha log --since 1h)"

      - alert: KvmhaPacemakerStopped
        expr: max by (job, node) (kvmha_pacemaker_running) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }}: Pacemaker does not run (run systemctl status pacemaker there)"

      - alert: KvmhaNoQuorum
        expr: max by (job) (ha_cluster_corosync_quorate) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: no quorum, so no guest is started (run kvmha quorum on a node)"

      - alert: KvmhaUpsOnBattery
        # A UPS tests itself for some seconds.
        expr: max by (job, ups) (kvmha_ups_on_battery) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.ups }}: on battery, and its nodes shut down when that is low (run kvmha status)"

      - alert: KvmhaUpsSilent
        expr: min by (job, ups) (kvmha_ups_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.ups }}: does not answer, so its nodes would not shut down in time (run kvmha status)"

      - alert: KvmhaFencingOff
        expr: max by (job) (ha_cluster_pacemaker_stonith_enabled) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: fencing is off, and a guest of a lost node may run twice (run kvmha cluster check)"

      - alert: KvmhaFencingUnproven
        # A path counts as proven for two days after its trial.
        expr: max by (job, node, device, from_node) (last_over_time(kvmha_fence_path_proven[10m])) == 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }}: not proven for three days that {{ $labels.from_node }} can fence it by {{ $labels.device }} (run kvmha fence prove)"

      - alert: KvmhaNoRoomForLoss
        expr: max by (job) (last_over_time(kvmha_point_level{point="room"}[5m]) == 2)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: after the loss of a node, guests would stay down (run kvmha status)"

      - alert: KvmhaGuestsUnmanaged
        expr: max by (job) (last_over_time(kvmha_point_level{point="management"}[5m]) == 2)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: guests are not watched and not recovered, as in maintenance (run kvmha status)"

      - alert: KvmhaCheckFails
        expr: max by (job, rule) (last_over_time(kvmha_check_failed[5m])) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the rule {{ $labels.rule }} of the cluster's check fails (run kvmha status)"

      - alert: KvmhaLibvirtAmiss
        expr: max by (job) (last_over_time(kvmha_point_level{point="libvirt"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: a node's libvirt does not answer, or contradicts the cluster (run kvmha status on each node)"

      - alert: KvmhaRedundancyLost
        expr: max by (job, point) (last_over_time(kvmha_point_level{point=~"links|certificates"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the {{ $labels.point }} need attention (run kvmha status)"

      - alert: KvmhaGuestStandsStill
        expr: max by (job, guest) (last_over_time(kvmha_guest_standstill[2m])) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.guest }}: guest is paused, asleep or frozen (run kvmha guest list)"

      - alert: KvmhaGuestDown
        expr: >-
          max by (job, guest) (last_over_time(kvmha_guest_running[2m])) == 0
          and max by (job, guest) (last_over_time(kvmha_guest_wanted[2m])) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.guest }}: guest should run and does not (run kvmha status)"

      - alert: KvmhaGuestBlocked
        expr: max by (job, resource) (ha_cluster_pacemaker_resources{status="blocked"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.resource }}: blocked after a failure, and the cluster leaves it alone (run kvmha status)"

      - alert: KvmhaDoubleRun
        # Between the two halves of a migration Pacemaker shows the guest on both nodes for some seconds. The service
        # kvmha-watch.timer sends an alert of its own.
        expr: max by (job, guest) (kvmha_double_run) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.guest }}: guest runs on two nodes and may destroy its disk: stop one of them now (run kvmha double-run)"

      - alert: KvmhaRecoveryTooSlow
        expr: >-
          max by (job, guest) (last_over_time(kvmha_guest_recovery_seconds{kind="predicted"}[5m]))
          > max by (job, guest) (last_over_time(kvmha_guest_recovery_limit_seconds[5m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.guest }}: would be away for {{ $value | humanizeDuration }} after the loss of its node, longer than its limit (run kvmha rto)"

      - alert: KvmhaRecoveryNotPredicted
        expr: >-
          max by (job, guest) (last_over_time(kvmha_guest_recovery_limit_seconds[5m]))
          unless on (job, guest) last_over_time(kvmha_guest_recovery_seconds{kind="predicted"}[5m])
          and on (job, guest) max by (job, guest) (last_over_time(kvmha_guest_wanted[5m])) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.guest }}: would not come back after the loss of its node, or that is not known (run kvmha rto)"

      - alert: KvmhaBackupOverdue
        expr: >-
          min by (job, guest) (last_over_time(kvmha_backup_age_seconds[5m]))
          > max by (job, guest) (last_over_time(kvmha_backup_limit_seconds[5m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.guest }}: last backup is {{ $value | humanizeDuration }} old, more than twice its interval (run kvmha backup status)"

      - alert: KvmhaBackupMissing
        # A new guest has its first backup within a day.
        expr: >-
          max by (job, guest) (last_over_time(kvmha_backup_limit_seconds[10m]))
          unless on (job, guest) last_over_time(kvmha_backup_age_seconds[10m])
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.guest }}: no backup (run kvmha backup status)"

      - alert: KvmhaBackupNotStarting
        expr: max by (job, guest) (last_over_time(kvmha_backup_proof_passed[5m])) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.guest }}: did not start from its backup (run kvmha backup status)"

      - alert: KvmhaBackupDamaged
        expr: max by (job, repository) (last_over_time(kvmha_backup_damaged[5m])) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.repository }}: backups are damaged (run kvmha backup status)"

      - alert: KvmhaBackupNotVerified
        expr: min by (job, repository) (last_over_time(kvmha_backup_verify_overdue[5m])) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.repository }}: backups were not verified for two weeks (run kvmha backup status)"

      - alert: KvmhaBackupNotCopied
        expr: min by (job, repository) (last_over_time(kvmha_backup_copy_overdue[5m])) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.repository }}: lacks backups, and its last copy is overdue (run kvmha backup status)"

      - alert: KvmhaReplicaOverdue
        expr: >-
          min by (job, guest) (last_over_time(kvmha_site_replica_age_seconds[5m]))
          > max by (job, guest) (last_over_time(kvmha_site_replica_limit_seconds[5m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.guest }}: replica is {{ $value | humanizeDuration }} old, and so much is lost with its home (run kvmha site status)"

      - alert: KvmhaReplicaMissing
        # The first pull of a guest may take hours. Only a replica that is kept up to date has the value "failed".
        expr: >-
          count by (job, guest) (last_over_time(kvmha_site_replica_failed[10m]))
          unless on (job, guest) last_over_time(kvmha_site_replica_age_seconds[10m])
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.guest }}: no replica (run kvmha site status)"

      - alert: KvmhaSiteEmpty
        expr: max by (job, home) (last_over_time(kvmha_site_replicas[10m])) == 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.home }}: none of its guests has a replica (run kvmha site status)"

      - alert: KvmhaReplicaNotUpdated
        # A pull that meets the removal of old backups fails once.
        expr: min by (job, guest) (last_over_time(kvmha_site_replica_failed[5m])) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.guest }}: pulls do not bring its replica up to date (run kvmha site status)"

      - alert: KvmhaReplicaBlocked
        expr: min by (job, guest) (last_over_time(kvmha_site_replica_blocked[5m])) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.guest }}: replica could not be started at the standby (run kvmha site status)"

      - alert: KvmhaRehearsalFailed
        expr: max by (job, guest) (last_over_time(kvmha_site_rehearsal_passed[5m])) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.guest }}: did not start in its last rehearsal (run kvmha site status)"

      - alert: KvmhaRehearsalOverdue
        expr: min by (job, guest) (last_over_time(kvmha_site_rehearsal_overdue[5m])) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.guest }}: rehearsal is overdue (run kvmha site rehearse {{ $labels.guest }})"

      - alert: KvmhaSitePullFailing
        expr: min by (job, home) (last_over_time(kvmha_site_pull_failed[5m])) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.home }}: its repository does not answer the standby (run kvmha site status)"

      - alert: KvmhaSiteLineTooSlow
        expr: >-
          sum by (job) (max by (job, guest) (last_over_time(kvmha_site_change_bytes_per_second[5m])))
          / max by (job) (last_over_time(kvmha_site_line_bytes_per_second[5m])) > 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the guests' changes need {{ $value | humanizePercentage }} of the link (run kvmha site status)"

      - alert: KvmhaGuestAtBothSites
        expr: max by (job, guest) (kvmha_site_guest_twice) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.guest }}: is active at both sites, and may run twice (run kvmha site status)"

      - alert: KvmhaGuestAtOneSite
        expr: max by (job, guest) (last_over_time(kvmha_site_guest_at_one_site[5m])) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.guest }}: runs at the standby site, and its home site lacks its newest backups (run kvmha site status)"

      - alert: KvmhaStandbyUnanswered
        expr: max by (job, standby) (last_over_time(kvmha_site_unanswered[5m])) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.standby }}: does not tell the home which guests it has taken (run kvmha site watch)"

      - alert: KvmhaSwitchUnfinished
        expr: min by (job, guest) (last_over_time(kvmha_site_switch_unfinished[5m])) == 1
        for: 1h
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.guest }}: switch is not finished, and the guest may run at neither site (run kvmha site status)"

      - alert: KvmhaSiteBackupFailing
        expr: min by (job, guest) (last_over_time(kvmha_site_backup_failed[5m])) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.guest }}: runs at the standby, and its backups fail there (run kvmha site status)"

      - alert: KvmhaSiteUnreadable
        expr: min by (job) (last_over_time(kvmha_point_level{point="site"}[5m])) == 3
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the records of its replicas cannot be read (run kvmha site status)"

      - alert: KvmhaServerRoomAtRisk
        expr: max by (job) (last_over_time(kvmha_point_level{point="server rooms"}[5m]) == 1)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: after the loss of a server room, guests would stay down (run kvmha status)"

      - alert: KvmhaDrbdNotUpToDate
        # 1 is reduced, 2 is bad, 3 is unknown.
        expr: max by (job, instance) (last_over_time(kvmha_point_level{point=~"disks|drbd here"}[5m]) < 3) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a DRBD resource is not up to date on two nodes (run kvmha drbd status there)"

      - alert: KvmhaDrbdWrongPrimary
        expr: max by (job) (last_over_time(kvmha_point_level{point="drbd roles"}[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: a disk is Primary on a node without its guest (run kvmha status)"

      - alert: KvmhaSplitBrain
        expr: max by (job, resource) (ha_cluster_drbd_split_brain) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.resource }}: split brain, both replicas were written (run kvmha drbd heal {{ $labels.resource }})"

      - alert: KvmhaPoolFilling
        # The limits of these four are those of kvmha status.
        expr: min by (job, pool) (last_over_time(kvmha_pool_full_in_seconds[5m])) < 30 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pool }}: pool will be full in {{ $value | humanizeDuration }} (run kvmha pool list)"

      - alert: KvmhaPoolFillingFast
        expr: min by (job, pool) (last_over_time(kvmha_pool_full_in_seconds[5m])) < 3 * 86400
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.pool }}: pool will be full in {{ $value | humanizeDuration }}, which stops all its guests (run kvmha pool list)"

      - alert: KvmhaPoolLow
        expr: max by (job, pool) (last_over_time(kvmha_pool_used_ratio[5m])) > 0.8
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pool }}: pool is {{ $value | humanizePercentage }} full, and takes no more disks (run kvmha pool list)"

      - alert: KvmhaPoolNearlyFull
        expr: max by (job, pool) (last_over_time(kvmha_pool_used_ratio[5m])) >= 0.95
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.pool }}: pool is {{ $value | humanizePercentage }} full, and a full pool stops all its guests (run kvmha pool list)"

      - alert: KvmhaPoolNotWell
        # Whatever is not about room: no new sample, a server that hangs, a missing replica, the health of Ceph.
        expr: >-
          max by (job, pool) (last_over_time(kvmha_pool_level[5m])) > 0
          unless on (job, pool) last_over_time(kvmha_pool_used_ratio[5m]) > 0.8
          unless on (job, pool) last_over_time(kvmha_pool_full_in_seconds[5m]) < 30 * 86400
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pool }}: pool is not well, or a node cannot measure it (run kvmha status on each node)"

      - alert: KvmhaExporterDown
        expr: >-
          max by (job, node) (ha_cluster_pacemaker_nodes{type="member",status="online"}) == 1
          unless on (job, node) kvmha_exporter_info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }}: node is online and its exporter does not answer (run systemctl status kvmha-exporter there)"

      - alert: KvmhaClusterSilent
        # All other rules need an exporter that answers. A cluster that is taken down for good is named for a day.
        expr: count by (job) (last_over_time(kvmha_exporter_info[1d])) unless on (job) kvmha_exporter_info
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: no node of the cluster answers (run kvmha status on a node)"

      - alert: KvmhaValuesMissing
        expr: >-
          max by (job, instance, collector)
          (max_over_time(ha_cluster_scrape_success{collector=~"corosync|drbd|pacemaker|protection"}[5m])) == 0
          unless on (job, instance) kvmha_pacemaker_running == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: no values of {{ $labels.collector }}, and other alerts need them (run systemctl status kvmha-collector there)"

      - alert: KvmhaTextfileOld
        # node_exporter goes on serving what kvmha metrics --textfile wrote last, whatever has happened since.
        expr: time() - max by (job, instance, file) (node_textfile_mtime_seconds{file=~".*kvmha[^/]*"}) > 900
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.file }} is {{ $value | humanizeDuration }} old, and so are all values of kvmha (run kvmha metrics --textfile {{ $labels.file }} there)"
