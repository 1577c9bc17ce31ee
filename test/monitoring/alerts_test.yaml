# What fires, and that nothing else does: promtool test rules
# test/monitoring/alerts_test.yaml
#
# Each case checks all alerts that fire at one moment. In the first two, every figure is
# just within its limit. Each later case moves one figure beyond its limit.
rule_files: [../../deploy/monitoring/alerts.yaml]
evaluation_interval: 15s

tests:
  - name: three nodes, nothing wrong
    interval: 15s
    input_series:
      - &up1 {series: 'up{job="pay",instance="a"}', values: '1x400'}
      - &up2 {series: 'up{job="pay",instance="b"}', values: '1x400'}
      - &up3 {series: 'up{job="pay",instance="c"}', values: '1x400'}
      - &info1 {series: 'onced_node_info{job="pay",instance="a",node="n1"}', values: '1x400'}
      - &info2 {series: 'onced_node_info{job="pay",instance="b",node="n2"}', values: '1x400'}
      - &info3 {series: 'onced_node_info{job="pay",instance="c",node="n3"}', values: '1x400'}
      - &ready1 {series: 'onced_ready{job="pay",instance="a"}', values: '1x400'}
      - &ready2 {series: 'onced_ready{job="pay",instance="b"}', values: '1x400'}
      - &ready3 {series: 'onced_ready{job="pay",instance="c"}', values: '1x400'}
      - &known1 {series: 'onced_leader_known{job="pay",instance="a"}', values: '1x400'}
      - &known2 {series: 'onced_leader_known{job="pay",instance="b"}', values: '1x400'}
      - &known3 {series: 'onced_leader_known{job="pay",instance="c"}', values: '1x400'}
      - &voters1 {series: 'onced_voters{job="pay",instance="a"}', values: '3x400'}
      - &voters2 {series: 'onced_voters{job="pay",instance="b"}', values: '3x400'}
      - &voters3 {series: 'onced_voters{job="pay",instance="c"}', values: '3x400'}
      - &reachable1 {series: 'onced_voters_reachable{job="pay",instance="a"}', values: '3x400'}
      - &counted1 {series: 'onced_voters_counted{job="pay",instance="a"}', values: '3x400'}
      - &reachable2 {series: 'onced_voters_reachable{job="pay",instance="b"}', values: '3x400'}
      - &counted2 {series: 'onced_voters_counted{job="pay",instance="b"}', values: '3x400'}
      - &reachable3 {series: 'onced_voters_reachable{job="pay",instance="c"}', values: '3x400'}
      - &counted3 {series: 'onced_voters_counted{job="pay",instance="c"}', values: '3x400'}
      - {series: 'onced_applied_index{job="pay",instance="a"}', values: '1000+100x400'}
      - {series: 'onced_applied_index{job="pay",instance="b"}', values: '700+100x400'}
    promql_expr_test:
      - &nothing {expr: 'ALERTS{alertstate="firing"}', eval_time: 1h, exp_samples: []}

  - name: one node that is a whole cluster, and every figure below its limit
    interval: 15s
    input_series:
      - &up {series: 'up{job="one",instance="a"}', values: '1x400'}
      - &info {series: 'onced_node_info{job="one",instance="a",node="n1"}', values: '1x400'}
      - &ready {series: 'onced_ready{job="one",instance="a"}', values: '1x400'}
      - &known {series: 'onced_leader_known{job="one",instance="a"}', values: '1x400'}
      - &voters {series: 'onced_voters{job="one",instance="a"}', values: '1x400'}
      - &reachable {series: 'onced_voters_reachable{job="one",instance="a"}', values: '1x400'}
      - &counted {series: 'onced_voters_counted{job="one",instance="a"}', values: '1x400'}
      # 10 per second. 1 in 200 is refused, and 1 in 150 is a conflict.
      - &granted {series: 'onced_requests_total{job="one",instance="a",namespace="default",operation="reserve",outcome="reserved"}', values: '0+150x400'}
      - {series: 'onced_requests_total{job="one",instance="a",namespace="default",operation="reserve",outcome="overloaded"}', values: '0+0.75x400'}
      - {series: 'onced_requests_total{job="one",instance="a",namespace="default",operation="reserve",outcome="idempotency_key_conflict"}', values: '0+1x400'}
      - {series: 'onced_records{job="one",instance="a",namespace="default",status="uncertain"}', values: '0+2x400'}
      - {series: 'onced_disk_free_bytes{job="one",instance="a"}', values: '2100000000x400'}
      - {series: 'onced_oldest_uncertain_seconds{job="one",instance="a",namespace="default"}', values: '890x400'}
      - {series: 'onced_applied_index{job="one",instance="a"}', values: '0+10000x400'}
      - {series: 'onced_connections_dropped_total{job="one",instance="a"}', values: '0+14x400'}
      - {series: 'onced_leader_changes_total{job="one",instance="a"}', values: '1x210 2x10 3x10 4x400'}
      - {series: 'onced_request_duration_seconds_bucket{job="one",instance="a",operation="commit",le="0.1"}', values: '0+100x400'}
      - {series: 'onced_request_duration_seconds_bucket{job="one",instance="a",operation="commit",le="+Inf"}', values: '0+100x400'}
      - {series: 'onced_records{job="one",instance="a",namespace="default",status="expired"}', values: '90000x400'} # kept keys
      - {series: 'onced_quota_records{job="one",instance="a",namespace="default"}', values: '4400x400'}
      - {series: 'onced_namespace_max_records{job="one",instance="a",namespace="default"}', values: '5000x400'}
      - {series: 'onced_record_bytes{job="one",instance="a",namespace="default"}', values: '890x400'}
      - {series: 'onced_namespace_max_bytes{job="one",instance="a",namespace="default"}', values: '1000x400'}
      - {series: 'onced_backup_last_success_seconds{job="one",instance="a"}', values: '-7100x400'}
      - {series: 'onced_backups_removed_early_total{job="one",instance="a"}', values: '3x400'}
      - {series: 'onced_leader{job="one",instance="a"}', values: '1x400'}
      - {series: 'onced_namespaces_held{job="one",instance="a"}', values: '0x400'}
      - {series: 'onced_namespaces_held{job="one",instance="b"}', values: '1x400'}
      - {series: 'onced_certificate_expires_seconds{job="one",instance="a"}', values: '259200-15x400'} # 72 hours
      - {series: 'onced_peer_clock_offset_seconds{job="one",instance="a",peer="n2"}', values: '-9x400'}
    promql_expr_test:
      - *nothing

  - name: one of three is killed, then the second, then the last
    interval: 15s
    input_series:
      - {series: 'up{job="pay",instance="a"}', values: '1x360 0x400'}
      - {series: 'up{job="pay",instance="b"}', values: '1x240 0x400'}
      - {series: 'up{job="pay",instance="c"}', values: '1x120 0x400'}
      - {series: 'onced_node_info{job="pay",instance="a",node="n1"}', values: '1x360 stale'}
      - {series: 'onced_node_info{job="pay",instance="b",node="n2"}', values: '1x240 stale'}
      - {series: 'onced_node_info{job="pay",instance="c",node="n3"}', values: '1x120 stale'}
      - {series: 'onced_ready{job="pay",instance="a"}', values: '1x240 0x120 stale'}
      - {series: 'onced_ready{job="pay",instance="b"}', values: '1x240 stale'}
      - {series: 'onced_ready{job="pay",instance="c"}', values: '1x120 stale'}
      - {series: 'onced_leader_known{job="pay",instance="a"}', values: '1x240 0x120 stale'}
      - {series: 'onced_leader_known{job="pay",instance="b"}', values: '1x240 stale'}
      - {series: 'onced_leader_known{job="pay",instance="c"}', values: '1x120 stale'}
      - {series: 'onced_voters{job="pay",instance="a"}', values: '3x360 stale'}
      - {series: 'onced_voters{job="pay",instance="b"}', values: '3x240 stale'}
      - {series: 'onced_voters_reachable{job="pay",instance="a"}', values: '3x120 2x120 1x120 stale'}
      - {series: 'onced_voters_counted{job="pay",instance="a"}', values: '3x120 2x120 1x120 stale'}
      - {series: 'onced_voters_reachable{job="pay",instance="b"}', values: '3x120 2x120 stale'}
      - {series: 'onced_voters_counted{job="pay",instance="b"}', values: '3x120 2x120 stale'}
      # Consequences of the outage, which must not cause alerts of their own.
      - {series: 'onced_write_wait_seconds{job="pay",instance="a"}', values: '0x240 15+15x119 stale'}
      - {series: 'onced_oldest_uncertain_seconds{job="pay",instance="a",namespace="default"}', values: '0x240 90000x120 stale'}
      - {series: 'onced_blocking_uncertain_seconds{job="pay",instance="a",namespace="default"}', values: '0x240 2000x120 stale'}
      - {series: 'onced_records{job="pay",instance="a",namespace="default",status="uncertain"}', values: '0x240 0+500x120 stale'}
      - {series: 'onced_requests_total{job="pay",instance="a",namespace="default",operation="reserve",outcome="idempotency_unavailable"}', values: '0x240 0+500x120 stale'}
      # Another cluster is healthy, and must not hide the outage.
      - *up
      - *info
      - *ready
      - *known
      - *voters
      - *reachable
      - *counted
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 29m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 50m
        exp_samples: [{labels: 'ALERTS{alertname="OncedCanLoseNone",alertstate="firing",job="pay",severity="page"}', value: 1}]
      - &no_majority
        expr: ALERTS{alertstate="firing"}
        eval_time: 80m
        exp_samples: [{labels: 'ALERTS{alertname="OncedNoMajority",alertstate="firing",job="pay",severity="page"}', value: 1}]
      - {<<: *no_majority, eval_time: 100m}

  - name: one node waits for a write, then all do, under a leader
    interval: 15s
    input_series:
      - *up1
      - *up2
      - *info1
      - *info2
      - *known1
      - *known2
      - *voters1
      - *reachable1
      - *counted1
      - {series: 'onced_write_wait_seconds{job="pay",instance="a"}', values: '0x100 15+15x300'}
      - {series: 'onced_write_wait_seconds{job="pay",instance="b"}', values: '0x120 15+15x280'}
      - {series: 'onced_ready{job="pay",instance="a"}', values: '1x100 0x300'}
      - {series: 'onced_ready{job="pay",instance="b"}', values: '1x120 0x280'}
      - {series: 'onced_requests_total{job="pay",instance="a",namespace="default",operation="reserve",outcome="idempotency_unavailable"}', values: '0x120 0+500x280'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 29m, exp_samples: []}
      - &no_writes
        expr: ALERTS{alertstate="firing"}
        eval_time: 32m
        exp_samples: [{labels: 'ALERTS{alertname="OncedNoWrites",alertstate="firing",job="pay",severity="page"}', value: 1}]
      - {<<: *no_writes, eval_time: 1h}

  - name: one of five is down, and one is behind
    interval: 15s
    input_series:
      - *up1
      - {series: 'up{job="pay",instance="b"}', values: '1x40 0x400'}
      - *up3
      - *info1
      - {series: 'onced_node_info{job="pay",instance="b",node="n2"}', values: '1x40 stale'}
      - *info3
      - *ready1
      - {series: 'onced_ready{job="pay",instance="b"}', values: '1x40 stale'}
      - *ready3
      - *known1
      - {series: 'onced_voters{job="pay",instance="a"}', values: '5x400'}
      - {series: 'onced_voters_reachable{job="pay",instance="a"}', values: '5x40 4x400'}
      - {series: 'onced_voters_counted{job="pay",instance="a"}', values: '5x40 4x400'}
      - {series: 'onced_applied_index{job="pay",instance="a"}', values: '0+100x400'}
      - {series: 'onced_applied_index{job="pay",instance="c"}', values: '0+100x60 6000+50x400'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 19m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1h
        exp_samples:
          - {labels: 'ALERTS{alertname="OncedNodeDown",alertstate="firing",instance="b",job="pay",node="n2",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="OncedNodeBehind",alertstate="firing",instance="c",job="pay",node="n3",severity="ticket"}', value: 1}

  - name: OncedCrowded
    interval: 15s
    input_series:
      - *up
      - *info
      - *ready
      - *known
      - {series: 'onced_connections_dropped_total{job="one",instance="a"}', values: '0+16x400'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1h
        exp_samples: [{labels: 'ALERTS{alertname="OncedCrowded",alertstate="firing",job="one",severity="page"}', value: 1}]

  - name: OncedRefusing
    interval: 15s
    input_series:
      - *up
      - *info
      - *ready
      - *known
      - *granted
      - {series: 'onced_requests_total{job="one",instance="a",namespace="default",operation="reserve",outcome="overloaded"}', values: '0+3x400'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1h
        exp_samples: [{labels: 'ALERTS{alertname="OncedRefusing",alertstate="firing",job="one",severity="page"}', value: 1}]

  - name: OncedUncertainBurst, over all namespaces, whatever settles meanwhile
    interval: 15s
    input_series:
      - *up
      - *info
      - *ready
      - *known
      - {series: 'onced_records{job="one",instance="a",namespace="default",status="uncertain"}', values: '0+2x400'}
      - {series: 'onced_records{job="one",instance="a",namespace="mail",status="uncertain"}', values: '0+2x400'}
      - {series: 'onced_records{job="one",instance="a",namespace="orders",status="uncertain"}', values: '9000-5x400'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1h
        exp_samples: [{labels: 'ALERTS{alertname="OncedUncertainBurst",alertstate="firing",job="one",severity="page"}', value: 1}]

  - name: OncedDiskFull
    interval: 15s
    input_series:
      - *up
      - *info
      - *ready
      - *known
      - {series: 'onced_disk_free_bytes{job="one",instance="a"}', values: '1900000000x400'}
      - {series: 'onced_disk_free_bytes{job="one",instance="b"}', values: '1800000000x400'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1h
        exp_samples: [{labels: 'ALERTS{alertname="OncedDiskFull",alertstate="firing",job="one",severity="page"}', value: 1}]

  - name: OncedDiskFull hours ahead
    interval: 15s
    input_series:
      - *up
      - *info
      - *ready
      - *known
      - {series: 'onced_disk_free_bytes{job="one",instance="a"}', values: '100000000000-100000000x400'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 70m
        exp_samples: [{labels: 'ALERTS{alertname="OncedDiskFull",alertstate="firing",job="one",severity="page"}', value: 1}]

  - name: all tickets about figures
    interval: 15s
    input_series:
      - *up
      - *info
      - *ready
      - *known
      - *granted
      - {series: 'onced_oldest_uncertain_seconds{job="one",instance="a",namespace="default"}', values: '910x400'}
      - {series: 'onced_oldest_uncertain_seconds{job="one",instance="a",namespace="mail"}', values: '1000x400'}
      - {series: 'onced_leader_changes_total{job="one",instance="a"}', values: '1+0.1x400'}
      - {series: 'onced_request_duration_seconds_bucket{job="one",instance="a",operation="commit",le="0.25"}', values: '0+98x400'}
      - {series: 'onced_request_duration_seconds_bucket{job="one",instance="a",operation="commit",le="0.5"}', values: '0+100x400'}
      - {series: 'onced_request_duration_seconds_bucket{job="one",instance="a",operation="commit",le="+Inf"}', values: '0+100x400'}
      - {series: 'onced_requests_total{job="one",instance="a",namespace="default",operation="reserve",outcome="idempotency_key_conflict"}', values: '0+2x400'}
      - {series: 'onced_quota_records{job="one",instance="a",namespace="default"}', values: '91x400'}
      - {series: 'onced_namespace_max_records{job="one",instance="a",namespace="default"}', values: '100x400'}
      - {series: 'onced_record_bytes{job="one",instance="a",namespace="mail"}', values: '910x400'}
      - {series: 'onced_namespace_max_bytes{job="one",instance="a",namespace="mail"}', values: '1000x400'}
      - {series: 'onced_backup_last_success_seconds{job="one",instance="a"}', values: '-8500x400'}
      - {series: 'onced_backups_removed_early_total{job="one",instance="a"}', values: '0x100 1x300'}
      - {series: 'onced_leader{job="one",instance="a"}', values: '1x400'}
      - {series: 'onced_namespaces_held{job="one",instance="a"}', values: '1x400'}
      - {series: 'onced_certificate_expires_seconds{job="one",instance="a"}', values: '1200000x400'}
      - {series: 'onced_warning{job="one",instance="a",kind="certificate_expires"}', values: '1x400'}
      # n2 has the wrong clock: all others differ from it, and it differs from them.
      - {series: 'onced_peer_clock_offset_seconds{job="one",instance="a",peer="n2"}', values: '-12x400'}
      - {series: 'onced_peer_clock_offset_seconds{job="one",instance="a",peer="n3"}', values: '0x400'}
      - {series: 'onced_peer_clock_offset_seconds{job="one",instance="b",peer="n3"}', values: '12x400'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1h
        exp_samples:
          - {labels: 'ALERTS{alertname="OncedUncertainOld",alertstate="firing",job="one",severity="info"}', value: 1}
          - {labels: 'ALERTS{alertname="OncedLeaderFlaps",alertstate="firing",job="one",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="OncedSlowCommit",alertstate="firing",job="one",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="OncedConflicts",alertstate="firing",job="one",namespace="default",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="OncedQuotaNear",alertstate="firing",job="one",namespace="default",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="OncedQuotaNear",alertstate="firing",job="one",namespace="mail",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="OncedNoBackup",alertstate="firing",job="one",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="OncedBackupsGiveWay",alertstate="firing",job="one",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="OncedNamespaceHeld",alertstate="firing",job="one",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="OncedCertificateEnds",alertstate="firing",job="one",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="OncedClockOff",alertstate="firing",job="one",peer="n2",severity="ticket"}', value: 1}

  - name: all pods are Pending, and so no targets; another job was removed from the settings
    interval: 15s
    input_series:
      - {series: 'up{job="onced/onced",instance="onced-0",pod="onced-0"}', values: '1x100 stale'}
      - {series: 'onced_node_info{job="onced/onced",instance="onced-0",pod="onced-0",node="onced-0"}', values: '1x100 stale'}
      - {series: 'onced_leader_known{job="onced/onced",instance="onced-0",pod="onced-0"}', values: '1x100 stale'}
      - {series: 'onced_node_info{job="former",instance="10.0.0.1:4747",node="n1"}', values: '1x100 stale'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 27m
        exp_samples: [{labels: 'ALERTS{alertname="OncedNoMajority",alertstate="firing",job="onced/onced",severity="page"}', value: 1}]

  - name: a state outgrows its disk, also across a restart; another does so only during a burst
    interval: 15s
    input_series:
      - *up1
      - *info1
      - *ready1
      - *known1
      - {series: 'onced_warning{job="pay",instance="a",kind="state_outgrows_disk"}', values: '1x100 stale _x10 1x280'}
      - {series: 'onced_warning{job="pay",instance="b",kind="state_outgrows_disk"}', values: '1x100 stale'}
      - {series: 'onced_warning{job="mail",instance="d",kind="state_outgrows_disk"}', values: '_x40 1x60 stale'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 45m
        exp_samples: [{labels: 'ALERTS{alertname="OncedStateOutgrowsDisk",alertstate="firing",job="pay",severity="ticket"}', value: 1}]

  - name: log time is off in either direction, and its warning makes no second alert
    interval: 15s
    input_series:
      - *up1
      - *info1
      - *ready1
      - *known1
      - {series: 'onced_log_time_offset_seconds{job="pay",instance="a"}', values: '59x40 -90000x100 61x40 0x200'}
      - {series: 'onced_warning{job="pay",instance="a",kind="log_time_behind"}', values: '_x40 1x100 stale'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples: &logTimeOff [{labels: 'ALERTS{alertname="OncedLogTimeOff",alertstate="firing",job="pay",severity="page"}', value: 1}]
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 44m, exp_samples: *logTimeOff}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 50m, exp_samples: []}

  - name: one of five is no target
    interval: 15s
    input_series:
      - *up1
      - *info1
      - *ready1
      - *known1
      - {series: 'onced_voters{job="pay",instance="a"}', values: '5x400'}
      - {series: 'onced_voters_reachable{job="pay",instance="a"}', values: '5x40 4x400'}
      - {series: 'onced_voters_counted{job="pay",instance="a"}', values: '5x40 4x400'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1h
        exp_samples: [{labels: 'ALERTS{alertname="OncedNodeDown",alertstate="firing",job="pay",severity="ticket"}', value: 1}]

  - name: all respond, but one does not count, and each warning has one alert
    interval: 15s
    input_series:
      - *up1
      - *info1
      - *ready1
      - *known1
      - *voters1
      - *reachable1
      - {series: 'onced_voters_counted{job="pay",instance="a"}', values: '2x400'}
      - {series: 'onced_disk_free_bytes{job="pay",instance="a"}', values: '2100000000x400'}
      - {series: 'onced_disk_reserve_bytes{job="pay",instance="a"}', values: '1073741824x400'}
      - {series: 'onced_backup_last_success_seconds{job="pay",instance="a"}', values: '-8500x400'}
      - {series: 'onced_warning{job="pay",instance="a",kind="little_room"}', values: '1x400'}
      - {series: 'onced_warning{job="pay",instance="a",kind="backups_fail"}', values: '1x400'}
      - {series: 'onced_warning{job="pay",instance="a",kind="certificates_unusable"}', values: '1x400'}
      - {series: 'onced_warning{job="pay",instance="a",kind="of_a_later_version"}', values: '1x400'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1h
        exp_samples:
          - {labels: 'ALERTS{alertname="OncedCanLoseNone",alertstate="firing",job="pay",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="OncedDiskFull",alertstate="firing",job="pay",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="OncedBackupsFail",alertstate="firing",job="pay",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="OncedCertificatesUnusable",alertstate="firing",job="pay",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="OncedWarning",alertstate="firing",job="pay",kind="of_a_later_version",severity="ticket"}', value: 1}

  - name: a backup makes progress for 50 minutes, then stalls; another node is up to date
    interval: 15s
    input_series:
      - *up1
      - *info1
      - *ready1
      - *known1
      - {series: 'onced_backup_last_success_seconds{job="pay",instance="a"}', values: '-20000x400'}
      - {series: 'onced_backup_progress_seconds{job="pay",instance="a"}', values: '0+15x200 3000x200'}
      - {series: 'onced_backup_last_success_seconds{job="pay",instance="b"}', values: '0x400'}
      - {series: 'onced_backup_progress_seconds{job="pay",instance="b"}', values: '0+15x400'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1h, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 85m
        exp_samples: [{labels: 'ALERTS{alertname="OncedNoBackup",alertstate="firing",job="pay",severity="ticket"}', value: 1}]

  - name: one node cannot archive, and the others do; scheduled backups are off
    interval: 15s
    input_series:
      - *up1
      - *info1
      - *ready1
      - *ready2
      - *known1
      - &archiveFails {series: 'onced_warning{job="pay",instance="a",kind="archive_fails"}', values: '1x400'}
      - &archiveLags {series: 'onced_archive_lag_seconds{job="pay",instance="a"}', values: '0+15x400'}
      - {series: 'onced_archive_lag_seconds{job="pay",instance="b"}', values: '59x400'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1h
        exp_samples: [{labels: 'ALERTS{alertname="OncedWarning",alertstate="firing",job="pay",kind="archive_fails",severity="ticket"}', value: 1}]

  - name: only a node that is cut off has archived all that it knows
    interval: 15s
    input_series:
      - *up1
      - *info1
      - *ready1
      - *known1
      - *archiveFails
      - *archiveLags
      - {series: 'onced_ready{job="pay",instance="b"}', values: '0x400'}
      - {series: 'onced_archive_lag_seconds{job="pay",instance="b"}', values: '0x400'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1h
        exp_samples: [{labels: 'ALERTS{alertname="OncedArchiveBehind",alertstate="firing",job="pay",severity="ticket"}', value: 1}]

  - name: OncedNotWatched
    interval: 15s
    input_series:
      - {series: 'up{job="pay",instance="a"}', values: '0x400'} # for example because the token is wrong
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1h
        exp_samples: [{labels: 'ALERTS{alertname="OncedNotWatched",alertstate="firing",severity="ticket"}', value: 1}]

  - name: gateways with every figure below its limit, and a target that never was a gateway
    interval: 15s
    input_series:
      - *up
      - *info
      - *ready
      - *known
      - &gatewayUp {series: 'up{job="shop",instance="g"}', values: '1x400'}
      - &gateway {series: 'onced_gateway_unrecorded_outcomes{job="shop",instance="g"}', values: '0x200 3x4 0x200'}
      - &guarded {series: 'onced_gateway_requests_total{job="shop",instance="g",route="r",outcome="committed"}', values: '0+150x400'}
      - {series: 'onced_gateway_requests_total{job="shop",instance="g",route="r",outcome="refused",code="idempotency_unavailable"}', values: '0+1x400'}
      - {series: 'onced_gateway_requests_total{job="shop",instance="g",route="r",outcome="refused",code="caller_unknown"}', values: '0+15x400'}
      - {series: 'onced_gateway_unguarded_total{job="shop",instance="g",route="r"}', values: '7x400'}
      - {series: 'up{job="gateways",instance="h"}', values: '0x400'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 90m, exp_samples: []}
      - {expr: 'ALERTS{alertname="OncedGatewayUnrecorded",alertstate="firing"}', eval_time: 51m, exp_samples: []}

  - name: a gateway refuses while the cluster is well, and then because it has no majority
    interval: 15s
    input_series:
      - *up
      - *info
      - *ready
      - {series: 'onced_leader_known{job="one",instance="a"}', values: '1x200 0x200'}
      - *gatewayUp
      - *gateway
      - *guarded
      - {series: 'onced_gateway_requests_total{job="shop",instance="g",route="r",outcome="refused",code="idempotency_unavailable"}', values: '0+2x400'}
      - {series: 'onced_gateway_requests_total{job="shop",instance="g",outcome="passed"}', values: '0+9000x400'}
    promql_expr_test:
      - expr: 'count by (alertname, job) (ALERTS{alertstate="firing"})'
        eval_time: 30m
        exp_samples: [{labels: '{alertname="OncedGatewayRefusing",job="shop"}', value: 1}]
      - expr: 'count by (alertname, job) (ALERTS{alertstate="firing"})'
        eval_time: 1h
        exp_samples: [{labels: '{alertname="OncedNoMajority",job="one"}', value: 1}]

  - name: a gateway responds early, and later its commits are overdue
    interval: 15s
    input_series:
      - {series: 'onced_gateway_unrecorded_outcomes{job="shop",instance="g"}', values: '3x400'}
      - {series: 'onced_gateway_overdue_outcomes{job="shop",instance="g"}', values: '0x200 3x200'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="OncedGatewayUnrecorded"}', eval_time: 30m, exp_samples: []}
      - expr: 'count by (instance) (ALERTS{alertname="OncedGatewayUnrecorded",alertstate="firing"})'
        eval_time: 1h
        exp_samples: [{labels: '{instance="g"}', value: 1}]

  - name: one gateway ends, and then the other
    interval: 15s
    input_series:
      - *up
      - *info
      - *ready
      - *known
      - {series: 'up{job="shop",instance="g"}', values: '1x20 0x380'}
      - {series: 'up{job="shop",instance="h"}', values: '1x200 0x200'}
      - {series: 'onced_gateway_unrecorded_outcomes{job="shop",instance="g"}', values: '0x20 stale'}
      - {series: 'onced_gateway_unrecorded_outcomes{job="shop",instance="h"}', values: '0x200 stale'}
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 30m
        exp_samples: [{labels: '{alertname="OncedGatewayDown",instance="g"}', value: 1}]
      - expr: 'count by (alertname, job) (ALERTS{alertstate="firing"})'
        eval_time: 1h
        exp_samples: [{labels: '{alertname="OncedNoGateway",job="shop"}', value: 1}]

  - name: a gateway refuses a reload, and accepts one after 90 minutes
    interval: 15s
    input_series:
      - *up
      - *info
      - *ready
      - *known
      - {series: 'onced_gateway_reload_refused{job="shop",instance="g"}', values: '0x20 1x340 0x40'}
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 89m
        exp_samples: [{labels: '{alertname="OncedGatewayReloadRefused",instance="g"}', value: 1}]
      - {expr: 'ALERTS{alertname="OncedGatewayReloadRefused"}', eval_time: 93m, exp_samples: []}
