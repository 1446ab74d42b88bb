# For promtool test rules: what takes minutes to a day until people hear of it.

rule_files: [../../../packaging/prometheus/alerts.yml]
evaluation_interval: 5m

tests:
  # A cluster in which everything is wrong for 25 hours.
  - interval: 5m
    input_series:
      - {series: 'ha_cluster_corosync_quorate{job="c",instance="a"}', values: '0x300'}
      - {series: 'ha_cluster_pacemaker_stonith_enabled{job="c",instance="a"}', values: '0x300'}
      - {series: 'kvmha_fence_path_proven{job="c",instance="a",node="n2",device="bmc2",from_node="n1"}', values: '0x100 _ 0x199'}
      - {series: 'kvmha_point_level{job="c",instance="a",point="room"}', values: '2x300'}
      - {series: 'kvmha_point_level{job="c",instance="a",point="drbd here"}', values: '1x300'}
      - {series: 'kvmha_point_level{job="c",instance="b",point="drbd here"}', values: '3x300'}
      - {series: 'kvmha_point_level{job="c",instance="a",point="drbd roles"}', values: '1x300'}
      - {series: 'kvmha_guest_running{job="c",instance="a",guest="web1"}', values: '0x300'}
      - {series: 'kvmha_guest_wanted{job="c",instance="a",guest="web1"}', values: '1x300'}
      # This one is off on purpose.
      - {series: 'kvmha_guest_running{job="c",instance="a",guest="web2"}', values: '0x300'}
      - {series: 'kvmha_guest_wanted{job="c",instance="a",guest="web2"}', values: '0x300'}
      - {series: 'ha_cluster_pacemaker_resources{job="c",instance="a",resource="web3",status="blocked"}', values: '1x300'}
      - {series: 'kvmha_double_run{job="c",instance="a",guest="web4"}', values: '1x300'}
      - {series: 'kvmha_guest_recovery_seconds{job="c",instance="a",guest="web5",kind="predicted"}', values: '90x300'}
      - {series: 'kvmha_guest_recovery_limit_seconds{job="c",instance="a",guest="web5"}', values: '60x300'}
      - {series: 'ha_cluster_drbd_split_brain{job="c",instance="a",resource="r0",volume="0"}', values: '1x300'}
      - {series: 'kvmha_backup_age_seconds{job="c",instance="a",guest="web6"}', values: '180000x300'}
      - {series: 'kvmha_backup_limit_seconds{job="c",instance="a",guest="web6"}', values: '172800x300'}
      - {series: 'kvmha_backup_limit_seconds{job="c",instance="a",guest="web7"}', values: '172800x300'}
      # This one does not run, and its disks do not change.
      - {series: 'kvmha_backup_age_seconds{job="c",instance="a",guest="web8"}', values: '180000x300'}
      - {series: 'kvmha_backup_proof_passed{job="c",instance="a",guest="web8"}', values: '0x300'}
      - {series: 'kvmha_backup_damaged{job="c",instance="a",repository="repository"}', values: '1x300'}
      - {series: 'kvmha_backup_damaged{job="c",instance="a",repository="offsite"}', values: '0x300'}
      - {series: 'kvmha_backup_verify_overdue{job="c",instance="a",repository="offsite"}', values: '1x300'}
      - {series: 'kvmha_backup_copy_overdue{job="c",instance="a",repository="offsite"}', values: '1x300'}
      - {series: 'kvmha_point_level{job="c",instance="a",point="management"}', values: '2x300'}
    alert_rule_test:
      - {eval_time: 15m, alertname: KvmhaGuestsUnmanaged, exp_alerts: []}
      - eval_time: 2h
        alertname: KvmhaGuestsUnmanaged
        exp_alerts:
          - exp_labels: {severity: warning, job: c}
            exp_annotations: {summary: "c: guests are not watched and not recovered, as in maintenance (run kvmha status)"}
      - eval_time: 15m
        alertname: KvmhaBackupDamaged
        exp_alerts:
          - exp_labels: {severity: critical, job: c, repository: repository}
            exp_annotations: {summary: "repository: backups are damaged (run kvmha backup status)"}
      - eval_time: 2h
        alertname: KvmhaBackupNotVerified
        exp_alerts:
          - exp_labels: {severity: warning, job: c, repository: offsite}
            exp_annotations: {summary: "offsite: backups were not verified for two weeks (run kvmha backup status)"}
      - {eval_time: 15m, alertname: KvmhaBackupNotCopied, exp_alerts: []}
      - eval_time: 2h
        alertname: KvmhaBackupNotCopied
        exp_alerts:
          - exp_labels: {severity: warning, job: c, repository: offsite}
            exp_annotations: {summary: "offsite: lacks backups, and its last copy is overdue (run kvmha backup status)"}
      - {eval_time: 5m, alertname: KvmhaBackupOverdue, exp_alerts: []}
      - eval_time: 15m
        alertname: KvmhaBackupOverdue
        exp_alerts:
          - exp_labels: {severity: warning, job: c, guest: web6}
            exp_annotations:
              summary: "web6: last backup is 2d 2h 0m 0s old, more than twice its interval (run kvmha backup status)"
      - {eval_time: 23h, alertname: KvmhaBackupMissing, exp_alerts: []}
      - eval_time: 25h
        alertname: KvmhaBackupMissing
        exp_alerts:
          - exp_labels: {severity: warning, job: c, guest: web7}
            exp_annotations: {summary: "web7: no backup (run kvmha backup status)"}
      - eval_time: 15m
        alertname: KvmhaBackupNotStarting
        exp_alerts:
          - exp_labels: {severity: warning, job: c, guest: web8}
            exp_annotations: {summary: "web8: did not start from its backup (run kvmha backup status)"}
      - eval_time: 25h
        alertname: KvmhaNoQuorum
        exp_alerts:
          - exp_labels: {severity: critical, job: c}
            exp_annotations: {summary: "c: no quorum, so no guest is started (run kvmha quorum on a node)"}
      - eval_time: 25h
        alertname: KvmhaFencingOff
        exp_alerts:
          - exp_labels: {severity: critical, job: c}
            exp_annotations:
              summary: "c: fencing is off, and a guest of a lost node may run twice (run kvmha cluster check)"
      - {eval_time: 23h, alertname: KvmhaFencingUnproven, exp_alerts: []}
      - eval_time: 25h
        alertname: KvmhaFencingUnproven
        exp_alerts:
          - exp_labels: {severity: warning, job: c, node: n2, device: bmc2, from_node: n1}
            exp_annotations:
              summary: "n2: not proven for three days that n1 can fence it by bmc2 (run kvmha fence prove)"
      - {eval_time: 9m, alertname: KvmhaNoRoomForLoss, exp_alerts: []}
      - eval_time: 15m
        alertname: KvmhaNoRoomForLoss
        exp_alerts:
          - exp_labels: {severity: warning, job: c}
            exp_annotations: {summary: "c: after the loss of a node, guests would stay down (run kvmha status)"}
      - eval_time: 5m
        alertname: KvmhaGuestDown
        exp_alerts:
          - exp_labels: {severity: critical, job: c, guest: web1}
            exp_annotations: {summary: "web1: guest should run and does not (run kvmha status)"}
      - eval_time: 5m
        alertname: KvmhaGuestBlocked
        exp_alerts:
          - exp_labels: {severity: critical, job: c, resource: web3}
            exp_annotations:
              summary: "web3: blocked after a failure, and the cluster leaves it alone (run kvmha status)"
      - eval_time: 5m
        alertname: KvmhaDoubleRun
        exp_alerts:
          - exp_labels: {severity: critical, job: c, guest: web4}
            exp_annotations:
              summary: "web4: guest runs on two nodes and may destroy its disk: stop one of them now (run kvmha double-run)"
      - eval_time: 15m
        alertname: KvmhaRecoveryTooSlow
        exp_alerts:
          - exp_labels: {severity: warning, job: c, guest: web5}
            exp_annotations:
              summary: "web5: would be away for 1m 30s after the loss of its node, longer than its limit (run kvmha rto)"
      - {eval_time: 10m, alertname: KvmhaDrbdNotUpToDate, exp_alerts: []}
      - eval_time: 20m
        alertname: KvmhaDrbdNotUpToDate
        exp_alerts:
          - exp_labels: {severity: warning, job: c, instance: a}
            exp_annotations: {summary: "a: a DRBD resource is not up to date on two nodes (run kvmha drbd status there)"}
      - {eval_time: 10m, alertname: KvmhaDrbdWrongPrimary, exp_alerts: []}
      - eval_time: 20m
        alertname: KvmhaDrbdWrongPrimary
        exp_alerts:
          - exp_labels: {severity: warning, job: c}
            exp_annotations: {summary: "c: a disk is Primary on a node without its guest (run kvmha status)"}
      - eval_time: 0m
        alertname: KvmhaSplitBrain
        exp_alerts:
          - exp_labels: {severity: critical, job: c, resource: r0}
            exp_annotations: {summary: "r0: split brain, both replicas were written (run kvmha drbd heal r0)"}
