# Alerting rules for Prometheus, over the metrics of `prometheus(registry)`. Copy them, and fit the numbers to your promises.
groups:
  - name: holdfast
    rules:
      - alert: HoldfastQueueAging
        expr: max by (job, queue) (holdfast_queue_oldest_seconds) > 60
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: A message of {{ $labels.queue }} has waited for more than a minute. Look at its consumers.

      - alert: HoldfastTopicLagging
        expr: max by (job, group) (holdfast_topic_oldest_seconds) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The group {{ $labels.group }} is more than a minute behind.

      - alert: HoldfastDeadLetters
        expr: max by (job, queue) (holdfast_queue_messages{state="dead"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The queue {{ $labels.queue }} has dead letters. Fix the cause, then redrive them.

      - alert: HoldfastErrorBudgetBurning
        expr: |
          sum by (job, service) (rate(holdfast_rpc_calls_failed_total[1h]))
            > 0.0144 * (sum by (job, service) (rate(holdfast_rpc_calls_served_total[1h]))
              or 0 * sum by (job, service) (rate(holdfast_rpc_calls_failed_total[1h])))
          and
          sum by (job, service) (rate(holdfast_rpc_calls_failed_total[5m]))
            > 0.0144 * (sum by (job, service) (rate(holdfast_rpc_calls_served_total[5m]))
              or 0 * sum by (job, service) (rate(holdfast_rpc_calls_failed_total[5m])))
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: The handlers of {{ $labels.service }} fail 14 times as often as an objective of 99.9 % allows.

      - alert: HoldfastLeaseLost
        expr: increase(holdfast_leases_lost_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: The process {{ $labels.instance }} lost a lease. Look for a long pause or a slow engine.

      - alert: HoldfastEventLoopSlow
        expr: histogram_quantile(0.99, rate(holdfast_event_loop_delay_seconds_bucket[5m])) > 0.256
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The event loop of {{ $labels.instance }} keeps callers waiting. Record a profile.

      - alert: HoldfastPoolExhausted
        expr: holdfast_pool_waiting > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Callers in {{ $labels.instance }} wait for connections to {{ $labels.pool }}.

      - alert: HoldfastAlertRaised
        expr: max by (job, alert) (holdfast_alert_raised) > 0
        labels: { severity: warning }
        annotations:
          summary: The program has raised its alert {{ $labels.alert }}.

      - alert: HoldfastGaugesMissing
        expr: increase(holdfast_metric_reads_failed_total[3m]) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The process {{ $labels.instance }} cannot read its queues or topics, so their alerts cannot fire.

      - alert: HoldfastProcessDown
        expr: up == 0 and on (job, instance) last_over_time(holdfast_process_resident_bytes[1d])
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: The process {{ $labels.instance }} does not answer scrapes.

      - alert: HoldfastMetricsAbsent
        expr: absent(holdfast_process_resident_bytes)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: No process gives metrics of Holdfast.
