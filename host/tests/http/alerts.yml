# Each alert, with what sets it off: promtool test rules.
rule_files: [../../http/alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'coracle_leader_known{job="coracle",instance="a"}', values: '1 0 0 0 0 0 0 0'}
      - {series: 'coracle_leader_known{job="coracle",instance="b"}', values: '1 1 0 0 0 0 0 0'}
      - {series: 'up{job="coracle",instance="a"}', values: '0x8'}
      - {series: 'coracle_node_answers{job="coracle",instance="a"}', values: '0x8'}
      - {series: 'coracle_condition{job="coracle",instance="a",condition="halted"}', values: '1x8'}
      - {series: 'coracle_warning{job="coracle",instance="a",kind="disk_full"}', values: '1x8'}
      - {series: 'coracle_warning{job="coracle",instance="a",kind="one_copy"}', values: '0x8'}
      - {series: 'coracle_follower_silent_seconds{job="coracle",instance="a",peer="2"}', values: '0+60x8'}
      - {series: 'coracle_follower_lag_entries{job="coracle",instance="a",peer="2"}', values: '20000x8'}
      - {series: 'coracle_term{job="coracle",instance="a"}', values: '1+1x8'}
      - {series: 'coracle_log_uncommitted_bytes{job="coracle",instance="a"}', values: '90x8'}
      - {series: 'coracle_log_capacity_bytes{job="coracle",instance="a"}', values: '100x8'}
      - {series: 'coracle_busy_total{job="coracle",instance="a"}', values: '0+1x8'}
      - {series: 'process_open_fds{job="coracle",instance="a"}', values: '900x8'}
      - {series: 'process_max_fds{job="coracle",instance="a"}', values: '1024x8'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="CoracleClusterDown"}', value: 1}
          - {labels: '{alertname="CoracleNoLeader"}', value: 1}
          - {labels: '{alertname="CoracleNodeDown"}', value: 1}
          - {labels: '{alertname="CoracleNodeStuck"}', value: 1}
          - {labels: '{alertname="CoracleNodeCutOff"}', value: 2}
          - {labels: '{alertname="CoracleDataLost"}', value: 1}
          - {labels: '{alertname="CoracleWarning"}', value: 1}
          - {labels: '{alertname="CoracleFollowerSilent"}', value: 1}
          - {labels: '{alertname="CoracleFollowerBehind"}', value: 1}
          - {labels: '{alertname="CoracleElections"}', value: 1}
          - {labels: '{alertname="CoracleLogFull"}', value: 1}
          - {labels: '{alertname="CoracleClientsRefused"}', value: 1}
          - {labels: '{alertname="CoracleFileDescriptors"}', value: 1}
  - name: all nodes die, or leave service discovery; a cluster with one live node is not down
    interval: 1m
    input_series:
      - {series: 'up{job="coracle-dead",instance="a"}', values: '1 0x20'}
      - {series: 'up{job="coracle-dead",instance="b"}', values: '1 0x20'}
      - {series: 'coracle_node_answers{job="coracle-dead",instance="a"}', values: '1 stale'}
      - {series: 'coracle_leader_known{job="coracle-dead",instance="a"}', values: '1 stale'}
      - {series: 'up{job="coracle-gone",instance="a"}', values: '1 stale'}
      - {series: 'coracle_node_answers{job="coracle-gone",instance="a"}', values: '1 stale'}
      - {series: 'up{job="coracle-never",instance="a"}', values: '0x20'}
      - {series: 'up{job="coracle-alive",instance="a"}', values: '0x20'}
      - {series: 'up{job="coracle-alive",instance="b"}', values: '1x20'}
      - {series: 'coracle_node_answers{job="coracle-alive",instance="b"}', values: '1x20'}
      - {series: 'up{job="other",instance="a"}', values: '0x20'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 15m
        exp_samples:
          - {labels: '{job="coracle-dead"}', value: 1}
          - {labels: '{job="coracle-gone"}', value: 1}
          - {labels: '{job="coracle-never"}', value: 1}
  - name: certificates that expire in 15, 13 and 1 days
    interval: 1m
    input_series:
      - {series: 'coracle_certificate_expiry_timestamp_seconds{instance="a"}', values: '1296000x2'}
      - {series: 'coracle_certificate_expiry_timestamp_seconds{instance="b"}', values: '1123200x2'}
      - {series: 'coracle_certificate_expiry_timestamp_seconds{instance="c"}', values: '86400x2'}
    promql_expr_test:
      - expr: count by (instance, severity) (ALERTS{alertname="CoracleCertificateExpiring",alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{instance="b",severity="warning"}', value: 1}
          - {labels: '{instance="c",severity="warning"}', value: 1}
          - {labels: '{instance="c",severity="critical"}', value: 1}
  - name: a store is full by bytes or by keys
    interval: 1m
    input_series:
      - {series: 'coracle_store_used_bytes{job="bytes"}', values: '90x3'}
      - {series: 'coracle_store_capacity_bytes{job="bytes"}', values: '100x3'}
      - {series: 'coracle_store_keys{job="bytes"}', values: '10x3'}
      - {series: 'coracle_store_keys_limit{job="bytes"}', values: '100x3'}
      - {series: 'coracle_store_used_bytes{job="keys"}', values: '10x3'}
      - {series: 'coracle_store_capacity_bytes{job="keys"}', values: '100x3'}
      - {series: 'coracle_store_keys{job="keys"}', values: '90x3'}
      - {series: 'coracle_store_keys_limit{job="keys"}', values: '100x3'}
      - {series: 'coracle_store_used_bytes{job="neither"}', values: '70x3'}
      - {series: 'coracle_store_capacity_bytes{job="neither"}', values: '100x3'}
      - {series: 'coracle_store_keys{job="neither"}', values: '70x3'}
      - {series: 'coracle_store_keys_limit{job="neither"}', values: '100x3'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="CoracleStoreFull",alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{job="bytes"}', value: 1}
          - {labels: '{job="keys"}', value: 1}
  - name: services that are well, down, in maintenance, and restless
    interval: 1m
    input_series:
      - {series: 'coracle_service_running{job="coracle",service="well"}', values: '1x8'}
      - {series: 'coracle_service_maintenance{job="coracle",service="well"}', values: '0x8'}
      - {series: 'coracle_service_standbys{job="coracle",service="well"}', values: '1x8'}
      - {series: 'coracle_service_recent_failovers{job="coracle",service="well"}', values: '2x8'}
      - {series: 'coracle_service_warnings{job="coracle",service="well"}', values: '0x8'}
      - {series: 'coracle_service_failing{job="coracle",service="well"}', values: '0x8'}
      - {series: 'coracle_service_running{job="coracle",service="down"}', values: '0x8'}
      - {series: 'coracle_service_maintenance{job="coracle",service="down"}', values: '0x8'}
      - {series: 'coracle_service_standbys{job="coracle",service="down"}', values: '0x8'}
      - {series: 'coracle_service_recent_failovers{job="coracle",service="down"}', values: '0x8'}
      - {series: 'coracle_service_warnings{job="coracle",service="down"}', values: '0x8'}
      - {series: 'coracle_service_failing{job="coracle",service="down"}', values: '0x8'}
      - {series: 'coracle_service_running{job="coracle",service="paused"}', values: '0x8'}
      - {series: 'coracle_service_maintenance{job="coracle",service="paused"}', values: '1x8'}
      - {series: 'coracle_service_standbys{job="coracle",service="paused"}', values: '0x8'}
      - {series: 'coracle_service_recent_failovers{job="coracle",service="paused"}', values: '0x8'}
      - {series: 'coracle_service_warnings{job="coracle",service="paused"}', values: '0x8'}
      - {series: 'coracle_service_failing{job="coracle",service="paused"}', values: '1x8'}
      - {series: 'coracle_service_running{job="coracle",service="restless"}', values: '1x8'}
      - {series: 'coracle_service_maintenance{job="coracle",service="restless"}', values: '0x8'}
      - {series: 'coracle_service_standbys{job="coracle",service="restless"}', values: '1x8'}
      - {series: 'coracle_service_recent_failovers{job="coracle",service="restless"}', values: '3x8'}
      - {series: 'coracle_service_warnings{job="coracle",service="restless"}', values: '1x8'}
      - {series: 'coracle_service_failing{job="coracle",service="restless"}', values: '0x8'}
    promql_expr_test:
      - expr: count by (alertname, service) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="CoracleServiceDown",service="down"}', value: 1}
          - {labels: '{alertname="CoracleServiceNoStandby",service="down"}', value: 1}
          - {labels: '{alertname="CoracleServiceRestless",service="restless"}', value: 1}
          - {labels: '{alertname="CoracleServiceWarning",service="restless"}', value: 1}
