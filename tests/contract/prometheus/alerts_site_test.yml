# For promtool test rules: a standby at which each guest but "well" has a fault of its own; and server rooms.

rule_files: [../../../packaging/prometheus/alerts.yml]
evaluation_interval: 5m

tests:
  - interval: 5m
    input_series:
      - {series: 'kvmha_site_replica_age_seconds{job="b",instance="b1",guest="well"}', values: '600x300'}
      - {series: 'kvmha_site_replica_limit_seconds{job="b",instance="b1",guest="well"}', values: '2100x300'}
      - {series: 'kvmha_site_replica_failed{job="b",instance="b1",guest="well"}', values: '0x300'}
      - {series: 'kvmha_site_replica_blocked{job="b",instance="b1",guest="well"}', values: '0x300'}
      - {series: 'kvmha_site_rehearsal_passed{job="b",instance="b1",guest="well"}', values: '1x300'}
      - {series: 'kvmha_site_rehearsal_overdue{job="b",instance="b1",guest="well"}', values: '0x300'}
      - {series: 'kvmha_site_switch_unfinished{job="b",instance="b1",guest="well"}', values: '0x300'}
      - {series: 'kvmha_site_change_bytes_per_second{job="b",instance="b1",guest="well"}', values: '600x300'}
      - {series: 'kvmha_site_replica_age_seconds{job="b",instance="b1",guest="old"}', values: '7200x300'}
      - {series: 'kvmha_site_replica_limit_seconds{job="b",instance="b1",guest="old"}', values: '2100x300'}
      - {series: 'kvmha_site_replica_failed{job="b",instance="b1",guest="old"}', values: '1x300'}
      - {series: 'kvmha_site_change_bytes_per_second{job="b",instance="b1",guest="old"}', values: '600x300'}
      - {series: 'kvmha_site_replica_age_seconds{job="b",instance="b1",guest="stopped"}', values: '900000x300'}
      - {series: 'kvmha_site_replica_failed{job="b",instance="b1",guest="new"}', values: '0x300'}
      - {series: 'kvmha_site_replica_blocked{job="b",instance="b1",guest="blocked"}', values: '1x300'}
      - {series: 'kvmha_site_rehearsal_passed{job="b",instance="b1",guest="failed"}', values: '0x300'}
      - {series: 'kvmha_site_rehearsal_overdue{job="b",instance="b1",guest="untried"}', values: '1x300'}
      - {series: 'kvmha_site_switch_unfinished{job="b",instance="b1",guest="half"}', values: '1x300'}
      - {series: 'kvmha_site_backup_failed{job="b",instance="b1",guest="here"}', values: '1x300'}
      - {series: 'kvmha_site_pull_failed{job="b",instance="b1",home="a"}', values: '1x300'}
      - {series: 'kvmha_site_line_bytes_per_second{job="b",instance="b1",home="a"}', values: '1000x300'}
      - {series: 'kvmha_site_replicas{job="b",instance="b1",home="a"}', values: '8x300'}
      - {series: 'kvmha_site_guest_twice{job="b",instance="b1",guest="two"}', values: '1x300'}
      - {series: 'kvmha_site_guest_at_one_site{job="b",instance="b1",guest="here"}', values: '1x300'}
      - {series: 'kvmha_site_unanswered{job="a",instance="a1",standby="b"}', values: '1x300'}
    alert_rule_test:
      - eval_time: 0m
        alertname: KvmhaGuestAtBothSites
        exp_alerts:
          - exp_labels: {severity: critical, job: b, guest: two}
            exp_annotations:
              summary: "two: is active at both sites, and may run twice (run kvmha site status)"
      - eval_time: 15m
        alertname: KvmhaGuestAtOneSite
        exp_alerts:
          - exp_labels: {severity: warning, job: b, guest: here}
            exp_annotations:
              summary: "here: runs at the standby site, and its home site lacks its newest backups (run kvmha site status)"
      - eval_time: 15m
        alertname: KvmhaStandbyUnanswered
        exp_alerts:
          - exp_labels: {severity: warning, job: a, standby: b}
            exp_annotations:
              summary: "b: does not tell the home which guests it has taken (run kvmha site watch)"
      - eval_time: 65m
        alertname: KvmhaSiteBackupFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: b, guest: here}
            exp_annotations:
              summary: "here: runs at the standby, and its backups fail there (run kvmha site status)"
      - eval_time: 15m
        alertname: KvmhaReplicaOverdue
        exp_alerts:
          - exp_labels: {severity: warning, job: b, guest: old}
            exp_annotations:
              summary: "old: replica is 2h 0m 0s old, and so much is lost with its home (run kvmha site status)"
      - {eval_time: 23h, alertname: KvmhaReplicaMissing, exp_alerts: []}
      - eval_time: 25h
        alertname: KvmhaReplicaMissing
        exp_alerts:
          - exp_labels: {severity: warning, job: b, guest: new}
            exp_annotations:
              summary: "new: no replica (run kvmha site status)"
      - {eval_time: 25h, alertname: KvmhaSiteEmpty, exp_alerts: []}
      - {eval_time: 55m, alertname: KvmhaReplicaNotUpdated, exp_alerts: []}
      - eval_time: 65m
        alertname: KvmhaReplicaNotUpdated
        exp_alerts:
          - exp_labels: {severity: warning, job: b, guest: old}
            exp_annotations:
              summary: "old: pulls do not bring its replica up to date (run kvmha site status)"
      - eval_time: 15m
        alertname: KvmhaReplicaBlocked
        exp_alerts:
          - exp_labels: {severity: warning, job: b, guest: blocked}
            exp_annotations:
              summary: "blocked: replica could not be started at the standby (run kvmha site status)"
      - eval_time: 15m
        alertname: KvmhaRehearsalFailed
        exp_alerts:
          - exp_labels: {severity: warning, job: b, guest: failed}
            exp_annotations:
              summary: "failed: did not start in its last rehearsal (run kvmha site status)"
      - eval_time: 65m
        alertname: KvmhaRehearsalOverdue
        exp_alerts:
          - exp_labels: {severity: warning, job: b, guest: untried}
            exp_annotations:
              summary: "untried: rehearsal is overdue (run kvmha site rehearse untried)"
      - {eval_time: 25m, alertname: KvmhaSitePullFailing, exp_alerts: []}
      - eval_time: 35m
        alertname: KvmhaSitePullFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: b, home: a}
            exp_annotations:
              summary: "a: its repository does not answer the standby (run kvmha site status)"
      - eval_time: 65m
        alertname: KvmhaSiteLineTooSlow
        exp_alerts:
          - exp_labels: {severity: warning, job: b}
            exp_annotations:
              summary: "b: the guests' changes need 120% of the link (run kvmha site status)"
      - {eval_time: 55m, alertname: KvmhaSwitchUnfinished, exp_alerts: []}
      - eval_time: 65m
        alertname: KvmhaSwitchUnfinished
        exp_alerts:
          - exp_labels: {severity: critical, job: b, guest: half}
            exp_annotations:
              summary: "half: switch is not finished, and the guest may run at neither site (run kvmha site status)"

  # Two nodes tell of the same changes, which count once.
  - interval: 5m
    input_series:
      - {series: 'kvmha_site_change_bytes_per_second{job="b",instance="b1",guest="well"}', values: '600x300'}
      - {series: 'kvmha_site_change_bytes_per_second{job="b",instance="b2",guest="well"}', values: '600x300'}
      - {series: 'kvmha_site_line_bytes_per_second{job="b",instance="b1",home="a"}', values: '1000x300'}
      - {series: 'kvmha_point_level{job="b",instance="b1",point="site"}', values: '2x300'}
      - {series: 'kvmha_point_level{job="b",instance="b1",point="server rooms"}', values: '0x300'}
    alert_rule_test:
      - {eval_time: 2h, alertname: KvmhaSiteLineTooSlow, exp_alerts: []}
      - {eval_time: 2h, alertname: KvmhaSiteUnreadable, exp_alerts: []}
      - {eval_time: 2h, alertname: KvmhaServerRoomAtRisk, exp_alerts: []}

  - interval: 5m
    input_series:
      - {series: 'kvmha_site_replicas{job="b",instance="b1",home="a"}', values: '0x300'}
      - {series: 'kvmha_point_level{job="b",instance="b1",point="site"}', values: '3x300'}
      - {series: 'kvmha_point_level{job="b",instance="b1",point="server rooms"}', values: '1x300'}
    alert_rule_test:
      - eval_time: 25h
        alertname: KvmhaSiteEmpty
        exp_alerts:
          - exp_labels: {severity: warning, job: b, home: a}
            exp_annotations:
              summary: "a: none of its guests has a replica (run kvmha site status)"
      - eval_time: 15m
        alertname: KvmhaSiteUnreadable
        exp_alerts:
          - exp_labels: {severity: warning, job: b}
            exp_annotations:
              summary: "b: the records of its replicas cannot be read (run kvmha site status)"
      - eval_time: 65m
        alertname: KvmhaServerRoomAtRisk
        exp_alerts:
          - exp_labels: {severity: warning, job: b}
            exp_annotations:
              summary: "b: after the loss of a server room, guests would stay down (run kvmha status)"
