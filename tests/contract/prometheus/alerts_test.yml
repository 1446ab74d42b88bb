# For promtool test rules: a cluster of two nodes, in which one thing after the other goes wrong.

rule_files: [../../../packaging/prometheus/alerts.yml]
evaluation_interval: 10s

tests:
  # n2 loses its power: its own exporter is gone, and n1 says that it is offline.
  - interval: 10s
    input_series:
      - {series: 'ha_cluster_corosync_quorate{job="c",instance="a"}', values: '1x60'}
      - {series: 'ha_cluster_corosync_quorate{job="c",instance="b"}', values: '1x5 stale'}
      - {series: 'ha_cluster_pacemaker_nodes{job="c",instance="a",node="n1",type="member",status="online"}', values: '1x60'}
      - {series: 'ha_cluster_pacemaker_nodes{job="c",instance="a",node="n2",type="member",status="online"}', values: '1x6 0x54'}
      - {series: 'ha_cluster_pacemaker_nodes{job="c",instance="b",node="n1",type="member",status="online"}', values: '1x5 stale'}
      - {series: 'ha_cluster_pacemaker_nodes{job="c",instance="b",node="n2",type="member",status="online"}', values: '1x5 stale'}
      - {series: 'kvmha_exporter_info{job="c",instance="a",node="n1",version="1"}', values: '1x60'}
      - {series: 'kvmha_exporter_info{job="c",instance="b",node="n2",version="1"}', values: '1x5 stale'}
    alert_rule_test:
      - {eval_time: 50s, alertname: KvmhaNodeLost, exp_alerts: []}
      - eval_time: 90s
        alertname: KvmhaNodeLost
        exp_alerts:
          - exp_labels: {severity: critical, job: c, node: n2}
            exp_annotations: {summary: "n2: node is offline (run kvmha status on another node)"}
      # A node that is off has no exporter to miss.
      - {eval_time: 9m, alertname: KvmhaExporterDown, exp_alerts: []}

  # n2 was fenced and is back before it is missed; n1 was fenced long ago.
  - interval: 1m
    input_series:
      - {series: 'kvmha_power_cycle_age_seconds{job="c",instance="a",node="n1"}', values: '5000+60x20'}
      - {series: 'kvmha_power_cycle_age_seconds{job="c",instance="a",node="n2"}', values: '90000 40+60x20'}
    alert_rule_test:
      - eval_time: 1m
        alertname: KvmhaNodeFenced
        exp_alerts:
          - exp_labels: {severity: warning, job: c, node: n2}
            exp_annotations: {summary: "n2: node was fenced 40s ago (run kvmha log --since 1h)"}
      - {eval_time: 20m, alertname: KvmhaNodeFenced, exp_alerts: []}

  # n2 is cut off and says that n1 is offline: it has no quorum, and is not believed.
  - interval: 10s
    input_series:
      - {series: 'ha_cluster_corosync_quorate{job="c",instance="a"}', values: '1x60'}
      - {series: 'ha_cluster_corosync_quorate{job="c",instance="b"}', values: '0x60'}
      - {series: 'ha_cluster_pacemaker_nodes{job="c",instance="a",node="n1",type="member",status="online"}', values: '1x60'}
      - {series: 'ha_cluster_pacemaker_nodes{job="c",instance="b",node="n1",type="member",status="online"}', values: '0x60'}
    alert_rule_test:
      - {eval_time: 5m, alertname: KvmhaNodeLost, exp_alerts: []}
      - {eval_time: 5m, alertname: KvmhaNoQuorum, exp_alerts: []}

  # The exporter of n2 ends while n2 is online; Pacemaker ends on n1.
  - interval: 10s
    input_series:
      - {series: 'ha_cluster_pacemaker_nodes{job="c",instance="a",node="n2",type="member",status="online"}', values: '1x90'}
      - {series: 'kvmha_exporter_info{job="c",instance="b",node="n2",version="1"}', values: '1x6 stale'}
      - {series: 'kvmha_pacemaker_running{job="c",instance="a",node="n1"}', values: '1x6 0x80'}
    alert_rule_test:
      - {eval_time: 1m, alertname: KvmhaExporterDown, exp_alerts: []}
      - eval_time: 10m
        alertname: KvmhaExporterDown
        exp_alerts:
          - exp_labels: {severity: warning, job: c, node: n2}
            exp_annotations:
              summary: "n2: node is online and its exporter does not answer (run systemctl status kvmha-exporter there)"
      - eval_time: 10m
        alertname: KvmhaPacemakerStopped
        exp_alerts:
          - exp_labels: {severity: warning, job: c, node: n1}
            exp_annotations: {summary: "n1: Pacemaker does not run (run systemctl status pacemaker there)"}

  # A guest moves, and Pacemaker shows it on both nodes for a moment.
  - interval: 10s
    input_series:
      - {series: 'kvmha_double_run{job="c",instance="a",guest="web1"}', values: '0x3 1x1 0x10'}
    alert_rule_test:
      - {eval_time: 40s, alertname: KvmhaDoubleRun, exp_alerts: []}
      - {eval_time: 60s, alertname: KvmhaDoubleRun, exp_alerts: []}

  # Both nodes lose their power at one time, and nobody is left to say so.
  - interval: 10s
    input_series:
      - {series: 'kvmha_exporter_info{job="c",instance="a",node="n1",version="1"}', values: '1x30 stale'}
      - {series: 'kvmha_exporter_info{job="c",instance="b",node="n2",version="1"}', values: '1x6 stale'}
    alert_rule_test:
      - {eval_time: 5m, alertname: KvmhaClusterSilent, exp_alerts: []}
      - eval_time: 8m
        alertname: KvmhaClusterSilent
        exp_alerts:
          - exp_labels: {severity: critical, job: c}
            exp_annotations: {summary: "c: no node of the cluster answers (run kvmha status on a node)"}

  # The scheduler never answers in time on a; now and then on b; on c Pacemaker is stopped, which has its own alert.
  - interval: 1m
    input_series:
      - {series: 'ha_cluster_scrape_success{job="c",instance="a",collector="protection"}', values: '0x30'}
      - {series: 'ha_cluster_scrape_success{job="c",instance="a",collector="libvirt"}', values: '0x30'}
      - {series: 'ha_cluster_scrape_success{job="c",instance="b",collector="protection"}', values: '0 0 1 0 0 1 0 0 1 0 0 1 0 0 1 0 0 1 0 0 1'}
      - {series: 'ha_cluster_scrape_success{job="c",instance="c",collector="pacemaker"}', values: '0x30'}
      - {series: 'kvmha_pacemaker_running{job="c",instance="a",node="n1"}', values: '1x30'}
      - {series: 'kvmha_pacemaker_running{job="c",instance="c",node="n3"}', values: '0x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: KvmhaValuesMissing
        exp_alerts:
          - exp_labels: {severity: warning, job: c, instance: a, collector: protection}
            exp_annotations:
              summary: "a: no values of protection, and other alerts need them (run systemctl status kvmha-collector there)"

  # A textfile that cron no longer writes on a, and does on b; times are seconds since the test began.
  - interval: 1m
    input_series:
      - {series: 'node_textfile_mtime_seconds{job="c",instance="a",file="/prom/kvmha.prom"}', values: '0x30'}
      - {series: 'node_textfile_mtime_seconds{job="c",instance="b",file="/prom/kvmha.prom"}', values: '0+60x30'}
      - {series: 'node_textfile_mtime_seconds{job="c",instance="b",file="/prom/apt.prom"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 15m, alertname: KvmhaTextfileOld, exp_alerts: []}
      - eval_time: 20m
        alertname: KvmhaTextfileOld
        exp_alerts:
          - exp_labels: {severity: warning, job: c, instance: a, file: /prom/kvmha.prom}
            exp_annotations:
              summary: "a: /prom/kvmha.prom is 20m 0s old, and so are all values of kvmha (run kvmha metrics --textfile /prom/kvmha.prom there)"

  # All four have a limit. web1 has a prediction, web2 has none, web3 is off on purpose, and web4 had none for a while.
  - interval: 1m
    input_series:
      - {series: 'kvmha_guest_recovery_limit_seconds{job="c",instance="a",guest="web1"}', values: '60x30'}
      - {series: 'kvmha_guest_recovery_limit_seconds{job="c",instance="a",guest="web2"}', values: '60x30'}
      - {series: 'kvmha_guest_recovery_limit_seconds{job="c",instance="a",guest="web3"}', values: '60x30'}
      - {series: 'kvmha_guest_recovery_limit_seconds{job="c",instance="a",guest="web4"}', values: '60x30'}
      - {series: 'kvmha_guest_recovery_seconds{job="c",instance="a",guest="web1",kind="predicted"}', values: '30x30'}
      - {series: 'kvmha_guest_recovery_seconds{job="c",instance="a",guest="web2",kind="measured"}', values: '30x30'}
      - {series: 'kvmha_guest_recovery_seconds{job="c",instance="a",guest="web4",kind="predicted"}', values: '_x12 30x18'}
      - {series: 'kvmha_guest_wanted{job="c",instance="a",guest="web1"}', values: '1x30'}
      - {series: 'kvmha_guest_wanted{job="c",instance="a",guest="web2"}', values: '1x30'}
      - {series: 'kvmha_guest_wanted{job="c",instance="a",guest="web3"}', values: '0x30'}
      - {series: 'kvmha_guest_wanted{job="c",instance="a",guest="web4"}', values: '1x30'}
    alert_rule_test:
      - {eval_time: 9m, alertname: KvmhaRecoveryNotPredicted, exp_alerts: []}
      - eval_time: 20m
        alertname: KvmhaRecoveryNotPredicted
        exp_alerts:
          - exp_labels: {severity: warning, job: c, guest: web2}
            exp_annotations:
              summary: "web2: would not come back after the loss of its node, or that is not known (run kvmha rto)"

  # fast fills slowly, wild fast, nas is over its limit, thin nearly full; idle is well, and b cannot measure ceph.
  - interval: 1m
    input_series:
      - {series: 'kvmha_pool_full_in_seconds{job="c",instance="a",pool="fast"}', values: '2678400x9 1728000x80'}
      - {series: 'kvmha_pool_full_in_seconds{job="c",instance="b",pool="fast"}', values: '2678400x90'}
      - {series: 'kvmha_pool_level{job="c",instance="a",pool="fast"}', values: '0x9 1x80'}
      - {series: 'kvmha_pool_full_in_seconds{job="c",instance="a",pool="wild"}', values: '9000000x79 7200x10'}
      - {series: 'kvmha_pool_used_ratio{job="c",instance="a",pool="nas"}', values: '0.8x9 0.83x80'}
      - {series: 'kvmha_pool_level{job="c",instance="a",pool="nas"}', values: '0x9 1x80'}
      - {series: 'kvmha_pool_used_ratio{job="c",instance="a",pool="thin"}', values: '0.5x79 0.95x10'}
      - {series: 'kvmha_pool_used_ratio{job="c",instance="a",pool="idle"}', values: '0.3x90'}
      - {series: 'kvmha_pool_level{job="c",instance="a",pool="idle"}', values: '0x90'}
      - {series: 'kvmha_pool_level{job="c",instance="a",pool="ceph"}', values: '0x90'}
      - {series: 'kvmha_pool_level{job="c",instance="b",pool="ceph"}', values: '0x19 3x70'}
    alert_rule_test:
      - {eval_time: 65m, alertname: KvmhaPoolFilling, exp_alerts: []}
      - eval_time: 75m
        alertname: KvmhaPoolFilling
        exp_alerts:
          - exp_labels: {severity: warning, job: c, pool: fast}
            exp_annotations: {summary: "fast: pool will be full in 20d 0h 0m 0s (run kvmha pool list)"}
      - {eval_time: 79m, alertname: KvmhaPoolFillingFast, exp_alerts: []}
      - eval_time: 80m
        alertname: KvmhaPoolFillingFast
        exp_alerts:
          - exp_labels: {severity: critical, job: c, pool: wild}
            exp_annotations: {summary: "wild: pool will be full in 2h 0m 0s, which stops all its guests (run kvmha pool list)"}
      - {eval_time: 20m, alertname: KvmhaPoolLow, exp_alerts: []}
      - eval_time: 30m
        alertname: KvmhaPoolLow
        exp_alerts:
          - exp_labels: {severity: warning, job: c, pool: nas}
            exp_annotations: {summary: "nas: pool is 83% full, and takes no more disks (run kvmha pool list)"}
      - {eval_time: 79m, alertname: KvmhaPoolNearlyFull, exp_alerts: []}
      - eval_time: 80m
        alertname: KvmhaPoolNearlyFull
        exp_alerts:
          - exp_labels: {severity: critical, job: c, pool: thin}
            exp_annotations: {summary: "thin: pool is 95% full, and a full pool stops all its guests (run kvmha pool list)"}
      - {eval_time: 45m, alertname: KvmhaPoolNotWell, exp_alerts: []}
      - eval_time: 60m
        alertname: KvmhaPoolNotWell
        exp_alerts:
          - exp_labels: {severity: warning, job: c, pool: ceph}
            exp_annotations: {summary: "ceph: pool is not well, or a node cannot measure it (run kvmha status on each node)"}
