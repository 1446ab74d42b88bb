# For promtool test rules: an error of the check, a silent libvirt that only its own node can ask, a paused guest, and a dead link.

rule_files: [../../../packaging/prometheus/alerts.yml]
evaluation_interval: 1m

tests:
  - interval: 1m
    input_series:
      - {series: 'kvmha_check_failed{job="a",instance="n1",rule="fencing-timeout"}', values: '1x40'}
      - {series: 'kvmha_point_level{job="a",instance="n1",point="libvirt"}', values: '0x40'}
      - {series: 'kvmha_point_level{job="a",instance="n2",point="libvirt"}', values: '1x40'}
      - {series: 'kvmha_guest_standstill{job="a",instance="n1",guest="web1"}', values: '1x40'}
      - {series: 'kvmha_guest_standstill{job="a",instance="n1",guest="web2"}', values: '1x5 0x35'}
      - {series: 'kvmha_point_level{job="a",instance="n1",point="links"}', values: '1x40'}
      - {series: 'kvmha_point_level{job="a",instance="n1",point="certificates"}', values: '1x5 stale'}
    alert_rule_test:
      - eval_time: 35m
        alertname: KvmhaRedundancyLost
        exp_alerts:
          - exp_labels: {severity: warning, job: a, point: links}
            exp_annotations: {summary: "a: the links need attention (run kvmha status)"}
      - {eval_time: 10m, alertname: KvmhaCheckFails, exp_alerts: []}
      - eval_time: 35m
        alertname: KvmhaCheckFails
        exp_alerts:
          - exp_labels: {severity: warning, job: a, rule: fencing-timeout}
            exp_annotations: {summary: "a: the rule fencing-timeout of the cluster's check fails (run kvmha status)"}
      - eval_time: 35m
        alertname: KvmhaLibvirtAmiss
        exp_alerts:
          - exp_labels: {severity: warning, job: a}
            exp_annotations: {summary: "a: a node's libvirt does not answer, or contradicts the cluster (run kvmha status on each node)"}
      - eval_time: 35m
        alertname: KvmhaGuestStandsStill
        exp_alerts:
          - exp_labels: {severity: warning, job: a, guest: web1}
            exp_annotations: {summary: "web1: guest is paused, asleep or frozen (run kvmha guest list)"}
