# Alerts on coracle clusters, each of which has a `job` of its own whose name begins with coracle.
groups:
  - name: coracle
    rules:
      # Dead nodes export nothing. The second operand remembers a job whose targets have left service discovery.
      - alert: CoracleClusterDown
        expr: >
          (group by (job) (up{job=~"coracle.*"}) or group by (job) (last_over_time(coracle_node_answers[1h])))
          unless on (job) coracle_node_answers == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: no node answers"
          description: All nodes are down or stuck, or Prometheus cannot scrape them. Run coracle health.
      - alert: CoracleNoLeader
        expr: max by (job) (coracle_leader_known) == 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: no node knows a leader"
          description: Commands and reads wait. Start the nodes that are missing; more than half must reach each other.
      - alert: CoracleServiceDown
        expr: max by (job, service) (coracle_service_running + coracle_service_maintenance) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: the service {{ $labels.service }} runs nowhere"
          description: coracle service list shows the state of each machine.
      - alert: CoracleServiceNoStandby
        expr: max by (job, service) (coracle_service_standbys + coracle_service_maintenance) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: no machine could take {{ $labels.service }} over"
          description: coracle service list says why each machine is not ready.
      - alert: CoracleServiceRestless
        expr: max by (job, service) (coracle_service_recent_failovers) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.service }} has failed over {{ $value }} times in ten minutes"
          description: coracle service list says why it last moved.
      - alert: CoracleServiceWarning
        expr: >
          max by (job, service)
          (coracle_service_warnings + coracle_service_failing * (1 - coracle_service_maintenance)) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.service }} fails its check, or has a warning"
          description: coracle service list says what is wrong.
      - alert: CoracleNodeDown
        expr: up{job=~"coracle.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be reached"
          description: The process has ended, or its machine or network is gone. The cluster works as long as a majority is up.
      - alert: CoracleNodeStuck
        expr: coracle_node_answers == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs, but does not answer"
          description: Its process answers HTTP, while the node itself takes no datagrams. Look at its log, then restart it.
      - alert: CoracleNodeCutOff
        expr: coracle_leader_known == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has had no leader for a minute"
          description: It reaches no majority. Look at the network between the nodes.
      - alert: CoracleDataLost
        expr: coracle_condition{condition=~"hopeless|halted"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: too many members have lost their data"
          description: The cluster can elect no leader. Stop, keep all directories, and read docs/operate/recovery.md.
      - alert: CoracleWarning
        expr: coracle_warning{kind!="no_leader"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.kind }}"
          description: coracle status says what is wrong, and what the node does about it.
      - alert: CoracleFollowerSilent
        expr: coracle_follower_silent_seconds > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the leader has not heard node {{ $labels.peer }} for over a minute"
          description: One more loss may cost the majority.
      - alert: CoracleFollowerBehind
        expr: coracle_follower_lag_entries > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: node {{ $labels.peer }} is {{ $value }} entries behind"
          description: Its disk or its link is too slow, or drops large datagrams.
      - alert: CoracleElections
        expr: changes(coracle_term[15m]) > 4
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} new terms in 15 minutes"
          description: Leaders are lost too often. The machines are overloaded, or --election is too short for the links.
      - alert: CoracleLogFull
        expr: coracle_log_uncommitted_bytes / coracle_log_capacity_bytes > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the log has little room left"
          description: Commands come faster than a majority stores them.
      - alert: CoracleStoreFull
        expr: >
          max by (job) (coracle_store_used_bytes / coracle_store_capacity_bytes > 0.8
          or coracle_store_keys / coracle_store_keys_limit > 0.8)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the store is {{ $value | humanizePercentage }} full"
          description: A full store refuses writes. Delete keys, or raise its capacity.
      - alert: CoracleClientsRefused
        expr: rate(coracle_busy_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses requests of clients"
          description: There are more requests at a time than it has places. Ask less, or other nodes too; see --pending.
      - alert: CoracleFileDescriptors
        expr: process_open_fds{job=~"coracle.*"} / process_max_fds > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has few file descriptors left"
          description: Raise the limit (LimitNOFILE of a unit), or find the clients that keep connections open.
      - alert: CoracleCertificateExpiring
        expr: coracle_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the HTTPS certificate expires within 14 days"
          description: Replace the files of --http-cert and --http-key. The node reloads them.
      - alert: CoracleCertificateExpiring
        expr: coracle_certificate_expiry_timestamp_seconds - time() < 2 * 86400
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the HTTPS certificate expires within 2 days, or has expired"
          description: Replace the files of --http-cert and --http-key. The node reloads them.
