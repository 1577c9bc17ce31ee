# Like alerts_test.yaml, for a whole day. The rules are evaluated less often, to keep it quick.
rule_files: [../../deploy/monitoring/alerts.yaml]
evaluation_interval: 5m

tests:
  - name: errors that nobody retries open no ticket in their first day; a webhook that keeps coming back opens one
    interval: 5m
    input_series:
      - {series: 'up{job="one",instance="a"}', values: '1x300'}
      - {series: 'onced_node_info{job="one",instance="a",node="n1"}', values: '1x300'}
      - {series: 'onced_leader_known{job="one",instance="a"}', values: '1x300'}
      # Each error is retried at once, and then never again. After 24.5 hours the keys are settled.
      - {series: 'onced_oldest_uncertain_seconds{job="one",instance="a",namespace="default"}', values: '0+300x294 0x5'}
      - {series: 'onced_blocking_uncertain_seconds{job="one",instance="a",namespace="default"}', values: '2x294 stale'}
      # The webhook comes back after 5 minutes and after 30, and its key is settled after 3 hours.
      - {series: 'onced_blocking_uncertain_seconds{job="one",instance="a",namespace="hooks"}', values: '_ 300x4 1800x30 stale'}
      # This node is cut off, and knows nothing of that.
      - {series: 'onced_leader_known{job="one",instance="b"}', values: '0x300'}
      - {series: 'onced_blocking_uncertain_seconds{job="one",instance="b",namespace="hooks"}', values: '1800x300'}
    promql_expr_test:
      - &no_ticket {expr: 'ALERTS{alertstate="firing",severity!="info"}', eval_time: 29m, exp_samples: []}
      - &waits
        <<: *no_ticket
        eval_time: 36m
        exp_samples: [{labels: 'ALERTS{alertname="OncedUncertainBlocking",alertstate="firing",job="one",namespace="hooks",severity="ticket"}', value: 1}]
      - {<<: *waits, eval_time: 179m}
      - {<<: *no_ticket, eval_time: 187m}
      - {<<: *no_ticket, expr: 'max_over_time(ALERTS{severity!="info",namespace!="hooks"}[1d])', eval_time: 24h}
      - <<: *no_ticket
        eval_time: 24h22m
        exp_samples: [{labels: 'ALERTS{alertname="OncedUncertainOverdue",alertstate="firing",job="one",namespace="default",severity="ticket"}', value: 1}]
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 24h42m, exp_samples: []}
