# For promtool test rules: a UPS with mains, one that tests itself, one on battery, and one that a node cannot reach.

rule_files: [../../../packaging/prometheus/alerts.yml]
evaluation_interval: 15s

tests:
  - interval: 15s
    input_series:
      - {series: 'kvmha_ups_on_battery{job="a",instance="n1",ups="mains@nas"}', values: '0x40'}
      - {series: 'kvmha_ups_on_battery{job="a",instance="n2",ups="test@nas"}', values: '0x22 1 1 0x16'}
      - {series: 'kvmha_ups_on_battery{job="a",instance="n3",ups="battery@nas"}', values: '0x20 1x20'}
      - {series: 'kvmha_ups_up{job="a",instance="n1",ups="mains@nas"}', values: '1x40'}
      - {series: 'kvmha_ups_up{job="a",instance="n2",ups="far@nas"}', values: '1x40'}
      - {series: 'kvmha_ups_up{job="a",instance="n3",ups="far@nas"}', values: '0x40'}
    alert_rule_test:
      - eval_time: 6m
        alertname: KvmhaUpsOnBattery
        exp_alerts:
          - exp_labels: {severity: critical, job: a, ups: battery@nas}
            exp_annotations:
              summary: "battery@nas: on battery, and its nodes shut down when that is low (run kvmha status)"
      - eval_time: 6m
        alertname: KvmhaUpsSilent
        exp_alerts:
          - exp_labels: {severity: warning, job: a, ups: far@nas}
            exp_annotations:
              summary: "far@nas: does not answer, so its nodes would not shut down in time (run kvmha status)"
