# For `promtool test rules`: all is well for ten minutes, then everything goes wrong.
rule_files: [../../monitoring/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'holdfast_queue_oldest_seconds{queue="orders"}', values: 60x10 61x20 }
      - { series: 'holdfast_topic_oldest_seconds{group="mail"}', values: 60x10 61x20 }
      - { series: 'holdfast_queue_messages{state="dead"}', values: 0x10 1x20 }
      - { series: 'holdfast_queue_messages{state="ready"}', values: 9x30 }
      - { series: 'holdfast_rpc_calls_served_total{service="pay"}', values: 0+1000x30 }
      - { series: 'holdfast_rpc_calls_failed_total{service="pay"}', values: 0+10x10 200+100x20 }
      - { series: 'holdfast_rpc_calls_failed_total{service="never-served"}', values: _x11 1+1x20 }
      - { series: holdfast_leases_lost_total, values: 0x20 1x10 }
      - { series: 'holdfast_event_loop_delay_seconds_bucket{le="0.256"}', values: 0+600x10 6000x20 }
      - { series: 'holdfast_event_loop_delay_seconds_bucket{le="0.512"}', values: 0+600x30 }
      - { series: 'holdfast_event_loop_delay_seconds_bucket{le="+Inf"}', values: 0+600x30 }
      - { series: holdfast_pool_waiting, values: 0x8 3x22 }
      - { series: holdfast_alert_raised, values: 0x10 1x20 }
      - { series: holdfast_metric_reads_failed_total, values: 0x10 1+1x20 }
      - { series: 'holdfast_process_resident_bytes{instance="order-1"}', values: 1x10 stale }
      - { series: 'up{instance="order-1"}', values: 1x10 0x20 }
      - { series: 'up{instance="not-holdfast"}', values: 0x30 }
    promql_expr_test:
      - { eval_time: 10m, expr: 'ALERTS{alertstate="firing"}', exp_samples: [] }
      - eval_time: 25m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastQueueAging"}', value: 1 }
          - { labels: '{alertname="HoldfastTopicLagging"}', value: 1 }
          - { labels: '{alertname="HoldfastDeadLetters"}', value: 1 }
          - { labels: '{alertname="HoldfastErrorBudgetBurning"}', value: 2 }
          - { labels: '{alertname="HoldfastLeaseLost"}', value: 1 }
          - { labels: '{alertname="HoldfastEventLoopSlow"}', value: 1 }
          - { labels: '{alertname="HoldfastPoolExhausted"}', value: 1 }
          - { labels: '{alertname="HoldfastAlertRaised"}', value: 1 }
          - { labels: '{alertname="HoldfastGaugesMissing"}', value: 1 }
          - { labels: '{alertname="HoldfastProcessDown"}', value: 1 }
          - { labels: '{alertname="HoldfastMetricsAbsent"}', value: 1 }
